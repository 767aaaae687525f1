"""Shows a release that was rolled back in the health of one of its Deployments.

The earlier release serves again, so nothing else would show the failure once the client is gone.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.releases import records
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

FAILED_S = 3600.0
"""How long a failed release is listed among the problems, unless the next one ends that sooner."""


def _add_failure(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    time, _, cause = entry.message.metadata.annotations.get(records.FAILURE, "").partition(" ")
    if time.isdecimal() and len(time) < 12 and context.now < int(time) + FAILED_S:
        diagnosis.report(
            "ReleaseFailed",
            cause,
            f"correct it and deploy again; see `holdfast app releases -n {entry.key.namespace}`",
            state=ProblemState.LASTING,
            since=int(time),
            topic="rollback",
            blocks=False,
        )


def register(rules: HealthRules) -> None:
    """Add the feature's health rule."""
    rules.extend(("deployments.apps",), _add_failure)

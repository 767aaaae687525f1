"""Shows the effects of releases in the health of an application's objects.

After a rollback the earlier release serves again, so nothing else would show the failure once the
client is gone. A new Service has no pods until the release command has succeeded, which would look
like a mistake in its selector. So would one whose release waits for a volume's previous writer.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.releases import records
from holdfast.api.features.releases.records import ReleasePhase, StoredRelease
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.release_marks import RELEASE, UNFINISHED
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.control.cache import CacheEntry

FAILED_S = 3600.0
"""How long a failed release is listed among the problems, unless the next one ends that sooner."""


def _add_failure(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    time, _, cause = entry.message.metadata.annotations.get(records.FAILURE, "").partition(" ")
    if time.isdecimal() and len(time) < 12 and context.now < int(time) + FAILED_S:
        diagnosis.report(
            "ReleaseFailed",
            cause,
            _advice(entry),
            state=ProblemState.LASTING,
            since=int(time),
            topic="rollback",
            blocks=False,
        )


def _awaited_release(context: DiagnosisContext, entry: CacheEntry[Service]) -> StoredRelease | None:
    """Return the newest release, if none has yet created the workload of an early Service."""
    namespace, name = entry.key.namespace, entry.message.metadata.annotations.get(RELEASE)
    if not name or not (selector := dict(entry.message.spec.selector)):
        return None
    if any(context.selected_workloads(namespace, selector)):
        return None
    secrets = context.cluster.list("secrets", namespace)
    application = records.application_of(name)
    history = records.history(
        [each.message for each in secrets if each.labels.get(records.APPLICATION) == application]
    )
    if not history or history[-1].state.phase is ReleasePhase.SUCCEEDED:
        return None
    return history[-1]


def _diagnose_early_service(
    context: DiagnosisContext, entry: CacheEntry[Service], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    release = _awaited_release(context, entry)
    assert release is not None, "the rule applies only then"
    subject = f"release {release.info.number}"
    if release.state.phase is ReleasePhase.RELEASING:
        return Diagnosis(progress=f"{subject} starts its pods after the release command")
    diagnosis = Diagnosis()
    diagnosis.report(
        "ReleaseFailed",
        f"it has no pods, because {subject} has failed before it started them",
        _advice(entry),
        state=ProblemState.FAILED,
        since=release.state.since,
    )
    return diagnosis


def _held_release(context: DiagnosisContext, entry: CacheEntry[Service]) -> StoredRelease | None:
    """Return the release that leaves a Service without pods while it waits for a pod to stop."""
    namespace, project = entry.key.namespace, entry.labels.get(COMPOSE_PROJECT)
    if not project or any(context.selected_workloads(namespace, dict(entry.message.spec.selector))):
        return None
    secrets = context.cluster.list("secrets", namespace)
    for release in records.history([each.message for each in secrets if UNFINISHED in each.labels]):
        pod = context.cluster.get("pods", namespace, release.state.stopping)
        if pod is not None and pod.labels.get(COMPOSE_PROJECT) == project:
            return release
    return None


def _diagnose_held_service(
    context: DiagnosisContext, entry: CacheEntry[Service], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    release = _held_release(context, entry)
    assert release is not None, "the rule applies only then"
    diagnosis = Diagnosis()
    diagnosis.report(
        "WaitingForPreviousWriter",
        f"release {release.info.number} {release.state.awaited_stop}",
        "see why that pod has not stopped yet",
        f"holdfast why pod/{release.state.stopping} -n {entry.key.namespace}",
        state=ProblemState.IN_PROGRESS,
    )
    return diagnosis


def _advice(entry: CacheEntry) -> str:
    return f"correct it and deploy again; see `holdfast app releases -n {entry.key.namespace}`"


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.override(
        ("services",),
        lambda context, entry: _held_release(context, entry) is not None,
        _diagnose_held_service,
    )
    rules.override(
        ("services",),
        lambda context, entry: _awaited_release(context, entry) is not None,
        _diagnose_early_service,
    )
    rules.extend(("deployments.apps",), _add_failure)

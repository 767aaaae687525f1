"""The health rule of controllers, whose failures may show in no status and no Event.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.controllers.failures import ControllerFailures
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

FAILING_S = 50.0
"""How long a controller may fail on one key. By then, a webhook that causes it is known."""


def diagnose(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report each controller that keeps failing, unless the object in question shows that."""
    known = context.find(ControllerFailures)
    if not known:
        return {}
    found = {}
    for name, failures in known.by_controller.items():
        lasting = [
            (failure.streak, key)
            for key, failure in failures.items()
            if not (failure.creator or failure.is_in_status)
            and context.has_lasted(failure.streak.first_at, FAILING_S)
        ]
        if not lasting:
            continue
        streak, key = min(lasting)
        cause = f"this controller keeps failing on {format_count(len(lasting), 'object')}"
        if context.may("list", "events", key.namespace):
            path = "/".join(filter(None, (key.namespace, key.name)))
            cause += f" ({path}): {streak.error}"
        hint = "remove what rejects its writes, or else report a bug with the leader's log"
        found[name] = Diagnosis()
        found[name].report("ControllerFailing", cause, hint, since=streak.first_at)
    return found


def creation_error(context: DiagnosisContext, entry: CacheEntry) -> str:
    """Return why a workload's controller cannot create what it needs, or "".

    Events say that too, but they can be dropped or deleted.
    """
    error = context.once(_creation_errors).get(entry.message.metadata.uid, "")
    return error if error and context.may("list", "events", entry.key.namespace) else ""


def _creation_errors(context: DiagnosisContext) -> dict[str, str]:
    known = context.find(ControllerFailures)
    groups = known.by_controller.values() if known else ()
    failures = (failure for group in groups for failure in group.values())
    return {failure.creator: failure.streak.error for failure in failures if failure.creator}

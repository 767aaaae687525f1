"""Reading and writing status conditions and counts.

The functions work on the conditions of any kind, which all have type, status, reason, message and
lastTransitionTime. Writes keep the transition time accurate, and omit empty values so that equal
statuses serialize to equal bytes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Any

NODE_OWNED = (
    "PodReadyToStartContainers",
    "Initialized",
    "Ready",
    "ContainersReady",
    "PodResizePending",
    "PodResizeInProgress",
    "AllContainersRestarting",
)
"""The pod conditions that the node agent owns.

It also owns DisruptionTarget when the reason is TerminationByKubelet.
"""
DISRUPTION = "DisruptionTarget"
BY_NODE = "TerminationByKubelet"
"""A DisruptionTarget reason, as are `BY_TAINT`, `BY_EVICTION` and `BY_PREEMPTION`."""
BY_TAINT = "DeletionByTaintManager"
BY_EVICTION = "EvictionByEvictionAPI"
BY_PREEMPTION = "PreemptionByScheduler"
DISRUPTION_MESSAGES = {
    BY_TAINT: "Taint manager: deleting due to NoExecute taint",
    BY_EVICTION: "Eviction API: evicting",
    BY_PREEMPTION: "default-scheduler: preempting to accommodate a higher priority pod",
}
"""The message for each DisruptionTarget reason that the control plane sets."""


def condition(conditions: Iterable[Any], kind: str) -> Any:
    """Return the condition of the type `kind`, or None."""
    for candidate in conditions:
        if candidate.type == kind:
            return candidate
    return None


def is_true(conditions: Iterable[Any], kind: str) -> bool:
    """Return whether the condition of the type `kind` exists and has the status "True"."""
    existing = condition(conditions, kind)
    return existing is not None and existing.status == "True"


def set_condition(
    conditions: Any, kind: str, status: str, now: float, reason: str = "", message: str = ""
) -> bool:
    """Add or update a condition in a repeated field, and return whether anything changed.

    `kind` is the condition's type, `status` is "True", "False" or "Unknown", and `now` is in Unix
    seconds. lastTransitionTime changes only with the status. lastUpdateTime, if the condition has
    that field, changes with every update.
    """
    existing = condition(conditions, kind)
    if existing is None:
        existing = conditions.add(type=kind)
    elif (existing.status, existing.reason, existing.message) == (status, reason, message):
        return False
    if existing.status != status:
        existing.status = status
        existing.lastTransitionTime.seconds = int(now)
    _write(existing, "reason", reason)
    _write(existing, "message", message)
    if "lastUpdateTime" in existing.DESCRIPTOR.fields_by_name:
        existing.lastUpdateTime.seconds = int(now)
    return True


def remove_conditions(conditions: Any, kinds: Container[str]) -> None:
    """Remove the conditions of these types from a repeated field."""
    for existing in [candidate for candidate in conditions if candidate.type in kinds]:
        conditions.remove(existing)


def set_count(status: Any, field: str, value: int) -> None:
    """Set a count in a status, clearing the field for 0 so that equal statuses have equal bytes."""
    if value:
        setattr(status, field, value)
    else:
        status.ClearField(field)


def _write(message: Any, field: str, text: str) -> None:
    """Set a string field, clearing it for "" so that equal conditions have equal bytes."""
    if text:
        setattr(message, field, text)
    else:
        message.ClearField(field)

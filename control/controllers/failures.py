"""Remembers the keys on which controllers keep failing, for the health rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.control.controllers.reconcile import ReconcileKey, WriteAction
from holdfast.control.registry.admission.history import WORKLOAD_PARTS, FailureStreak, extend_streak
from holdfast.control.registry.intents import IntentVerb

KEYS_MAX = 1000
"""The most failing keys of one controller that are remembered."""


class ReconcileFailure(NamedTuple):
    """Why a controller does not finish a key."""

    streak: FailureStreak
    creator: str
    """The UID of the workload whose pod, Job or claim was rejected, or ""."""
    is_in_status: bool
    """Whether the controller writes the error into the status of its object."""


class ControllerFailures:
    """The failing keys of one term. The runner retries each of them until it succeeds."""

    def __init__(self) -> None:
        self.by_controller: dict[str, dict[ReconcileKey, ReconcileFailure]] = {}

    def record(
        self,
        controller: str,
        key: ReconcileKey,
        error: str,
        now: float,
        action: WriteAction | None = None,
    ) -> None:
        """Record that a write was rejected or, without an `action`, that a reconcile raised."""
        failures = self.by_controller.setdefault(controller, {})
        before = failures.get(key)
        if before or len(failures) < KEYS_MAX:
            streak = extend_streak(before.streak if before else None, error, now)
            is_in_status = action is not None and action.on_failure is not None
            failures[key] = ReconcileFailure(streak, _creator_of(action), is_in_status)

    def clear(self, controller: str, key: ReconcileKey) -> None:
        """Record that a key has succeeded."""
        if failures := self.by_controller.get(controller):
            failures.pop(key, None)


def _creator_of(action: WriteAction | None) -> str:
    if action is None or action.failure_event is None:
        return ""
    is_part = action.intent.verb is IntentVerb.CREATE and action.intent.resource in WORKLOAD_PARTS
    return action.failure_event.about.uid if is_part else ""

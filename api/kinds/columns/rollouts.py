"""Marks a workload's row while it is rolled back or has a canary.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

_NOTES = {
    "RevisionFailed": " (rolled back)",
    "CanaryStarting": " (canary)",
    "CanaryStep": " (canary)",
    "CanaryPaused": " (canary paused)",
}
"""By the reason of the condition RolledBack or RolloutAnalysis."""


def note(workload: Any) -> str:
    """Return the text to append to the cell that counts the workload's updated pods."""
    return "".join(_NOTES.get(condition.reason, "") for condition in workload.status.conditions)

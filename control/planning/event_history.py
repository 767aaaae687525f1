"""Reads the Events about an object, for diagnoses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects.event_correlator import COMBINED
from holdfast.control.cache.indexes import INVOLVED

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.reconcile import ClusterView

RECENT_S = 600.0
"""How long diagnoses keep mentioning a restart or a warning, even if the object has recovered."""


def latest_warnings(view: ClusterView, uid: str) -> dict[str, str]:
    """Return the newest warning message about an object for each reason."""
    return by_reason(events_for(view, uid))


def events_for(view: ClusterView, uid: str) -> list[core.Event]:
    """Return the Events about an object, newest first."""
    entries = view.by_index("events", INVOLVED, uid)
    ordered = sorted(entries, key=lambda entry: (seen_at(entry.message), entry.revision))
    return [entry.message for entry in reversed(ordered)]


def by_reason(newest_first: Iterable[core.Event]) -> dict[str, str]:
    """Return the newest warning message among these Events for each reason."""
    messages: dict[str, str] = {}
    for event in newest_first:
        if event.type == "Warning":
            messages.setdefault(event.reason, message_of(event))
    return messages


def seen_at(event: core.Event) -> int:
    """Return when an Event last occurred, in Unix seconds."""
    return event.lastTimestamp.seconds or event.eventTime.seconds


def message_of(event: core.Event) -> str:
    """Return an Event's message without the prefix of combined Events."""
    return event.message.removeprefix(COMBINED)

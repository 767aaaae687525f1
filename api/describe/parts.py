"""Building blocks shared by all descriptions: metadata, times, conditions and events.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Any

from google.protobuf.message import Message

from holdfast.api.describe.layout import NONE, DescribeTable, Fields, key_value_lines
from holdfast.api.kinds import cells
from holdfast.api.kinds.columns import waiting
from holdfast.api.objects import owners
from holdfast.api.objects.labels import LAST_APPLIED

VALUE_SHOWN_MAX = 140
"""Annotation values are truncated to this many characters."""


def run_times(status: Any) -> Fields:
    """Return the start and completion times that are set in a status."""
    return [
        (label, format_time(getattr(status, field)))
        for label, field in (("Started", "startTime"), ("Finished", "completionTime"))
        if status.HasField(field)
    ]


def format_time(value: Any) -> str:
    """Format a timestamp as "Sat, 21 Nov 2026 13:40:20 +0000", or as "<unset>"."""
    if not value.seconds:
        return "<unset>"
    return datetime.fromtimestamp(value.seconds, UTC).strftime("%a, %d %b %Y %H:%M:%S %z")


def name_fields(message: Any) -> Fields:
    """Return the name and namespace fields."""
    fields: Fields = [("Name", message.metadata.name)]
    if message.metadata.namespace:
        fields.append(("Namespace", message.metadata.namespace))
    return fields


def metadata_fields(message: Message) -> Fields:
    """Return the name, labels and annotations, with which most descriptions begin."""
    return [*name_fields(message), *labels_and_annotations(message)]


def labels_and_annotations(message: Any) -> Fields:
    """Return the labels and annotations, truncating long annotations and omitting last-applied."""
    annotations = [
        (key, value if len(value) <= VALUE_SHOWN_MAX else value[:VALUE_SHOWN_MAX] + "…")
        for key, value in message.metadata.annotations.items()
        if key not in (LAST_APPLIED, waiting.STATUS)
    ]
    return [
        ("Labels", key_value_lines(message.metadata.labels.items())),
        ("Annotations", [f"{key}: {value}" for key, value in sorted(annotations)]),
        *_dependency_fields(message),
    ]


def _dependency_fields(message: Any) -> Fields:
    if waiting.STATUS not in message.metadata.annotations:
        return []
    from holdfast.api.objects import dependencies

    if dependencies.status_of(message) is None or not (items := dependencies.of(message)):
        return []
    state = dependencies.waiting_message(message) or "not waiting"
    return [("Depends On", ", ".join(map(str, items))), ("Dependency Status", state)]


def controlled_by(message: Any) -> Fields:
    """Return the field that names the object's controller, if it has one."""
    owner = owners.controller_of(message.metadata)
    return [("Controlled By", f"{owner.kind}/{owner.name}")] if owner is not None else []


def format_bool(value: bool) -> str:
    """Format a boolean as "True" or "False"."""
    return "True" if value else "False"


def quantity_fields(values: Any) -> Fields:
    """Return the fields of a resource list, such as cpu and memory."""
    return [(name, value.string) for name, value in sorted(values.items())]


def conditions_table(items: Iterable[Any]) -> DescribeTable:
    """Return a table of the conditions in `items`, with their reasons and messages."""
    rows = [[c.type, c.status, c.reason or "", c.message or ""] for c in items]
    return DescribeTable(("Type", "Status", "Reason", "Message"), rows)


def events_table(items: Iterable[Any], now: float) -> DescribeTable:
    """Return a table of the Events in `items`, in the given order. `now` is in Unix seconds."""
    rows = [[e.type, e.reason, _age(e, now), _source(e), e.message.strip()] for e in items]
    return DescribeTable(("Type", "Reason", "Age", "From", "Message"), rows)


def _age(event: Any, now: float) -> str:
    """Format an event's age as "3m", or as "10s (x4 over 3m)" if it was repeated."""
    last = event.lastTimestamp if event.lastTimestamp.seconds else event.eventTime
    first = event.firstTimestamp if event.firstTimestamp.seconds else event.eventTime
    if event.count > 1:
        return f"{cells.age(last, now)} (x{event.count} over {cells.age(first, now)})"
    return cells.age(last, now)


def _source(event: Any) -> str:
    return event.source.component or event.reportingComponent or NONE

"""Format the change history for `holdfast history` and `holdfast changes`, in local time."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.describe.table import format_table
from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.cli.output.diagnosis import format_time, format_utc, sanitize_line

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import changes_pb2 as wire


_OPERATIONS = {"eviction": "evicted", "rollback": "rolled back", "scale": "scaled"}


def format_changes(changes: Sequence[wire.ObjectChange], *, namespaces: bool) -> Iterator[str]:
    """Yield a table with a row for each change, and below each row a line for each field."""
    header = ["TIME", *(["NAMESPACE"] if namespaces else []), "USER", "ACTION", "OBJECT"]
    now = time.time()
    rows = [
        [
            format_time(change.time, now),
            *([change.namespace or "-"] if namespaces else []),
            _user(change),
            _OPERATIONS.get(change.operation, change.action),
            f"{change.kind.lower()}/{change.name}",
        ]
        for change in changes
    ]
    lines = format_table(header, [[sanitize_line(cell) for cell in row] for row in rows])
    yield lines[0]
    for line, change in zip(lines[1:], changes, strict=True):
        yield line
        yield from (sanitize_line(f"    {_field(field)}") for field in change.fields)
        if change.omitted_fields:
            yield f"    and {change.omitted_fields} more"
        if change.action == "changed" and not change.fields:
            yield "    (the object is too large to compare)"


def to_json(change: wire.ObjectChange) -> dict[str, Any]:
    """Return a change for `-o json`. The value of a field that was not set is null."""
    return {
        "time": format_utc(change.time),
        "user": change.user,
        "impersonator": change.impersonator,
        "action": change.action,
        "operation": change.operation,
        "resource": change.resource,
        "kind": change.kind,
        "namespace": change.namespace,
        "name": change.name,
        "fields": [
            {
                "path": field.path,
                "before": field.before if field.HasField("before") else None,
                "after": field.after if field.HasField("after") else None,
                "redacted": field.redacted,
            }
            for field in change.fields
        ],
        "omittedFields": change.omitted_fields,
    }


def _user(change: wire.ObjectChange) -> str:
    if change.impersonator:
        return f"{change.impersonator} (as {change.user})"
    return change.user.removeprefix(CONTROLLER_PREFIX)


def _field(field: wire.FieldChange) -> str:
    had_value, has_value = field.HasField("before"), field.HasField("after")
    if field.redacted:
        verb = "changed" if had_value and has_value else "added" if has_value else "removed"
        return f"{field.path}: {verb} (value hidden)"
    before = _value(field.before) if had_value else "<none>"
    return f"{field.path}: {before} → {_value(field.after) if has_value else '<none>'}"


def _value(text: str) -> str:
    """Return a value, quoted if it is empty or has line breaks or spaces at its ends."""
    is_plain = text and text.isprintable() and text == text.strip()
    return text if is_plain else json.dumps(text, ensure_ascii=False)

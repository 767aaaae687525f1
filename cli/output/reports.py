"""How a command prints what it lists or reports: as text for people, or as JSON for programs.

A command that prints API objects takes `printer.flag` instead, which has more formats.
"""

from __future__ import annotations

import math
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.cli.output import printer
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from google.protobuf.message import Message

flag = click.option(
    "-o",
    "--output",
    "as_json",
    type=click.Choice(["json"]),
    callback=lambda _context, _parameter, value: value is not None,
    help="Print JSON instead of text.",
)
"""Adds `-o json` to a command, which gets the argument `as_json`."""


def print_json(report: Mapping[str, object]) -> None:
    """Print one JSON object. Its keys are in camel case, and its times in RFC 3339."""
    printer.print_json_value(report, printer.OutputFormat("json"))


def print_items(items: Sequence[Mapping[str, object]]) -> None:
    """Print a list as `{"items": [...]}`, also if it is empty."""
    print_json({"items": list(items)})


def print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print aligned columns, without the control characters that a cell may hold."""
    from holdfast.api.describe.table import format_table

    printable = [[escapes.printable(cell) for cell in row] for row in rows]
    click.echo("\n".join(format_table(header, printable)))


def time_of(seconds: float) -> str | None:
    """Return Unix seconds for a JSON report. 0 stands for no time."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds)) if seconds else None


def of_object(resource: str, message: Message) -> dict[str, object]:
    """Return an API object as `get -o json` prints it."""
    tree = printer.to_json(kinds.by_resource(resource), message)
    tree["metadata"].pop("managedFields", None)
    return tree


def of_message(message: Message) -> dict[str, object]:
    """Return a gRPC reply, with its zero values, numbers for all integers, and no bytes."""
    return {
        field.json_name: _of_value(getattr(message, field.name))
        for field in message.DESCRIPTOR.fields
        if field.type != field.TYPE_BYTES
        if not field.has_presence or message.HasField(field.name)
    }


def _of_value(value: Any) -> object:
    if isinstance(value, float):
        return float(f"{value:.10g}") if math.isfinite(value) else None
    if isinstance(value, int | str):
        return value
    if isinstance(value, Mapping):
        return {key: _of_value(value[key]) for key in sorted(value)}
    return of_message(value) if hasattr(value, "DESCRIPTOR") else [*map(_of_value, value)]

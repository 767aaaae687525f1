"""Print the rows of a listing in the form that its flags ask for."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence

import click

from holdfast.applications.commands.compose import formats
from holdfast.cli.output import reports

_Command = Callable[..., None]


def flags(fields: Collection[str]) -> Callable[[_Command], _Command]:
    """Add Compose's --format for these fields as `template`, and Holdfast's -o as `as_json`."""

    def parse(text: str) -> str:
        formats.check(text, fields)
        return text

    option = click.option(
        "--format",
        "template",
        type=parse,
        default="table",
        metavar="FORMAT",
        help="Output format: table, json, or a template such as '{{.Name}}'.",
    )
    return lambda function: option(reports.flag(function))


def print_rows(
    columns: Mapping[str, str], rows: Sequence[Mapping[str, str]], template: str, *, as_json: bool
) -> None:
    """Print rows. `columns` has the heading of each field in the usual table."""
    if as_json:
        reports.print_items([reported({key: row[key] for key in columns}) for row in rows])
        return
    for line in formats.render(template, rows, columns, columns):
        click.echo(line)


def reported(row: Mapping[str, object]) -> dict[str, object]:
    """Return a row with Docker's keys as an item of `-o json`."""
    return {_report_key(key): value for key, value in row.items()}


def _report_key(field: str) -> str:
    """Return "memUsage" for "MemUsage", and "cpuPerc" for "CPUPerc"."""
    return re.sub("^[A-Z]+?(?=[A-Z]?[a-z]|$)", lambda match: match[0].lower(), field)

"""Print rows as Docker's --format asks: as a table, as JSON lines, or through a template.

Of Go's templates, it knows the fields and `json`, which is what scripts use.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from holdfast.api.describe.table import format_table
from holdfast.system.text import escapes

Row = Mapping[str, object]

_ACTION = re.compile(r"\{\{(.*?)\}\}", re.DOTALL)
_FIELD = re.compile(r"\s*(json\s+)?\.(\w*)\s*")
_ESCAPES = {r"\t": "\t", r"\n": "\n"}
_HEADINGS = {"ID": "CONTAINER ID", "RunningFor": "CREATED"}


def check(template: str, fields: Collection[str]) -> None:
    """Raise ValueError unless `render` can apply a template to rows with these fields."""
    for action in _ACTION.findall(template):
        match = _FIELD.fullmatch(action)
        if match is None or not (match[1] or match[2]):
            raise ValueError("a template can only have {{.FIELD}}, {{json .FIELD}} and {{json .}}")
        if match[2] and match[2] not in fields:
            raise ValueError(f"there is no field {match[2]}, only {', '.join(sorted(fields))}")
    if template not in ("json", "table") and not _ACTION.search(template):
        raise ValueError("it must be table, json, or a template such as '{{.Name}}'")


def render(
    template: str,
    rows: Sequence[Row],
    columns: Iterable[str],
    headings: Mapping[str, str] = _HEADINGS,
) -> list[str]:
    """Return the lines for a template that has passed `check`. "table" has the `columns`.

    A field without an entry in `headings` has its name as its heading.
    """
    if template == "json":
        return [*map(compact_json, rows)]
    if template == "table":
        template += "\t".join(f"{{{{.{column}}}}}" for column in columns)
    template = re.sub(r"\\[tn]", lambda match: _ESCAPES[match[0]], template)
    if not template.startswith("table"):
        return [_filled(template, row) for row in rows]
    cells = template.removeprefix("table").strip().split("\t")
    header = [_ACTION.sub(lambda match: _heading(match[1], headings), cell) for cell in cells]
    return format_table(header, [[_filled(cell, row) for cell in cells] for row in rows])


def compact_json(value: object) -> str:
    """Return JSON without spaces, as Compose prints it and scripts search it."""
    return json.dumps(value, separators=(",", ":"))


def _filled(template: str, row: Row) -> str:
    def value_of(action: re.Match[str]) -> str:
        match = _FIELD.fullmatch(action[1])
        assert match is not None
        value = row[match[2]] if match[2] else row
        is_text = isinstance(value, str) and not match[1]
        return escapes.printable(str(value)) if is_text else compact_json(value)

    return _ACTION.sub(value_of, template)


def _heading(action: str, headings: Mapping[str, str]) -> str:
    field = action.rpartition(".")[2].strip()
    return headings.get(field) or re.sub(r"(?<=[a-z])(?=[A-Z])", " ", field).upper()

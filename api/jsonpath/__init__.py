"""kubectl's JSONPath templates, such as `{range .items[*]}{.metadata.name} {end}`.

The dialect is that of k8s.io/client-go/util/jsonpath, and the tests compare the two. Text outside
braces is copied. Braces contain paths, quoted strings, `range` or `end`. A missing key yields
nothing. An index out of range, or a filter on something other than a list, is an error.

There are three extensions: `['a.b']` finds the key "a.b", names may be in double quotes, and a
`range` need not be closed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.jsonpath import parser
from holdfast.api.jsonpath.steps import PathError, Step, walk
from holdfast.system.structures.sized_caches import sized_cache

NESTING_MAX = 16

_RELAXED = re.compile(r"\{?\s*[$@]?\.?(.*?)\}?", re.DOTALL)  # strips the optional braces and dot
_RANGE = re.compile(r"range(?![\w-])(.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class _Range:
    """A `{range PATH}…{end}` block."""

    path: tuple[Step, ...]
    body: list[str | tuple[Step, ...] | _Range]


_Body = list[str | tuple[Step, ...] | _Range]


def render(template: str, tree: Any) -> str:
    """Render a template with a JSON tree.

    Raises ApiError (BadRequest) if the template is invalid or cannot be applied to this tree.
    """
    return "".join(" ".join(map(format_value, matches)) for matches in find_results(template, tree))


def find_results(template: str, tree: Any) -> list[list[Any]]:
    """Return the values of each part of a template, in output order. Raises like `render`."""
    try:
        return list(_results(_parse(template), tree))
    except PathError as error:
        raise _template_error(template, str(error)) from None


def find_values(path: str, tree: Any) -> list[Any]:
    """Return the values at a single path, as used for columns, `--sort-by` and `wait`.

    Braces and the leading dot are optional, so `{.metadata.name}`, `.metadata.name` and
    `metadata.name` are equivalent. Raises like `render`.
    """
    match = _RELAXED.fullmatch(path.strip())
    expression = match[1] if match else path
    try:
        return walk(_path(expression if expression.startswith("[") else f".{expression}"), [tree])
    except PathError as error:
        raise _template_error(path, str(error)) from None


@sized_cache(1024)  # a column's path is evaluated for every object
def _path(text: str) -> tuple[Step, ...]:
    return parser.parse(text)


def _template_error(template: str, reason: str) -> ApiError:
    return ApiError(Reason.BAD_REQUEST, f'bad JSONPath template "{template}": {reason}')


def _parse(template: str) -> _Body:
    """Split a template into text and actions (the parts in braces), and nest `range` blocks."""
    stack: list[_Body] = [[]]
    for kind, text in _pieces(template):
        range_match = _RANGE.fullmatch(text) if kind == "action" else None
        if kind == "text":
            stack[-1].append(text)
        elif text == "end":
            if len(stack) == 1:
                raise PathError('"end" without "range"')
            stack.pop()
        elif range_match:
            if len(stack) > NESTING_MAX:
                raise PathError(f"ranges nested deeper than {NESTING_MAX}")
            inner = _Range(parser.parse(range_match[1]), [])
            stack[-1].append(inner)
            stack.append(inner.body)
        else:
            stack[-1].append(parser.parse(text))
    return stack[0]


def _pieces(template: str) -> Iterator[tuple[str, str]]:
    """Yield ("text", literal) and ("action", contents of braces) pairs, in order.

    A closing brace inside quotes does not end an action.
    """
    position = 0
    while position < len(template):
        start = template.find("{", position)
        if start < 0:
            yield "text", template[position:]
            return
        if start > position:
            yield "text", template[position:start]
        end = parser.find_unquoted(template, start + 1, "}")
        if end < 0:
            raise PathError("a brace is not closed")
        yield "action", template[start + 1 : end].strip()
        position = end + 1


def _results(body: _Body, current: Any) -> Iterator[list[Any]]:
    for part in body:
        if isinstance(part, str):
            yield [part]
        elif isinstance(part, _Range):
            for item in walk(part.path, [current]):
                yield from _results(part.body, item)
        else:
            # Inside a range, a path starts at the current item, even if it begins with "$".
            yield walk(part, [current])


def format_value(value: Any) -> str:
    """Format a value: a string as it is, and anything else as JSON with sorted keys."""
    if isinstance(value, str):
        return value
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, sort_keys=True)

"""CEL's string and regular expression functions.

Regular expressions use RE2, which runs in linear time, so no pattern can block the event loop. A
call whose result would exceed TEXT_MAX fails as over budget.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.control.cel.errors import BudgetError, EvaluationError
from holdfast.control.cel.functions.library import (
    CelLibrary,
    constant_cost,
    rebuild_cost,
    regex_cost,
    traversal_cost,
)
from holdfast.control.cel.values import Value, size
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    import re2

library = CelLibrary()
TEXT_MAX = 10_000_000  # characters per result
PATTERN_MAX = 10_000  # characters per regular expression
CACHED = 512  # the size of the compiled pattern cache
# Go's unicode.IsSpace
_WHITESPACE = "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u2028\u2029\u202f\u205f\u3000"  # noqa: E501
_LOWER = {code: code + 32 for code in range(ord("A"), ord("Z") + 1)}
_UPPER = {code + 32: code for code in _LOWER}
_QUOTED = str.maketrans({
    "\a": "\\a", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\v": "\\v",
    "\\": "\\\\", '"': '\\"',
})  # fmt: skip


def check_length(length: int) -> None:
    """Raise BudgetError if a string of this length would be too long."""
    if length > TEXT_MAX:
        raise BudgetError(f"a string would be longer than {TEXT_MAX:,} characters")


@sized_cache(CACHED)
def pattern(text: str) -> re2._Regexp[str]:
    """Compile a regular expression. Raise EvaluationError if it is invalid or too long."""
    import re2  # takes 2 MB

    if len(text) > PATTERN_MAX:
        raise EvaluationError(f"a regular expression is longer than {PATTERN_MAX:,} characters")
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(text, options)
    except re2.error as error:
        reason = error.args[0] if error.args else "it does not compile"
        if isinstance(reason, bytes):
            reason = reason.decode(errors="replace")
        raise EvaluationError(f"not a valid RE2 regular expression: {reason}") from None


def _check_index(index: int, length: int) -> None:
    if not 0 <= index <= length:
        raise EvaluationError(f"the string has no position {index}")


def _contains_cost(arguments: Sequence[Value]) -> int:
    return math.ceil(size(arguments[0]) * 0.1) * math.ceil(size(arguments[1]) * 0.1)


@library.member("contains", "string, string -> bool", cost=_contains_cost)
def contains(text: str, part: str) -> bool:
    return part in text


@library.member("startsWith", "string, string -> bool", cost=traversal_cost)
def starts_with(text: str, part: str) -> bool:
    return text.startswith(part)


@library.member("endsWith", "string, string -> bool", cost=traversal_cost)
def ends_with(text: str, part: str) -> bool:
    return text.endswith(part)


@library.function("matches", "string, string -> bool", cost=regex_cost)
@library.member("matches", "string, string -> bool", cost=regex_cost)
def matches(text: str, expression: str) -> bool:
    return pattern(expression).search(text) is not None


@library.member("find", "string, string -> string", cost=regex_cost)
def find_first(text: str, expression: str) -> str:
    match = pattern(expression).search(text)
    return match.group() if match else ""


@library.member(
    "findAll",
    "string, string -> list(string)",
    "string, string, int -> list(string)",
    cost=regex_cost,
)
def find_all(text: str, expression: str, most: int = -1) -> list[str]:
    """Return the first `most` matches, or all of them if `most` is negative."""
    matches: list[str] = []
    end = -1
    if not most:
        return matches
    for match in pattern(expression).finditer(text):
        if match.end() > end:  # Go skips an empty match directly after another match
            matches.append(match.group())
        end = match.end()
        if len(matches) == most:
            break
    return matches


@library.member("charAt", "string, int -> string")
def char_at(text: str, index: int) -> str:
    _check_index(index, len(text))
    return text[index : index + 1]


@library.member(
    "indexOf", "string, string -> int", "string, string, int -> int", cost=traversal_cost
)
def index_of(text: str, part: str, start: int = 0) -> int:
    if not part:
        return start
    if start < 0:
        raise EvaluationError(f"the string has no position {start}")
    return text.find(part, start)


@library.member("lastIndexOf", "string, string -> int", cost=traversal_cost)
def last_index_of(text: str, part: str) -> int:
    return text.rfind(part)


@library.member("lastIndexOf", "string, string, int -> int", cost=traversal_cost)
def last_index_from(text: str, part: str, start: int) -> int:
    if not part:
        return start
    if start < 0:
        raise EvaluationError(f"the string has no position {start}")
    return text.rfind(part, 0, start + len(part)) if start < len(text) else -1


@library.member("lowerAscii", "string -> string", cost=traversal_cost)
def lower(text: str) -> str:
    return text.translate(_LOWER)


@library.member("upperAscii", "string -> string", cost=traversal_cost)
def upper(text: str) -> str:
    return text.translate(_UPPER)


@library.member("trim", "string -> string", cost=traversal_cost)
def trim(text: str) -> str:
    return text.strip(_WHITESPACE)


@library.member(
    "replace",
    "string, string, string -> string",
    "string, string, string, int -> string",
    cost=rebuild_cost,
)
def replace(text: str, old: str, new: str, most: int = -1) -> str:
    """Replace the first `most` occurrences of `old`, or all of them if `most` is negative."""
    if len(new) > len(old):
        occurrences = text.count(old)
        check_length(
            len(text)
            + (len(new) - len(old)) * (min(occurrences, most) if most >= 0 else occurrences)
        )
    return text.replace(old, new, max(most, -1))


@library.member(
    "split",
    "string, string -> list(string)",
    "string, string, int -> list(string)",
    cost=rebuild_cost,
)
def split(text: str, separator: str, most: int = -1) -> list[str]:
    """Split the text into at most `most` parts, or without a limit if `most` is negative."""
    if most == 0:
        return []
    if separator:
        return text.split(separator, most - 1 if most > 0 else -1)
    if 0 < most < len(text):
        return [*text[: most - 1], text[most - 1 :]]
    return list(text)


@library.member(
    "substring", "string, int -> string", "string, int, int -> string", cost=traversal_cost
)
def substring(text: str, start: int, end: int | None = None) -> str:
    end = len(text) if end is None and start <= len(text) else start if end is None else end
    if start > end:
        raise EvaluationError(f"a substring cannot start at {start} and end at {end}")
    _check_index(start, len(text))
    _check_index(end, len(text))
    return text[start:end]


def _join_cost(arguments: Sequence[Value]) -> int:
    parts, separator_size = arguments[0], size(arguments[1]) if len(arguments) > 1 else 0
    length = sum(map(size, parts)) + separator_size * max(0, len(parts) - 1)
    check_length(length)
    return math.ceil(length * 0.2)


@library.member("join", "list(string) -> string", "list(string), string -> string", cost=_join_cost)
def join(parts: list[str], between: str = "") -> str:
    if not all(type(part) is str for part in parts):
        raise EvaluationError("join: the list has elements that are not strings")
    return between.join(parts)


@library.function("strings.quote", "string -> string", cost=constant_cost)
def quote(text: str) -> str:
    return f'"{text.translate(_QUOTED)}"'

"""Variable interpolation and the syntax of `.env` files, as in compose-go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import io
import re
from collections import ChainMap
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Any, NamedTuple

import orjson

from holdfast.api import codec
from holdfast.api.features.compose.errors import invalid, located

NESTING_MAX = 32
EXPANDED_BYTES_MAX = 4 << 20
"""The limit on the text that variables insert into one file."""

_REFERENCE = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
_BRACED = re.compile(r"([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)
_BRACES = re.compile(r"[{}]")
_SKIPPED = re.compile(r"(?:\s+|#[^\n]*)*")
_ASSIGNMENT = re.compile(r"(?:export[ \t]+)?([\w.\[\]-]+)[ \t\r]*(?:([=:])[ \t]*|\n|\Z)")
_QUOTED = re.compile(r""""((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'""", re.DOTALL)
_ESCAPE = re.compile(r"\\(0[0-7]{3}|.)", re.DOTALL)
_ESCAPES = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}
_PRIVATE = re.compile(r"(PASS|SECRET|TOKEN|KEY|_PW)(?!.*_FILE$)", re.IGNORECASE)


class ValueDoubt(StrEnum):
    """Why a value in an env file may not be what its author meant, and what to write instead.

    Dokku's `config:export --format envfile` and `heroku config --shell` escape "!" and "`" in
    double quotes, and Heroku doubles a backslash in single quotes. Compose undoes neither.
    """

    UNSET = "names a variable that is not set; for a dollar sign, write $$ or use single quotes"
    ESCAPED = (
        "has a backslash before ! or `, as an export of Dokku or Heroku adds. Export the variables"
        " as JSON, or remove the backslash, or double it if it belongs to the value"
    )
    DOUBLED = (
        "has two backslashes in single quotes, as an export of Heroku writes for one. Export the"
        " variables as JSON, or use double quotes, in which two stand for one"
    )
    CONTINUED = "continues after its closing quote; put all of it into one pair of quotes"


class IncompleteValue(NamedTuple):
    """A value of a Compose file that refers to a variable which is not set."""

    path: str
    text: str
    """The value without that variable."""
    variable: str


def is_private(name: str) -> bool:
    """Return whether a variable's name suggests that its value is a secret."""
    return bool(_PRIVATE.search(name))


class Interpolator:
    """Replaces `$NAME` and `${NAME...}` in the values of one file."""

    def __init__(
        self, variables: Mapping[str, str], warn: Callable[[str], None], *, is_secret: bool = False
    ) -> None:
        """With `is_secret`, no message quotes the text, in which "$" may be part of a password."""
        self._is_secret = is_secret
        self._variables = variables
        self._warn = warn
        self._expanded_bytes = 0
        self._unset: list[str] = []
        self.incomplete: list[IncompleteValue] = []
        """What `tree` has found. A variable that has a default counts only if it `is_private`."""

    def tree(self, value: Any, path: str = "") -> Any:
        """Return a tree with all values interpolated. Raises ApiError that names the key."""
        if isinstance(value, dict):
            prefix = f"{path}." if path else ""
            return {key: self.tree(item, prefix + key) for key, item in value.items()}
        if isinstance(value, list):
            return [self.tree(item, f"{path}[{index}]") for index, item in enumerate(value)]
        if not isinstance(value, str) or "$" not in value:
            return value
        self._unset.clear()
        with located(path):
            text = self.text(value)
        if self._unset:
            self.incomplete.append(IncompleteValue(path, text, max(self._unset, key=is_private)))
        return text

    def text(self, text: str, depth: int = 0) -> str:
        """Return an interpolated text. Raises ValueError."""
        if depth > NESTING_MAX:
            raise ValueError(f"variables are nested more than {NESTING_MAX} deep")
        parts, offset = [], 0
        while match := _REFERENCE.search(text, offset):
            parts.append(text[offset : match.start()])
            offset = match.end()
            if match[1] or match[2]:
                parts.append(match[1] or self._value(match[2]))
            else:
                end = _closing_brace(text, offset)
                parts.append(self._braced(text[offset:end], depth))
                offset = end + 1
            self._expanded_bytes += len(parts[-1])
            if self._expanded_bytes > EXPANDED_BYTES_MAX:
                raise ValueError(f"variables expand to more than {EXPANDED_BYTES_MAX >> 20} MiB")
        return "".join(parts) + text[offset:]

    def _value(self, name: str) -> str:
        if name not in self._variables:
            self._unset.append(name)
            self._warn(
                ValueDoubt.UNSET
                if self._is_secret
                else f'the variable "{name}" is not set, so it is empty'
            )
        return self._variables.get(name, "")

    def _braced(self, body: str, depth: int) -> str:
        match = _BRACED.fullmatch(body)
        if match is None:
            shown = "..." if self._is_secret else body[:40]
            raise ValueError(f'"${{{shown}}}" is not a variable; write $$ for a dollar sign')
        name, colon, operator, argument = match.groups()
        if not operator:
            return self._value(name)
        if name not in self._variables and is_private(name):
            self._unset.append(name)
        is_set = bool(self._variables.get(name)) if colon else name in self._variables
        if operator == "+":
            return self.text(argument, depth + 1) if is_set else ""
        if is_set:
            return self._variables[name]
        argument = self.text(argument, depth + 1)
        if operator == "?":
            detail = f": {argument}" if argument else ""
            raise ValueError(f"the required variable {name} has no value{detail}")
        return argument


def _closing_brace(text: str, offset: int) -> int:
    depth, last = 1, -1
    for match in _BRACES.finditer(text, offset):
        depth += 1 if match[0] == "{" else -1
        last = match.start() if match[0] == "}" else last
        if depth == 0:
            break
    if last < 0:
        raise ValueError('"${" has no closing brace; write $$ for a dollar sign')
    return last


def decode(data: bytes) -> str:
    """Return the text of an env file, with universal newlines. Raises ApiError."""
    return io.StringIO(codec.decode_text(data), newline=None).read()


def parse_dotenv(
    text: str, variables: Mapping[str, str]
) -> tuple[dict[str, str], dict[str, ValueDoubt]]:
    """Return the assignments of an env file, and the doubts by name. Raises ApiError with the line.

    Values can refer to `variables` and, with lower precedence, to earlier lines. The file may also
    be a JSON object, whose values are taken as they are.
    """
    if text.lstrip().startswith("{"):
        return _parse_json(text), {}
    assigned: dict[str, str] = {}
    doubts: dict[str, ValueDoubt] = {}
    unset: list[str] = []
    interpolator = Interpolator(ChainMap(dict(variables), assigned), unset.append, is_secret=True)
    offset = 0
    while (skipped := _SKIPPED.match(text, offset)) and (start := skipped.end()) < len(text):
        try:
            match = _ASSIGNMENT.match(text, start)
            if match is None:
                raise ValueError("expected NAME=VALUE")
            offset = match.end()
            if match[2]:
                assigned[match[1]], offset = _dotenv_value(text, offset, interpolator)
                doubts.pop(match[1], None)
                if doubt := _quoting_doubt(text, match.end()) or (unset and ValueDoubt.UNSET):
                    doubts[match[1]] = doubt
                unset.clear()
            elif match[1] in variables:
                assigned[match[1]] = variables[match[1]]
        except ValueError as error:
            line = text.count("\n", 0, start) + 1
            raise invalid(f"line {line}", str(error)) from None
    return assigned, doubts


def _parse_json(text: str) -> dict[str, str]:
    try:
        assigned: dict[str, str] = orjson.loads(text)
    except orjson.JSONDecodeError as error:
        raise invalid(f"line {error.lineno}", "it is not valid JSON") from None
    for name, value in assigned.items():
        if not isinstance(value, str):
            raise invalid("", f"the value of {name} must be a JSON string")
    return assigned


def _quoting_doubt(text: str, offset: int) -> ValueDoubt | None:
    """Return the doubt about the value that starts at `offset`, if it is in quotes."""
    if (match := _QUOTED.match(text, offset)) is None:
        return None
    if {"!", "`"}.intersection(_ESCAPE.findall(match[1] or "")):
        return ValueDoubt.ESCAPED
    if "\\\\" in (match[2] or ""):
        return ValueDoubt.DOUBLED
    return ValueDoubt.CONTINUED if text[match.end() : match.end() + 1].strip(" \t\r\n#") else None


def parse_raw_env(text: str, variables: Mapping[str, str]) -> dict[str, str]:
    """Return the assignments of an env file with `format: raw`, which has no quotes or escapes."""
    assigned = {}
    for line in text.split("\n"):
        name, equals, value = line.lstrip().removesuffix("\r").partition("=")
        if name and not name.startswith("#") and (equals or name in variables):
            assigned[name] = value if equals else variables[name]
    return assigned


def _dotenv_value(text: str, offset: int, interpolator: Interpolator) -> tuple[str, int]:
    """Return the value that starts at `offset`, and where it ends."""
    if not text.startswith(("'", '"'), offset):
        end = text.find("\n", offset)
        end = len(text) if end < 0 else end
        return interpolator.text(text[offset:end].partition(" #")[0].rstrip()), end
    match = _QUOTED.match(text, offset)
    if match is None:
        raise ValueError("the quoted value has no closing quote")
    if match[1] is None:
        return match[2].replace("\\'", "'"), match.end()
    return interpolator.text(_ESCAPE.sub(_unescape, match[1])), match.end()


def _unescape(match: re.Match[str]) -> str:
    return chr(int(match[1], 8)) if len(match[1]) > 1 else _ESCAPES.get(match[1], match[0])

"""Variable interpolation and the syntax of `.env` files, as in compose-go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import io
import itertools
import re
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum
from typing import Any, NamedTuple, Self

import orjson

from holdfast.applications.compose.errors import invalid, located
from holdfast.applications.model import templates
from holdfast.applications.model.templates import Interpolator, is_private

_MASK = re.compile("\0[0-9]+\0")
_SKIPPED = re.compile(r"(?:\s+|#[^\n]*)*")
_ASSIGNMENT = re.compile(r"(?:export[ \t]+)?([\w.\[\]-]+)[ \t\r]*(?:([=:])[ \t]*|\n|\Z)")
_QUOTED = re.compile(r""""((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'""", re.DOTALL)
_ESCAPE = re.compile(r"\\(0[0-7]{3}|.)", re.DOTALL)
_ESCAPES = dict(zip('abfnrtv"\\', '\a\b\f\n\r\t\v"\\', strict=True)) | {"$": "$$"}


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


class InterpolatedText(str):
    """A value of a Compose file that had references, and remembers them."""

    __slots__ = ("template", "values")
    template: str | None
    """What it came from, or None if it is an unknown part of a template's text."""
    values: Mapping[str, str]
    """What the references stood for."""

    def __new__(cls, text: str, template: str | None, values: Mapping[str, str]) -> Self:
        """Return the text."""
        self = super().__new__(cls, text)
        self.template, self.values = template, values
        return self

    def __deepcopy__(self, _memo: object) -> Self:
        """Return the text itself, which never changes."""
        return self

    @classmethod
    def of(cls, template: str, values: Mapping[str, str], text: str | None = None) -> str:
        """Return a template's text, which is computed unless it is given. Raises ValueError."""
        text = templates.expand(template, values) if text is None else text
        if not (used := templates.names_in(template)):
            return text
        return cls(text, template, {name: values[name] for name in used if name in values})

    @classmethod
    def joined(cls, words: Sequence[str], join: Callable[[Sequence[str]], str]) -> str:
        """Join words, and their templates in the same way."""
        interpolated = [word for word in words if isinstance(word, cls)]
        if not interpolated:
            return join(words)
        parts = [w.template if isinstance(w, cls) else templates.literal(w) for w in words]
        template = None if None in parts else join([part or "" for part in parts])
        return cls(join(words), template, {k: v for w in interpolated for k, v in w.values.items()})

    @classmethod
    def split_words(cls, text: str, split: Callable[[str], list[str]]) -> list[str]:
        """Split a text, and give each word its part of the template. Raises as `split` does.

        A value can have spaces and quotes, so a part is only a guess, which its user must check.
        """
        words = split(text)
        if not isinstance(text, cls):
            return words
        parts = _split_template(text.template or "", split)
        if len(parts) == len(words):
            words[:] = map(cls, words, parts, itertools.repeat(text.values))
        else:
            plain = set(parts)
            words[:] = (w if templates.literal(w) in plain else cls(w, None, {}) for w in words)
        return words

    @classmethod
    def value_of(cls, assignment: str) -> str:
        """Return the part of NAME=VALUE after the equals sign."""
        value = assignment.partition("=")[2]
        if not isinstance(assignment, cls):
            return value
        return cls(value, (assignment.template or "").partition("=")[2], assignment.values)


def _split_template(template: str, split: Callable[[str], list[str]]) -> list[str]:
    """Return the words of a template, in which each reference counts as a letter, or []."""
    references: dict[str, str] = {}
    masked: list[str] = []
    offset = 0
    try:
        for start, end in templates.references_in(template):
            reference, mask = template[start:end], f"\0{len(references)}\0"
            references[mask] = reference
            masked += template[offset:start], "$" if reference == "$$" else mask
            offset = end
        words = split("".join(masked) + template[offset:])
    except ValueError:
        return []
    return [_MASK.sub(lambda m: references.get(m[0], ""), templates.literal(w)) for w in words]


class FileInterpolator:
    """Replaces `$NAME` and `${NAME...}` in the values of one file."""

    def __init__(
        self, variables: Mapping[str, str], warn: Callable[[str], None], advice: str = ""
    ) -> None:
        """`advice` is the command that stores a variable."""
        self._variables, self._advice = variables, advice
        self._interpolator = templates.Interpolator(
            variables, lambda name: warn(f'the variable "{name}" is not set, so it is empty')
        )
        self.incomplete: list[IncompleteValue] = []
        """What `tree` has found. A variable that has a default counts only if it is private."""
        self.used: dict[str, str] = {}
        """The templates that `tree` has found, by their paths."""
        self._missing: dict[str, str] = {}

    def tree(self, value: Any) -> Any:
        """Return a tree with all values interpolated. Raises ApiError that names the key."""
        result = self._interpolated(value, "")
        if self._missing:
            command = f"{self._advice} {' '.join(self._missing)}"
            hint = f"to store {'them' if len(self._missing) > 1 else 'it'}: {command}"
            raise invalid("", "\n  ".join((*self._missing.values(), hint)))
        return result

    def _interpolated(self, value: Any, path: str) -> Any:
        if isinstance(value, dict):
            prefix = f"{path}." if path else ""
            return {key: self._interpolated(item, prefix + key) for key, item in value.items()}
        if isinstance(value, list):
            return [self._interpolated(item, f"{path}[{n}]") for n, item in enumerate(value)]
        if not isinstance(value, str) or "$" not in value:
            return value
        unset = self._interpolator.unset
        unset.clear()
        with located(path):
            try:
                text = self._interpolator.text(value)
            except templates.MissingValueError as error:
                if not self._advice:
                    raise
                self._missing.setdefault(error.name, f"{path}: {error}")
                return ""
        if unset:
            self.incomplete.append(IncompleteValue(path, text, max(unset, key=is_private)))
        self.used[path] = value
        return InterpolatedText.of(value, self._variables, text)


def decode(data: bytes) -> str:
    """Return the text of an env file, with universal newlines. Raises ApiError."""
    from holdfast.api import codec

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
    visible = ChainMap(dict(variables), assigned)
    interpolator = Interpolator(visible, unset.append, is_secret=True)
    offset = 0
    while (skipped := _SKIPPED.match(text, offset)) and (start := skipped.end()) < len(text):
        try:
            match = _ASSIGNMENT.match(text, start)
            if match is None:
                raise ValueError("expected NAME=VALUE")
            offset = match.end()
            if match[2]:
                template, offset = _dotenv_template(text, offset)
                value = interpolator.text(template)
                # A dollar sign before an unknown name may well be a part of a password.
                assigned[match[1]] = (
                    value if unset else InterpolatedText.of(template, visible, value)
                )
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


def _dotenv_template(text: str, offset: int) -> tuple[str, int]:
    """Return the template of the value that starts at `offset`, and where it ends."""
    if not text.startswith(("'", '"'), offset):
        end = text.find("\n", offset)
        end = len(text) if end < 0 else end
        return text[offset:end].partition(" #")[0].rstrip(), end
    match = _QUOTED.match(text, offset)
    if match is None:
        raise ValueError("the quoted value has no closing quote")
    if match[1] is None:
        return templates.literal(match[2].replace("\\'", "'")), match.end()
    return _ESCAPE.sub(_unescape, match[1]), match.end()


def _unescape(match: re.Match[str]) -> str:
    return chr(int(match[1], 8)) if len(match[1]) > 1 else _ESCAPES.get(match[1], match[0])

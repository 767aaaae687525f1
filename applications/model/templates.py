"""Templates, which are texts in which `$NAME` and `${NAME...}` stand for values.

The syntax is that of a Compose file. Source: the package `template` of compose-go 2.16.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

NESTING_MAX = 32
EXPANDED_BYTES_MAX = 4 << 20
"""The limit on the text that values insert into one file, or into one template."""

_REFERENCE = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{)", re.ASCII)
_BRACED = re.compile(r"([A-Za-z_]\w*)(?:(:?)([-+?])(.*))?", re.ASCII | re.DOTALL)
_BRACES = re.compile(r"[{}]")
_NAME = re.compile(r"\$(?:\$|\{?([A-Za-z_]\w*))", re.ASCII)
_SINGLE = re.compile(r"\$[A-Za-z_]\w*|\$\{[A-Za-z_]\w*(:?\?[^${}]*)?\}", re.ASCII)
_PRIVATE = re.compile(r"(PASS|SECRET|TOKEN|KEY|_PW)(?!.*_FILE$)", re.IGNORECASE)


class MissingValueError(ValueError):
    """A template requires a value, as with `${NAME:?}`, that is not set."""

    def __init__(self, name: str, detail: str) -> None:
        super().__init__(f"the required variable {name} has no value{detail}")
        self.name = name


def to_text(value: bytes) -> str:
    """Return a stored value as text, from which `to_bytes` makes the same bytes."""
    return value.decode(errors="surrogateescape")


def to_bytes(text: str) -> bytes:
    """Return a text as it is stored."""
    return text.encode(errors="surrogateescape")


def is_private(name: str) -> bool:
    """Return whether a variable's name suggests that its value is a secret."""
    return bool(_PRIVATE.search(name))


def literal(text: str) -> str:
    """Return the template that expands to a text."""
    return text.replace("$", "$$")


def is_single_reference(template: str) -> bool:
    """Return whether a template is one reference without a default, and so reveals no value."""
    return bool(_SINGLE.fullmatch(template))


def names_in(template: str) -> list[str]:
    """Return the names of the values that a template may use."""
    return [*dict.fromkeys(filter(None, _NAME.findall(template)))]


def expand(template: str, values: Mapping[str, str]) -> str:
    """Return a template's text. Raises ValueError, which quotes no value."""
    return Interpolator(values, is_secret=True).text(template)


def references_in(template: str) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each outermost reference and `$$`. Raises ValueError."""
    offset = 0
    while match := _REFERENCE.search(template, offset):
        offset = match.end() if match[1] or match[2] else _closing_brace(template, match.end()) + 1
        yield match.start(), offset


def operations_in(template: str, depth: int = 0) -> list[tuple[str, str, str]]:
    """Return the name, operator and argument of each reference, at any depth. Raises ValueError."""
    _check_depth(depth)
    found = []
    for start, end in references_in(template):
        body = template[start + 1 : end]
        if body[0] == "{":
            name, _, operator, argument = _parse_braced(body[1:-1], is_secret=False)
            found += [(name, operator, argument), *operations_in(argument, depth + 1)]
        elif body != "$":
            found.append((body, "", ""))
    return found


def check(template: str) -> None:
    """Raise ValueError if a template is malformed, whichever values are set."""
    operations_in(template)


class Interpolator:
    """Expands templates, and limits the size of all its results together."""

    def __init__(
        self,
        values: Mapping[str, str],
        on_unset: Callable[[str], None] | None = None,
        *,
        is_secret: bool = False,
    ) -> None:
        """Expand templates with `values`. `on_unset` gets each unset name that becomes empty.

        With `is_secret`, no error quotes the text, in which "$" may be part of a password.
        """
        self._values = values
        self._on_unset = on_unset
        self._is_secret = is_secret
        self._expanded_bytes = 0
        self.unset: list[str] = []
        """The names that were not set. One that has a default counts only if it `is_private`."""

    def text(self, template: str, depth: int = 0) -> str:
        """Return the text of a template. Raises ValueError."""
        _check_depth(depth)
        parts: list[str] = []
        offset = 0
        for start, end in references_in(template):
            body = template[start + 1 : end]
            if body[0] == "{":
                value = self._braced(body[1:-1], depth)
            else:
                value = body if body == "$" else self._value(body)
            parts += template[offset:start], value
            offset = end
            self._expanded_bytes += len(value)
            if self._expanded_bytes > EXPANDED_BYTES_MAX:
                raise ValueError(f"variables expand to more than {EXPANDED_BYTES_MAX >> 20} MiB")
        return "".join(parts) + template[offset:]

    def _value(self, name: str) -> str:
        if name not in self._values:
            self.unset.append(name)
            if self._on_unset is not None:
                self._on_unset(name)
        return self._values.get(name, "")

    def _braced(self, body: str, depth: int) -> str:
        name, colon, operator, argument = _parse_braced(body, is_secret=self._is_secret)
        if not operator:
            return self._value(name)
        if name not in self._values and is_private(name):
            self.unset.append(name)
        is_set = bool(self._values.get(name)) if colon else name in self._values
        if operator == "+":
            return self.text(argument, depth + 1) if is_set else ""
        if is_set:
            return self._values[name]
        argument = self.text(argument, depth + 1)
        if operator == "?":
            detail = f": {argument}" if argument and not self._is_secret else ""
            raise MissingValueError(name, detail)
        return argument


def _check_depth(depth: int) -> None:
    if depth > NESTING_MAX:
        raise ValueError(f"variables are nested more than {NESTING_MAX} deep")


def _parse_braced(body: str, *, is_secret: bool) -> tuple[str, ...]:
    """Return the name, the colon, the operator and the argument of what is between braces."""
    if (match := _BRACED.fullmatch(body)) is None:
        shown = "..." if is_secret else body[:40]
        raise ValueError(f'"${{{shown}}}" is not a variable; write $$ for a dollar sign')
    return match.groups("")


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

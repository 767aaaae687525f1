"""Read the variables that a user gives to a site, or to `app set`, in the syntax of Compose.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Mapping

from holdfast.api.errors import ApiError
from holdfast.api.values import names
from holdfast.applications.compose import variables
from holdfast.applications.compose.errors import invalid, invalid_keys

_SPECIAL = re.compile(r'[\\"$\x00-\x1f\x7f]')


def parse(
    text: str, shell: Mapping[str, str], stored: Mapping[str, bytes], warn: Callable[[str], None]
) -> dict[str, bytes]:
    """Return the variables of an env file. Raises ApiError, which never quotes a value.

    A value that may not be what its author meant is refused, unless it is already `stored`.
    `deploy` used to take all text after "=" as the value. A variable that is `stored` in that form
    keeps it, because it may be a password or a key that must not change.
    """
    lines, kept = text.split("\n"), {}
    for index, line in enumerate(lines):
        name, equals, value = line.lstrip().removesuffix("\r").partition("=")
        is_stored = equals and stored.get(name) == value.encode()
        if is_stored and _read_alone(line, shell).get(name) != value:
            kept[name], lines[index] = stored[name], ""
            warn(
                f"{name} keeps its stored value, which includes the quotes, comment or dollar signs"
                f" of line {index + 1}. To change that: holdfast app set {name}"
            )
    assigned, doubts = variables.parse_dotenv("\n".join(lines), shell)
    for name in assigned:
        if problem := names.config_key(name):
            raise invalid(f"the name {name}", problem)
    values = {name: value.encode(errors="surrogateescape") for name, value in assigned.items()}
    sentences = {name: f"the value of {name} {doubt}" for name, doubt in doubts.items()}
    if new := [sentences[name] for name in doubts if values[name] != stored.get(name)]:
        raise invalid_keys("", new)
    for sentence in sentences.values():
        warn(sentence)
    return values | kept


def format_line(name: str, value: bytes) -> str:
    """Return a line that `parse` reads as this variable."""
    text = value.decode(errors="surrogateescape")
    if re.fullmatch(r"[\w@%+=:,./-]*", text, re.ASCII):
        return f"{name}={text}"
    return f'{name}="{re.sub(_SPECIAL, _escape, text)}"'


def _escape(match: re.Match[str]) -> str:
    character = match[0]
    if character in '\\"$':
        return f"\\{character}"
    return "\\n" if character == "\n" else f"\\0{ord(character):03o}"


def _read_alone(line: str, shell: Mapping[str, str]) -> dict[str, str]:
    with contextlib.suppress(ApiError):
        return variables.parse_dotenv(line, shell)[0]
    return {}

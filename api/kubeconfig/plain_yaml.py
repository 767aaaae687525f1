"""Read the YAML that kubectl and Holdfast write into kubeconfigs, without importing PyYAML.

That import would take a tenth of a short command's time. The subset has block mappings and
unindented block sequences, whose keys and values can only be strings. PyYAML reads all other files.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import Any

_LINE = re.compile(r"((?:  ){0,20})(- )?(?:([a-zA-Z][\w.-]{0,99}):(?: |$))?(\S*)", re.ASCII)
_STRING = re.compile(r"(?:[a-zA-Z/]|\d+\.\d+\.|[0-9a-f]{8}-)[\w./+=@:-]*(?<!:)", re.ASCII)
"""Matches names, paths, URLs, base64, IPv4 addresses and UUIDs."""
_KEYWORDS = frozenset(("null", "true", "false", "yes", "no", "on", "off"))
_ITEM = "-"

_Line = tuple[int, str, str]
"""A column, a key or `_ITEM`, and the value that follows on the same line."""


def parse(data: bytes) -> Any:
    """Return what PyYAML would. Raises ValueError if the text is not in the subset."""
    lines: list[_Line] = []
    for text in data.decode("ascii").removesuffix("\n").split("\n"):
        match = _LINE.fullmatch(text)
        if match is None or not (match[3] or (match[2] and match[4])):
            raise ValueError("a line is neither a field nor an item")
        indent, dash, key, value = match.groups("")
        if dash:  # An odd column puts the item between its parent's key and its own keys.
            lines.append((len(indent) + 1, _ITEM, "" if key else value))
        if key:
            lines.append((len(indent + dash), _string(key), value))
    lines.reverse()
    tree = _block(lines, -1)
    if lines:
        raise ValueError("the indentation is uneven")
    return tree


def _block(lines: list[_Line], parent_column: int) -> Any:
    """Take a mapping or a sequence from the reversed lines. Return None if there is neither."""
    if not lines or lines[-1][0] <= parent_column:
        return None
    column, fields = lines[-1][0], []
    while lines and lines[-1][0] == column:
        _, key, value = lines.pop()
        if value:
            fields.append((key, {} if value == "{}" else _string(value)))
        else:
            fields.append((key, _block(lines, column)))
    return [item for _, item in fields] if key == _ITEM else dict(fields)


def _string(text: str) -> str:
    if not _STRING.fullmatch(text) or text.lower() in _KEYWORDS:
        raise ValueError("a value may not be a plain string")
    return text

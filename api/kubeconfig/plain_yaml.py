"""Read the plain block style in which Holdfast and kubectl write a kubeconfig.

Importing PyYAML takes a fifteenth of a short command's time. This module knows only nested mappings
and lists of unquoted words. It leaves any other text to PyYAML, and so never reports an error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import string
from typing import TypeAlias

PlainValue: TypeAlias = "str | list[PlainValue] | dict[str, PlainValue]"
_Lines = list[tuple[int, str]]
"""The indentation and the text of each unread line, last first. A list's dash counts as a line."""

_WORD_CHARACTERS = frozenset(string.ascii_letters + string.digits + "+/=._:@-")
_KEYWORDS = frozenset(("yes", "no", "true", "false", "on", "off", "null"))
_KEY_LENGTH_MAX = 128
_DASH = "- "


def load(data: bytes) -> dict[str, PlainValue] | None:
    """Return the mapping that PyYAML would, or None unless the text is in the plain style.

    The caller must have limited the depth of its nesting.
    """
    try:
        lines: _Lines = []
        for line in data.decode("ascii").removesuffix("\n").split("\n"):
            text = line.lstrip(" ")
            indent = len(line) - len(text)
            if text.startswith(_DASH):
                lines.append((indent, _DASH))
                indent, text = indent + len(_DASH), text.removeprefix(_DASH)
            lines.append((indent, text))
        lines.reverse()
        tree = _mapping(lines, 0)
    except ValueError:
        return None
    return None if lines else tree


def _mapping(lines: _Lines, indent: int) -> dict[str, PlainValue]:
    found: dict[str, PlainValue] = {}
    while lines and lines[-1][0] == indent:
        text = lines.pop()[1]
        key, separator, value = text.partition(": ")
        if len(key) > _KEY_LENGTH_MAX or not (separator or text.endswith(":")):
            raise ValueError("it is no key")
        if separator:
            found[_word(key)] = {} if value == "{}" else _word(value)
        else:
            found[_word(key[:-1])] = _block_below(lines, indent)
    return found


def _block_below(lines: _Lines, key_indent: int) -> PlainValue:
    indent, text = lines[-1] if lines else (0, "")
    if text == _DASH and indent >= key_indent:
        items: list[PlainValue] = []
        while lines and lines[-1] == (indent, _DASH):
            lines.pop()
            inner, first = lines[-1]
            is_mapping = ": " in first or first.endswith(":")
            items.append(_mapping(lines, inner) if is_mapping else _word(lines.pop()[1]))
        return items
    if indent <= key_indent:
        raise ValueError("it is null")
    return _mapping(lines, indent)


def _word(text: str) -> str:
    """Return a text that YAML reads as this string. Raises ValueError if it may be no string."""
    if text[:1].isdigit():  # No number or time has the form of an IPv4 address or a UUID.
        is_string = text.count(".") > 1 or (text.count("-") > 2 and ":" not in text)
    else:
        is_string = (text[:1].isalpha() or text[:1] == "/") and text.lower() not in _KEYWORDS
    if not is_string or text.endswith(":") or not _WORD_CHARACTERS.issuperset(text):
        raise ValueError("it is no plain word")
    return text

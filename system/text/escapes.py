"""Makes the control characters in users' text visible, so that a terminal does not obey them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

_CONTROL = re.compile(r"(?!\r\n)[\x00-\x08\x0b-\x1f\x7f-\x9f]")
_COLOR_OR_CONTROL = re.compile(r"(\x1b\[[0-9;]*m)|[\x00-\x08\x0a-\x1f\x7f-\x9f]")


def escape(text: str) -> str:
    r"""Return the text with its control characters as in `\x1b`. Tabs and line ends stay."""
    return _CONTROL.sub(_visible, text)


def escape_colored_line(line: str) -> str:
    """Escape one line, except for its colors, which end with it."""
    text = _COLOR_OR_CONTROL.sub(lambda match: match[1] or _visible(match), line)
    return f"{text}\x1b[0m" if "\x1b" in text else text


def escape_log_line(line: bytes) -> bytes:
    """Escape one line of a log, which need not be UTF-8, except for its colors."""
    return escape_colored_line(line.removesuffix(b"\r").decode(errors="backslashreplace")).encode()


def printable(text: str) -> str:
    """Return the text as one line, with a space for each character that is not printable."""
    return "".join(letter if letter.isprintable() else " " for letter in text)


def _visible(match: re.Match[str]) -> str:
    return f"\\x{ord(match[0]):02x}"

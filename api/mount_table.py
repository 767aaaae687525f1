"""Reads this process's mount points without touching them, because a mount's server may hang."""

from __future__ import annotations

import re
from pathlib import Path

_ESCAPED = re.compile(r"\\([0-7]{3})")


def mount_points() -> list[str]:
    """Return the real paths of all mount points, oldest first."""
    text = Path("/proc/self/mountinfo").read_text(errors="surrogateescape")
    return [unescape(line.split(" ")[4]) for line in text.splitlines()]


def unescape(field: str) -> str:
    """Decode the octal escapes in a field of a mount table, such as those of spaces."""
    return _ESCAPED.sub(lambda match: chr(int(match[1], 8)), field)

"""Reads this process's mount points without touching them, because a mount's server may hang."""

from __future__ import annotations

import re
from pathlib import Path

_ESCAPED = re.compile(r"\\([0-7]{3})")


def mount_points() -> list[str]:
    """Return the real paths of all mount points, oldest first."""
    text = Path("/proc/self/mountinfo").read_text(errors="surrogateescape")
    fields = (line.split(" ")[4] for line in text.splitlines())
    return [_ESCAPED.sub(lambda match: chr(int(match[1], 8)), field) for field in fields]

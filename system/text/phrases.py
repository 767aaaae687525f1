"""Counts, lists and excerpts for messages, which must stay short however large the cluster is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence


def join_first(names: Sequence[str], shown_max: int) -> str:
    """Join the first names, and count the others, as in "a, b and 3 more"."""
    omitted = len(names) - shown_max
    return ", ".join(names[:shown_max]) + (f" and {omitted} more" if omitted > 0 else "")


def list_first(lines: Sequence[str], shown_max: int) -> list[str]:
    """Return the first lines and, if there are others, one such as "and 3 more"."""
    omitted = len(lines) - shown_max
    return [*lines[:shown_max], f"and {omitted} more"] if omitted > 0 else list(lines)


def format_count(count: int, noun: str) -> str:
    """Return a number with its noun, as in "1 pod" or "2 pods"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def truncate(text: str, bytes_max: int) -> str:
    """Shorten a text to at most `bytes_max` of UTF-8, including the ellipsis that then ends it."""
    data = text.encode()
    return text if len(data) <= bytes_max else data[: bytes_max - 3].decode(errors="ignore") + "…"


def size_text(size: float) -> str:
    """Format a number of bytes, such as "512B" or "1.5Gi"."""
    for unit in ("B", "Ki", "Mi", "Gi"):
        if size < 1024:
            return f"{size:.{unit != 'B':d}f}{unit}"
        size /= 1024
    return f"{size:.1f}Ti"

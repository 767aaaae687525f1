"""Draws the cases that the short form of a long suite runs."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable


def sample(names: Iterable[str], count: int, seed: int) -> list[str]:
    """Return at most `count` of the names, sorted. Their order does not affect the choice."""
    ranked = sorted(names, key=lambda name: hashlib.sha256(f"{seed} {name}".encode()).digest())
    return sorted(ranked[:count])

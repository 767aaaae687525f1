"""Read the seeds that a generated suite gets on its command line."""

from __future__ import annotations


def parse(text: str) -> list[int]:
    """Return the seeds of a text such as "1..20,35", each once."""
    ranges = (part.partition("..") for part in text.split(","))
    seeds = (range(int(first), int(last or first) + 1) for first, _, last in ranges)
    return [*dict.fromkeys(seed for each in seeds for seed in each)]

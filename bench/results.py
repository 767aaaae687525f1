"""Print benchmark results as one JSON object per line, read them back, and compare them."""

from __future__ import annotations

import json
import statistics
import time
from collections.abc import Iterable, Sequence
from typing import NamedTuple

COST_UNITS = {
    "s",
    "ms",
    "us",
    "µs",
    "kB",
    "MB",
    "s/GB",
    "us/write",
    "us/event",
    "% of a core",
    "x per pod",
    "instructions",
}
"""The units in which less is better."""


class Measurement(NamedTuple):
    """One line of a benchmark's output."""

    name: str
    value: float
    unit: str


def emit(name: str, values: Sequence[float] | float, unit: str) -> None:
    """Print the median of a result's runs, and the individual runs if there are several."""
    runs = [values] if isinstance(values, int | float) else list(values)
    line: dict[str, object] = {
        "name": name,
        "value": round(statistics.median(runs), 4),
        "unit": unit,
        "runs": len(runs),
    }
    if len(runs) > 1:
        line["all"] = [round(value, 4) for value in runs]
    print(json.dumps(line), flush=True)


def parse(line: str) -> Measurement | None:
    """Return the result that `emit` printed on this line, or None for any other line."""
    try:
        fields = json.loads(line)
        return Measurement(str(fields["name"]), float(fields["value"]), str(fields["unit"]))
    except (ValueError, TypeError, KeyError):
        return None


def advantage(ours: float, theirs: float, unit: str) -> float | None:
    """Return how many times better `ours` is: above 1 if it is better, whatever the unit.

    Return None if a value is not positive, or if the unit is neither a rate nor a cost.
    """
    if ours <= 0 or theirs <= 0:
        return None
    if unit.endswith("/s"):
        return ours / theirs
    return theirs / ours if unit in COST_UNITS else None


def format_value(value: float) -> str:
    """Format a result with three significant digits, or as a whole number if it has more."""
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def format_table(rows: Iterable[Sequence[str]]) -> str:
    """Return rows as aligned text. All columns but the first and the last align right."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(
        "  ".join((first.ljust(widths[0]), *map(str.rjust, middle, widths[1:]), last)).rstrip()
        for first, *middle, last in rows
    )


def python_speed() -> float:
    """Return how many times per second the interpreter can sum 1,000 numbers under current load.

    This is the reference for results that depend on the interpreter's speed.
    """
    count, deadline = 0, time.monotonic() + 0.25
    while time.monotonic() < deadline:
        sum(range(1000))
        count += 1
    return count / 0.25

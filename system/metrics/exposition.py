"""Write metrics in Prometheus' text format, version 0.0.4.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.system.metrics.histogram import BucketCounts

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})


class MetricFamily(NamedTuple):
    """A metric's name and help text. A name that ends in "_total" is that of a counter."""

    name: str
    help: str


def format_labels(**labels: str) -> str:
    """Return labels as `MetricsText` takes them: escaped, and without the braces."""
    return ",".join(f'{name}="{text.translate(_ESCAPES)}"' for name, text in labels.items())


class MetricsText:
    """Collects samples in any order, and groups them by family.

    If `timestamp` is given, in Unix seconds, every sample carries it.
    """

    def __init__(self, timestamp: float | None = None) -> None:
        self._line_end = "\n" if timestamp is None else f" {round(timestamp * 1000)}\n"
        self._lines: dict[str, list[str]] = {}

    def add(self, family: MetricFamily, value: float, labels: str = "") -> None:
        """Add a sample of a gauge or a counter."""
        kind = "counter" if family.name.endswith("_total") else "gauge"
        self._family(family, kind).append(self._line(family.name, labels, value))

    def add_histogram(
        self, family: MetricFamily, histogram: BucketCounts, labels: str = ""
    ) -> None:
        """Add a histogram's buckets, sum and count."""
        lines, total = self._family(family, "histogram"), 0
        bounds = (*(f"{bound:g}" for bound in histogram.bounds), "+Inf")
        for bound, count in zip(bounds, histogram.counts, strict=True):
            total += count
            bucket = f'{labels},le="{bound}"'.removeprefix(",")
            lines.append(self._line(f"{family.name}_bucket", bucket, total))
        lines.append(self._line(f"{family.name}_sum", labels, histogram.sum))
        lines.append(self._line(f"{family.name}_count", labels, total))

    def encode(self) -> bytes:
        """Return the text."""
        return "".join(line for lines in self._lines.values() for line in lines).encode()

    def _family(self, family: MetricFamily, kind: str) -> list[str]:
        name = family.name
        if name not in self._lines:
            self._lines[name] = [f"# HELP {name} {family.help}\n# TYPE {name} {kind}\n"]
        return self._lines[name]

    def _line(self, name: str, labels: str, value: float) -> str:
        series = f"{name}{{{labels}}}" if labels else name
        return f"{series} {value + 0}{self._line_end}"  # Adding 0 turns a bool into a number.

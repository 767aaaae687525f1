"""The tables and JSON of `holdfast top --since` and `holdfast top --advice`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence

from holdfast.api.describe.table import Table, format_table
from holdfast.api.kinds import cells
from holdfast.api.rpc.v1 import usage_history_pb2 as wire
from holdfast.cli.features.usage.tables import UNKNOWN
from holdfast.system.text.phrases import size_text

_BARS = "▁▂▃▄▅▆▇█"
_GRAPHS = ["CPU", "MEMORY"]
_DETAIL_COLUMNS = 42
"""The width of `detail_table` without its graphs, if each number has up to seven characters."""
_NONE = "<none>"
_MIB = 1 << 20


def sparkline(points: Sequence[float]) -> str:
    """Return a bar for each point, scaled from zero to the highest, and a dot for missing data."""
    highest = max(_known(points), default=0) or 1
    return "".join(
        "·" if math.isnan(point) else _BARS[round(point / highest * (len(_BARS) - 1))]
        for point in points
    )


def list_table(
    items: Iterable[wire.UsageSeries], order: str, *, namespaces: bool, wide: bool, graphs: bool
) -> Table:
    """Return a row for each node or pod. `order` is "cpu", "memory", or "" to keep the order."""
    header = ["NAMESPACE"] * namespaces + ["NAME", "CPU(mean)", "CPU(peak)"]
    header += ["MEMORY(mean)", "MEMORY(peak)", "RESTARTS"] + ["RECEIVED/s", "SENT/s"] * wide
    header += _GRAPHS * graphs
    if order:
        field = "cpu_cores" if order == "cpu" else "memory_bytes"
        items = sorted(items, key=lambda item: -(_mean(getattr(item, field)) or 0))
    rows = []
    for item in items:
        row = [item.namespace] * namespaces + [item.name + " (deleted)" * item.deleted]
        row += _mean_and_peak(item.cpu_cores, item.cpu_peak_cores, _cores)
        row += _mean_and_peak(item.memory_bytes, item.memory_peak_bytes, _mebibytes)
        row.append(_restarts(item))
        if wide:
            row += [
                _cell(_mean(rate), size_text) for rate in (item.received_bytes_s, item.sent_bytes_s)
            ]
        if graphs:
            row += [sparkline(item.cpu_cores), sparkline(item.memory_peak_bytes)]
        rows.append(row)
    return header, rows


def detail_table(item: wire.UsageSeries, period: str, *, graphs: bool) -> Table:
    """Return a row for each measurement of one object. `period` is the graphs' heading."""
    measurements = (
        ("CPU", item.cpu_cores, item.cpu_peak_cores, _cores),
        ("Memory", item.memory_bytes, item.memory_peak_bytes, _mebibytes),
        ("Received/s", item.received_bytes_s, item.received_bytes_s, size_text),
        ("Sent/s", item.sent_bytes_s, item.sent_bytes_s, size_text),
        ("Requests/s", item.requests_s, item.requests_s, _rate),
        ("Errors/s", item.errors_s, item.errors_s, _rate),
    )
    rows = [
        [name, *_mean_and_peak(means, peaks, unit), "-", *[sparkline(means)] * graphs]
        for name, means, peaks, unit in measurements
        if means
    ]
    rows.append(["Restarts", "-", "-", _restarts(item), *[sparkline(item.restarts)] * graphs])
    return ["METRIC", "MEAN", "PEAK", "TOTAL", *[period] * graphs], rows


def detail_points(columns: int) -> int:
    """Return how many points of a graph fit into a row of `detail_table` on a terminal."""
    return max(columns - _DETAIL_COLUMNS, 10)


def without_wide_graphs(table: Table, columns: int) -> Table:
    """Return a `list_table` without the graphs that would not fit on a terminal."""
    header, rows = table
    while header[-1] in _GRAPHS and max(map(len, format_table(header, rows))) > columns:
        header, rows = header[:-1], [row[:-1] for row in rows]
    return header, rows


def advice_table(items: Iterable[wire.WorkloadAdvice], *, namespaces: bool) -> Table:
    """Return a row for each container, with its request, its usage and the suggestion."""
    header = ["NAMESPACE"] * namespaces + ["WORKLOAD", "CONTAINER", "OBSERVED"]
    header += ["CPU(p90)", "CPU REQUEST", "MEMORY(peak)", "MEMORY REQUEST"]
    rows = []
    for workload in items:
        for advice in workload.containers:
            present, suggested, used = advice.requests, advice.suggested_requests, advice.used
            rows.append(
                [
                    *[workload.namespace] * namespaces,
                    _reference(workload),
                    advice.name,
                    cells.duration(advice.observed_s),
                    _cell(used.cpu_millis or None, _millis),
                    _change(present.cpu_millis, suggested.cpu_millis, _millis),
                    _cell(used.memory_bytes or None, _mebibytes),
                    _change(present.memory_bytes, suggested.memory_bytes, _mebibytes),
                ]
            )
    return header, rows


def advice_lines(items: Sequence[wire.WorkloadAdvice], *, namespaces: bool) -> list[str]:
    """Return the notes and the commands that follow the table."""
    notes, commands, has_suggestion = [], [], False
    for workload in items:
        prefix = f"{workload.namespace}: " * namespaces + _reference(workload)
        for advice in workload.containers:
            notes += [f"  {prefix} ({advice.name}): {note}" for note in advice.notes]
            commands += [f"  {advice.command}"] if advice.command else []
            has_suggestion |= advice.HasField("suggested_requests")
    lines = ["", "Notes:", *notes] if notes else []
    if commands:
        lines += ["", "To apply the suggestions, which replaces the pods:", *commands]
    elif has_suggestion:
        lines += ["", "The present requests are close to the suggestions."]
    return lines


def _reference(workload: wire.WorkloadAdvice) -> str:
    return f"{workload.kind.lower()}/{workload.name}"


def _change(present: int, suggested: int, unit: Callable[[float], str]) -> str:
    text = unit(present) if present else _NONE
    return f"{text} → {unit(suggested)}" if suggested and suggested != present else text


def _known(points: Iterable[float]) -> list[float]:
    return [point for point in points if math.isfinite(point)]


def _mean(points: Iterable[float]) -> float | None:
    known = _known(points)
    return sum(known) / len(known) if known else None


def _mean_and_peak(
    means: Iterable[float], peaks: Iterable[float], unit: Callable[[float], str]
) -> list[str]:
    return [_cell(_mean(means), unit), _cell(max(_known(peaks), default=None), unit)]


def _restarts(item: wire.UsageSeries) -> str:
    return str(round(sum(_known(item.restarts)))) if item.restarts else UNKNOWN


def _cell(value: float | None, unit: Callable[[float], str]) -> str:
    return UNKNOWN if value is None else unit(value)


def _cores(cores: float) -> str:
    return _millis(cores * 1000)


def _millis(millis: float) -> str:
    return f"{millis:.0f}m"


def _mebibytes(count: float) -> str:
    return f"{max(count / _MIB, 1) if count else 0:.0f}Mi"


def _rate(per_second: float) -> str:
    return f"{per_second:.2f}" if per_second < 10 else f"{per_second:.0f}"

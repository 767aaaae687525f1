"""Formats a trace as a waterfall for `holdfast trace`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import textwrap
from typing import TYPE_CHECKING

import click

from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traces_pb2 import ChangeTrace, TraceSpan

LABEL_COLUMNS_MAX = 32
DETAIL_COLUMNS_MAX = 44
WIDE_COLUMNS = 100
"""From this width on, each row has room for a detail."""
COLUMNS_MIN = 60


def format_waterfall(trace: ChangeTrace, started: str, columns: int) -> list[str]:
    """Return the lines of a trace, with colors. `started` is its start as a time of day."""
    root, *spans = trace.spans
    columns = max(columns, COLUMNS_MIN)
    parents = {span.parent_id for span in spans}
    labels = [_label(span, root, is_group=span.span_id in parents) for span in spans]
    label_width = min(max(map(len, ("STEP", *labels))), LABEL_COLUMNS_MAX)
    number_width = max(len(_milliseconds(root.duration_ms)), len("START"))
    detail_width = min(max(map(len, map(_detail, spans)), default=0), DETAIL_COLUMNS_MAX)
    detail_width = min(detail_width, columns // 3) if columns >= WIDE_COLUMNS else 0
    bar_width = columns - label_width - 2 * number_width - 6 - (detail_width and detail_width + 2)

    def row(label: str, start: str, duration: str) -> str:
        label = _shorten(label, label_width)
        return f"{label:{label_width}}  {start:>{number_width}}  {duration:>{number_width}}  "

    scale = f"{_milliseconds(root.duration_ms)} ms"
    heading = row("STEP", "START", "MS") + "0".ljust(bar_width - len(scale)) + scale
    lines = [*_title(trace, started, spans, columns), "", click.style(heading, dim=True)]
    for span, label in zip(spans, labels, strict=True):
        is_group = span.span_id in parents
        text = row(label, _milliseconds(span.start_ms), _milliseconds(span.duration_ms))
        indent, bar = _bar(span, root.duration_ms, bar_width, is_group=is_group)
        line = click.style(text, bold=is_group or None) + " " * indent
        line += click.style(bar, fg=_color(span), dim=is_group or None)
        note = "" if is_group else _note(span)
        if detail_width and _detail(span) and not (note and not span.error):
            detail = click.style(_shorten(_detail(span), detail_width), dim=True)
            line += " " * (bar_width - indent - len(bar) + 2) + detail
        lines.append(line)
        margin = " " * (len(label) - len(label.lstrip()) + 2)
        wrapped = textwrap.wrap(note, columns, initial_indent=margin, subsequent_indent=margin)
        lines += (click.style(part, fg=_color(span)) for part in wrapped)
    if trace.omitted_pods:
        count = trace.omitted_pods
        lines.append(f"{count:,} more {'pod is' if count == 1 else 'pods are'} not shown.")
    return lines


def _title(trace: ChangeTrace, started: str, spans: list[TraceSpan], columns: int) -> list[str]:
    root = trace.spans[0]
    duration = f"{_milliseconds(root.duration_ms)} ms"
    if root.unfinished:
        outcome = f"{'failing' if root.error else 'in progress'} after {duration}"
    else:
        outcome = f"failed after {duration}" if root.error else f"took {duration}"
    user = next(filter(None, (span.attributes.get("user.name") for span in spans)), "")
    user = user.removeprefix(CONTROLLER_PREFIX)
    action = root.name.partition(" ")[0].lower()
    origin = printable(f"{started}{user and ' by '}{user}")
    identity = f"trace {trace.trace_id}"
    origins = [f"{origin}, {identity}"]
    return [
        click.style(f"{root.object}: {action} {outcome}", bold=True),
        *(origins if len(origins[0]) <= columns else (origin, identity)),
    ]


def _label(span: TraceSpan, root: TraceSpan, *, is_group: bool) -> str:
    if is_group:
        return span.object
    return span.name if span.parent_id == root.span_id else f"  {span.name}"


def _bar(span: TraceSpan, total_ms: float, width: int, *, is_group: bool) -> tuple[int, str]:
    """Return the column at which a span's bar begins, and the bar."""
    cells_per_ms = width / total_ms if total_ms else 0
    first = max(min(round(span.start_ms * cells_per_ms), width - 1), 0)
    last = min(round((span.start_ms + span.duration_ms) * cells_per_ms), width)
    if span.duration_ms * cells_per_ms < 0.5:
        return first, "▏"
    return first, ("─" if is_group else "░" if span.unfinished else "█") * max(last - first, 1)


def _color(span: TraceSpan) -> str:
    return "red" if span.error else "yellow" if span.unfinished else "cyan"


def _detail(span: TraceSpan) -> str:
    return printable(span.attributes.get("holdfast.detail", ""))


def _note(span: TraceSpan) -> str:
    """Return the line below a step that has failed or is unfinished."""
    if span.error:
        return f"{'failing' if span.unfinished else 'failed'}: {printable(span.error)}"
    return ": ".join(filter(None, ("in progress", _detail(span)))) if span.unfinished else ""


def _milliseconds(value: float) -> str:
    return f"{value:.1f}" if value < 9.95 else f"{value:,.0f}"


def _shorten(text: str, width: int) -> str:
    """Cut out the middle, because the names of pods and images differ at their ends."""
    if len(text) <= width:
        return text
    tail = width // 2
    return f"{text[: width - tail - 1]}…{text[-tail:]}"

"""Progress output of `holdfast up` and `down`.

Standard output can close at any time: the terminal is closed, `head` exits in `up | head`, or the
parent `up --detach` is killed. The cluster must keep starting, running or stopping regardless.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

import click

from holdfast.api.local.podstop import StopProgress
from holdfast.system.text import phrases

PODS_NAMED_MAX = 5
REMIND_EVERY_S = 5.0


def print_line(line: str) -> None:
    """Print a line, or discard it if standard output is closed."""
    try:
        click.echo(line)
    except OSError:
        discard_output()


def discard_output() -> None:
    """Redirect standard output to /dev/null."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, 1)
    os.close(null)


class StopReporter:
    """Turns the agents' reports into lines about pods that have stopped or are slow to stop."""

    def __init__(self) -> None:
        self._running: set[str] = set()
        self._remind_at = 0.0

    def lines(self, reports: Sequence[StopProgress], now: float) -> list[str]:
        """Return the lines that are new since the last call. `now` is in Unix seconds."""
        running = {pod for report in reports for pod in report.running}
        messages = [f"pod {pod} has stopped" for pod in sorted(self._running - running)]
        if running and not messages and now >= self._remind_at:
            pod_list = phrases.join_first(sorted(running), PODS_NAMED_MAX)
            left_s = max(0.0, max(report.deadline for report in reports) - now)
            messages.append(
                f"waiting up to {left_s:.0f} s for {len(running)} pod(s) to stop: {pod_list}"
            )
        if messages:
            self._remind_at = now + REMIND_EVERY_S
        self._running = running
        return messages

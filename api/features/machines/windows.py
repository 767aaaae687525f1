"""Says when MaintenanceWindows are open. Times are Unix seconds.

A window opens at its local time, and stays open for its full duration even if the clocks change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime, time, timedelta
from typing import TYPE_CHECKING

from holdfast.api.values import cron

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import MaintenanceWindow

DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")


def open_since(windows: Iterable[MaintenanceWindow], now: float) -> float | None:
    """Return when the window that is open now has opened, or None if all are closed."""
    return max((start for start, end in _periods(windows, now) if start <= now < end), default=None)


def next_period(windows: Iterable[MaintenanceWindow], after: float) -> tuple[float, float] | None:
    """Return the start and end of the first window that opens later, or None without windows."""
    return min((period for period in _periods(windows, after) if period[0] > after), default=None)


def _periods(windows: Iterable[MaintenanceWindow], around: float) -> Iterator[tuple[float, float]]:
    for spec in (window.spec for window in windows):
        try:
            zone = cron.zone(spec.timeZone)
        except ValueError:
            continue  # The control node that accepted it has a newer time zone database.
        today = datetime.fromtimestamp(around, zone).date()
        for day in (today + timedelta(offset) for offset in range(-2, 8)):
            if not spec.days or DAYS[day.weekday()] in spec.days:
                start = datetime.combine(day, time.fromisoformat(spec.start), zone).timestamp()
                yield start, start + spec.durationMinutes * 60

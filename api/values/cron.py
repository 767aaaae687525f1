"""CronJob schedules: parsed as Kubernetes parses them, and evaluated with cronsim.

The syntax is that of ParseStandard in robfig/cron: five fields, a macro such as @daily, or "@every
1h30m". If both day of month and day of week are restricted, either may match. A star with a step
(*/2) counts as a restriction. An impossible date such as 31 February is valid, because users write
it for Jobs that they only start manually.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from datetime import datetime
from typing import NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cronsim import CronSim, CronSimError

from holdfast.api.values import times
from holdfast.system.structures.sized_caches import sized_cache

MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
EVERY = "@every "
UTC = ZoneInfo("UTC")
# The name, minimum and maximum of the first four fields. `parse` adds the day of week.
_FIELDS = (("minute", 0, 59), ("hour", 0, 23), ("day of month", 1, 31), ("month", 1, 12))
_RANGE = re.compile(r"(\*|\?|[a-z]{3}|\d+)(-(?:[a-z]{3}|\d+))?(/\d+)?", re.ASCII | re.IGNORECASE)
_DURATION = re.compile(r"(\d+(\.\d+)?[hms])+", re.ASCII)
_ZONE_PART = re.compile(r"[A-Za-z.\-_0-9+]{1,14}", re.ASCII)


class CronSchedule(NamedTuple):
    """A parsed schedule."""

    expression: str
    """The cronsim expression, or "" if the schedule never fires or is an interval."""
    every_s: int = 0
    """The interval of an @every schedule, otherwise 0."""

    def after(self, moment: float, zone: ZoneInfo = UTC) -> float | None:
        """Return the first run after `moment`, or None if there is none. Times are Unix seconds."""
        if self.every_s:
            return float(int(moment) + self.every_s)
        if not self.expression:
            return None
        # In the repeated hour of autumn, cronsim begins with runs in that hour's first pass.
        runs = CronSim(self.expression, datetime.fromtimestamp(int(moment), zone))
        return next(time for run in runs if (time := run.timestamp()) > moment)

    def latest(self, since: float, now: float, zone: ZoneInfo = UTC) -> float | None:
        """Return the last run after `since` and no later than `now`, or None if there is none."""
        if self.every_s:
            runs = int(now - int(since)) // self.every_s
            return float(int(since) + runs * self.every_s) if runs > 0 else None
        if not self.expression:
            return None
        search_from = datetime.fromtimestamp(int(now) + 1, zone)
        earlier = CronSim(self.expression, search_from, reverse=True)
        fire_time = next(time for run in earlier if (time := run.timestamp()) <= now)
        # Searching backwards from the repeated hour misses the later runs of its first pass.
        while (following := self.after(fire_time, zone)) is not None and following <= now:
            fire_time = following
        return fire_time if fire_time > since else None


@sized_cache(1024)
def parse(text: str) -> CronSchedule:
    """Parse a schedule. Raises ValueError with a description of the problem."""
    if text.startswith(EVERY):
        return CronSchedule("", _seconds(text.removeprefix(EVERY)))
    if text.startswith("@") and text not in MACROS:
        raise ValueError(f"unrecognized descriptor: {text}")
    fields = MACROS.get(text, text).split()
    if len(fields) != len(_FIELDS) + 1:
        raise ValueError(f"expected exactly 5 fields, found {len(fields)}: {text}")
    bounds = (*_FIELDS, ("day of week", 0, 6))
    expression = " ".join(
        ",".join(_part(part, *bound) for part in field.split(","))
        for field, bound in zip(fields, bounds, strict=True)
    )
    try:
        CronSim(expression, datetime.fromtimestamp(0, UTC))
    except CronSimError as error:
        if _is_impossible_date(expression):
            return CronSchedule("")
        raise ValueError(f"{error}: {text}") from None
    return CronSchedule(expression)


def _is_impossible_date(expression: str) -> bool:
    """Return whether day and month are each valid, but no such month has that day."""
    minute, hour, day, month, weekday = expression.split()
    try:
        for day_fields in (f"{day} *", f"* {month}"):
            CronSim(f"{minute} {hour} {day_fields} {weekday}", datetime.fromtimestamp(0, UTC))
    except CronSimError:
        return False
    return True


def _part(part: str, name: str, minimum: int, maximum: int) -> str:
    """Validate one comma-separated part of a field, and return it in cronsim's syntax."""
    match = _RANGE.fullmatch(part)
    if match is None or (match[1] in "*?" and match[2]):
        raise ValueError(f"the {name} cannot be {part}")
    first, step = match[1].replace("?", "*"), match[3] or ""
    if step == "/1":
        step = "" if first == "*" else step
    if first == "*" and step and name.startswith("day"):
        first = f"{minimum}-{maximum}"  # a step restricts the days, unlike a bare star
    for number in re.findall(r"\d+", first + (match[2] or "")):
        if not minimum <= int(number) <= maximum:
            raise ValueError(f"the {name} cannot be {number}")
    return f"{first}{match[2] or ''}{step}"


def _seconds(text: str) -> int:
    """Parse a Go duration such as "1h30m" into seconds."""
    if not _DURATION.fullmatch(text):
        raise ValueError(f"failed to parse duration {EVERY}{text}")
    return max(1, times.duration_value_ns(text) // 10**9)


@sized_cache(1024)
def zone(name: str) -> ZoneInfo:
    """Return the named time zone, or UTC for "". Raises ValueError."""
    if not name:
        return UTC
    parts = name.split("/")
    if name.lower() == "local" or any(
        part.startswith(("-", ".")) or not _ZONE_PART.fullmatch(part) for part in parts
    ):
        raise ValueError(f"unknown time zone {name}")
    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, OSError, ValueError):
        raise ValueError(f"unknown time zone {name}") from None


def counted_from(last_run_at: float, now: float) -> float:
    """Return the time after which a schedule's runs are due, in Unix seconds.

    A last run that is more than a day ahead was recorded by a wrong clock, and must not hold the
    schedule back until then. The current day counts instead.
    """
    day_s = 86400
    return now // day_s * day_s - 1 if last_run_at > now + day_s else last_run_at

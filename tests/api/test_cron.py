"""Test the parsing of CronJob schedules and time zones, and the run times that they produce.

A schedule's `after(t)` is its first run after `t`. Its `latest(since, now)` is its last run after
`since` and no later than `now`. Both return None if there is no such run.
"""

from __future__ import annotations

from datetime import datetime

import pytest

from holdfast.api.values import cron


def epoch_seconds(text: str, zone: str = "") -> float:
    return datetime.fromisoformat(text).replace(tzinfo=cron.zone(zone)).timestamp()


@pytest.mark.parametrize(
    ("schedule", "moment", "next_run_time"),
    [
        ("*/15 * * * *", "2026-01-01T00:15", "2026-01-01T00:30"),
        ("@daily", "2026-01-01T00:15", "2026-01-02T00:00"),
        ("0 12 1 * mon", "2026-01-02T00:00", "2026-01-05T12:00"),  # either day field may match
        ("0 12 * * mon", "2026-01-02T00:00", "2026-01-05T12:00"),
        ("0 12 */2 * mon", "2026-01-02T00:00", "2026-01-03T12:00"),
        ("0 0 29 2 ?", "2026-01-01T00:00", "2028-02-29T00:00"),
        ("@every 1h30m", "2026-01-01T00:15", "2026-01-01T01:45"),
    ],
)
def test_next_run_time(schedule: str, moment: str, next_run_time: str) -> None:
    parsed = cron.parse(schedule)
    assert parsed.after(epoch_seconds(moment), cron.zone("")) == epoch_seconds(next_run_time)
    assert parsed.latest(epoch_seconds(moment), epoch_seconds(next_run_time) - 1) is None
    assert parsed.latest(epoch_seconds(moment), epoch_seconds(next_run_time)) == epoch_seconds(
        next_run_time
    )


def test_latest_of_many_missed_runs_is_returned() -> None:
    schedule = cron.parse("0 * * * *")
    assert schedule.latest(
        epoch_seconds("1999-01-01T00:00"), epoch_seconds("2026-01-01T05:59")
    ) == epoch_seconds("2026-01-01T05:00")
    schedule = cron.parse("@every 90s")
    assert schedule.latest(
        epoch_seconds("2026-01-01T00:00"), epoch_seconds("2026-01-01T00:05")
    ) == epoch_seconds("2026-01-01T00:04:30")


def test_impossible_date_never_runs() -> None:
    schedule = cron.parse("0 0 31 2 *")
    assert schedule.after(epoch_seconds("2026-01-01T00:00")) is None
    assert (
        schedule.latest(epoch_seconds("1999-01-01T00:00"), epoch_seconds("2026-01-01T00:00"))
        is None
    )


def test_midnight_depends_on_the_time_zone() -> None:
    zone = cron.zone("Asia/Tokyo")
    next_run = cron.parse("@midnight").after(epoch_seconds("2026-01-01T00:00"), zone)
    assert (
        next_run
        == epoch_seconds("2026-01-02T00:00", "Asia/Tokyo")
        == epoch_seconds("2026-01-01T15:00")
    )


@pytest.mark.parametrize(
    ("schedule", "why"),
    [
        ("0 0 * *", "expected exactly 5 fields, found 4"),
        ("60 * * * *", "the minute cannot be 60"),
        ("* * L * *", "the day of month cannot be L"),
        ("* * * * 1#2", "the day of week cannot be 1#2"),
        ("* * * * 5-3", "Bad day-of-week"),
        ("* * * foo *", "Bad month"),
        ("@weekdays", "unrecognized descriptor"),
        ("@every soon", "failed to parse duration"),
    ],
)
def test_invalid_schedules_are_rejected(schedule: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        cron.parse(schedule)


@pytest.mark.parametrize("name", ["Local", "../etc/passwd", "Europe/Atlantis", "-x", "a//b"])
def test_invalid_time_zones_are_rejected(name: str) -> None:
    with pytest.raises(ValueError, match="unknown time zone"):
        cron.zone(name)


@pytest.mark.parametrize("text", ["30 2 * * *", "*/20 2 * * *", "10 * * * *", "0 1-3 * * *"])
@pytest.mark.parametrize("night", ["2026-10-24T23:00", "2026-03-28T23:00"])
def test_runs_are_in_order_while_the_clocks_change(text: str, night: str) -> None:
    schedule, zone, start = cron.parse(text), cron.zone("Europe/Berlin"), epoch_seconds(night)
    runs = [start - 2 * 86400]
    while runs[-1] < start + 86400:
        runs.append(schedule.after(runs[-1], zone))
    for moment in range(int(start), int(start) + 4 * 3600, 300):
        assert schedule.after(moment, zone) == min(run for run in runs if run > moment)
        assert schedule.latest(0, moment, zone) == max(run for run in runs if run <= moment)

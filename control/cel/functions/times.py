"""CEL's timestamp and duration functions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from fractions import Fraction
from zoneinfo import ZoneInfo

from holdfast.control.cel.errors import EvaluationError
from holdfast.control.cel.functions.library import CelLibrary
from holdfast.control.cel.functions.operators import checked_int, checked_timestamp
from holdfast.control.cel.values import CelDuration, CelTimestamp

library = CelLibrary()
_NANOS_PER_SECOND = 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_RFC3339 = re.compile(
    r"([0-9]{4})-([0-9]{2})-([0-9]{2})T([0-9]{1,2}):([0-9]{2}):([0-9]{2})(?:[.,]([0-9]+))?"
    r"(?:Z|([+-])([0-9]{2}):([0-9]{2}))"
)
"""Matches an RFC 3339 timestamp."""
_UNITS = {
    "ns": 1, "us": 1000, "µs": 1000, "μs": 1000, "ms": 10**6,
    "s": _NANOS_PER_SECOND, "m": 60 * _NANOS_PER_SECOND, "h": 3600 * _NANOS_PER_SECOND,
}  # fmt: skip
_PIECE = r"([0-9]{1,30}\.?[0-9]{0,30}|\.[0-9]{1,30})(ns|us|µs|μs|ms|s|m|h)"
_GO_DURATION = re.compile(rf"([+-]?)(0|(?:{_PIECE})+)")
"""Matches a Go duration, which is a sequence of numbers with units."""
_PIECES = re.compile(_PIECE)
_OFFSET = re.compile(r"([+-]?)([0-9]{1,2}):([0-9]{1,2})")


def _quote_excerpt(text: str) -> str:
    """Quote and truncate a text for an error message."""
    return f'"{text}"' if len(text) <= 40 else f'"{text[:40]}…"'


@library.function("timestamp", "string -> timestamp")
def timestamp_of(text: str) -> CelTimestamp:
    """Parse an RFC 3339 timestamp with nanosecond precision."""
    match = _RFC3339.fullmatch(text)
    try:
        if match is None:
            raise ValueError
        year, month, day, hour, minute, second = (int(match[index]) for index in range(1, 7))
        wall_time = datetime(year, month, day, hour, minute, second, tzinfo=UTC)
        utc_offset = timedelta(hours=int(match[9] or 0), minutes=int(match[10] or 0))
        if int(match[9] or 0) > 24 or int(match[10] or 0) > 60:
            raise ValueError
    except ValueError:
        message = f"{_quote_excerpt(text)} is not a timestamp such as 2026-01-31T12:00:00Z"
        raise EvaluationError(message) from None
    offset = utc_offset // timedelta(seconds=1) * (-1 if match[8] == "-" else 1)
    seconds = (wall_time - _EPOCH) // timedelta(seconds=1) - offset
    return checked_timestamp(
        seconds * _NANOS_PER_SECOND + int((match[7] or "0").ljust(9, "0")[:9]), offset
    )


@library.function("timestamp", "int -> timestamp")
def timestamp_at(seconds: int) -> CelTimestamp:
    return checked_timestamp(seconds * _NANOS_PER_SECOND)


@library.function("timestamp", "timestamp -> timestamp")
def same_timestamp(one: CelTimestamp) -> CelTimestamp:
    return one


@library.function("string", "timestamp -> string")
def format_timestamp(one: CelTimestamp) -> str:
    """Format a timestamp with the UTC offset that it was written with."""
    wall_time = _EPOCH + timedelta(seconds=one.nanos // _NANOS_PER_SECOND + one.utc_offset_s)
    fraction = f".{one.nanos % _NANOS_PER_SECOND:09d}".rstrip("0").rstrip(".")
    minutes = abs(one.utc_offset_s) // 60
    zone = f"{'-' if one.utc_offset_s < 0 else '+'}{minutes // 60:02d}:{minutes % 60:02d}"
    return (
        f"{wall_time.replace(tzinfo=None).isoformat()}{fraction}{zone if one.utc_offset_s else 'Z'}"
    )


@library.function("duration", "string -> duration")
def duration_of(text: str) -> CelDuration:
    """Parse a duration in Go's syntax, such as 1h30m or -1.5s."""
    match = _GO_DURATION.fullmatch(text)
    if match is None:
        raise EvaluationError(f"{_quote_excerpt(text)} is not a duration such as 1h30m or 15s")
    nanos = sum(int(Fraction(number) * _UNITS[unit]) for number, unit in _PIECES.findall(match[2]))
    return CelDuration(checked_int(-nanos if match[1] == "-" else nanos))


@library.function("duration", "duration -> duration")
def same_duration(one: CelDuration) -> CelDuration:
    return one


@library.function("duration", "int -> duration")
def duration_in(nanos: int) -> CelDuration:
    return CelDuration(nanos)


@library.function("string", "duration -> string")
def format_duration(one: CelDuration) -> str:
    """Format a duration in seconds, with the precision of a double."""
    return f"{Decimal(repr(one.nanos / _NANOS_PER_SECOND)).normalize():f}s"


def _zone(name: str) -> tzinfo:
    match = _OFFSET.fullmatch(name)
    try:
        if match:
            minutes = int(match[2]) * 60 + int(match[3])
            return timezone(timedelta(minutes=-minutes if match[1] == "-" else minutes))
        return ZoneInfo(name or "UTC")
    except (ValueError, OSError, KeyError):
        raise EvaluationError(f"unknown time zone {_quote_excerpt(name)}") from None


def _local_time(timestamp: CelTimestamp, zone: str) -> datetime:
    """Return the date and time of a timestamp in a time zone."""
    try:
        return (_EPOCH + timedelta(seconds=timestamp.nanos // _NANOS_PER_SECOND)).astimezone(
            _zone(zone)
        )
    except (OverflowError, ValueError):
        raise EvaluationError("the time is outside the years 1 to 9999") from None


_ACCESSORS: dict[str, Callable[[datetime], int]] = {
    "getFullYear": lambda clock: clock.year,
    "getMonth": lambda clock: clock.month - 1,
    "getDayOfYear": lambda clock: clock.timetuple().tm_yday - 1,
    "getDate": lambda clock: clock.day,
    "getDayOfMonth": lambda clock: clock.day - 1,
    "getDayOfWeek": lambda clock: clock.isoweekday() % 7,
    "getHours": lambda clock: clock.hour,
    "getMinutes": lambda clock: clock.minute,
    "getSeconds": lambda clock: clock.second,
}


def _declare(name: str, part: Callable[[datetime], int]) -> None:
    """Declare a timestamp accessor such as `getHours`, which takes an optional time zone."""

    @library.member(name, "timestamp -> int", "timestamp, string -> int")
    def read(one: CelTimestamp, zone: str = "") -> int:
        return part(_local_time(one, zone))


for _name, _part in _ACCESSORS.items():
    _declare(_name, _part)


@library.member("getMilliseconds", "timestamp -> int", "timestamp, string -> int")
def milliseconds(one: CelTimestamp, zone: str = "") -> int:
    _zone(zone)  # Only validates the zone, which does not affect the milliseconds.
    return one.nanos % _NANOS_PER_SECOND // 10**6


def _whole_units(nanos: int, unit: int) -> int:
    """Return the number of whole units in a duration, truncating towards zero."""
    return nanos // unit if nanos >= 0 else -(-nanos // unit)


@library.member("getHours", "duration -> int")
def whole_hours(one: CelDuration) -> int:
    return _whole_units(one.nanos, _UNITS["h"])


@library.member("getMinutes", "duration -> int")
def whole_minutes(one: CelDuration) -> int:
    return _whole_units(one.nanos, _UNITS["m"])


@library.member("getSeconds", "duration -> int")
def whole_seconds(one: CelDuration) -> int:
    return _whole_units(one.nanos, _NANOS_PER_SECOND)


@library.member("getMilliseconds", "duration -> int")
def whole_milliseconds(one: CelDuration) -> int:
    return _whole_units(one.nanos, _UNITS["ms"])

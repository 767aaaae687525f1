"""Times and durations as Kubernetes' JSON writes them: RFC 3339 in UTC, and Go's "1h5m0s".

Times are Unix seconds (and nanoseconds), never datetime objects. Conversions are cached, because
the objects of a cluster have few distinct timestamps.

A bare number means seconds only in the command line's flags. Fields, the node agent's flags and
`--keep-for` need a unit, because `--keep-for 30` would delete backups after 30 seconds.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone

from holdfast.system.structures.sized_caches import sized_cache

CACHED = 4096  # the number of entries in each of the formatting and parsing caches
# Go's zero time, the first second of year 1: JSON writes it as null.
ZERO_S = -62135596800
_LAST_S = 253402300799  # the last second of year 9999, the last one RFC 3339 can write

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_RFC3339 = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:[.,](\d{1,9}))?(?:Z|([+-])(\d\d):(\d\d))",
    re.ASCII,
)
_UNITS_NS = {
    "ns": 1,
    "us": 1000,
    "µs": 1000,
    "μs": 1000,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
    "d": 86400 * 10**9,
    "w": 7 * 86400 * 10**9,
    "y": 365 * 86400 * 10**9,
}
_NUMBER = r"(\d+(?:\.\d*)?|\.\d+)"
_PART = re.compile(rf"{_NUMBER} ?([nuµμm]?s|[mhdwy])", re.ASCII)
_GO_DURATION = re.compile(rf"[+-]?(0|(?>{_NUMBER}([nuµμm]?s|[mh]))+)", re.ASCII)
_DURATION = re.compile(rf"[+-]?(0|(?>{_NUMBER} ?([nuµμm]?s|[mhdw]))+((?<=d)0)?)", re.ASCII)
_SECONDS = re.compile(r"-?\d+(\.\d+)?", re.ASCII)
_NUMBER_CHARACTERS_MAX = 1000
_INT64_MAX = 2**63 - 1


@sized_cache(CACHED)
def time_text(seconds: int) -> str:
    """Format Unix seconds as "2006-01-02T15:04:05Z", clamped to the years 1 to 9999."""
    timestamp = _EPOCH + timedelta(seconds=min(max(seconds, ZERO_S), _LAST_S))
    return timestamp.strftime("%Y-%m-%dT%H:%M:%SZ").rjust(20, "0")


def micro_time_text(seconds: int, nanos: int) -> str:
    """Format Unix seconds and nanoseconds as "2006-01-02T15:04:05.000000Z"."""
    return f"{time_text(seconds)[:-1]}.{nanos // 1000 % 1_000_000:06d}Z"


@sized_cache(CACHED)
def parse_time(text: str) -> tuple[int, int]:
    """Parse an RFC 3339 time with any offset into Unix seconds and nanoseconds.

    Raises ValueError with a message for the user.
    """
    match = _RFC3339.fullmatch(text)
    if match is None:
        raise ValueError(f'"{text}" is not a time like 2006-01-02T15:04:05Z')
    year, month, day, hour, minute, second = (int(part) for part in match.groups()[:6])
    fraction, sign, hours, minutes = match.groups()[6:]
    try:
        offset = timedelta(hours=int(hours or 0), minutes=int(minutes or 0))
        zone = timezone(-offset if sign == "-" else offset)
        timestamp = datetime(year, month, day, hour, minute, second, tzinfo=zone)
    except ValueError as error:
        raise ValueError(f'"{text}" is not a time: {error}') from None
    return (timestamp - _EPOCH) // timedelta(seconds=1), int((fraction or "0").ljust(9, "0"))


def duration_text(nanoseconds: int) -> str:
    """Format a duration as Go does: "1h5m0s", "1.5s", "100ms", "0s"."""
    if nanoseconds < 0:
        return "-" + duration_text(-nanoseconds)
    if nanoseconds < 10**9:
        if not nanoseconds:
            return "0s"
        unit = next(unit for unit in ("ms", "µs", "ns") if nanoseconds >= _UNITS_NS[unit])
        return _decimal(nanoseconds, _UNITS_NS[unit]) + unit
    minutes, rest = divmod(nanoseconds, _UNITS_NS["m"])
    hours, minutes = divmod(minutes, 60)
    text = _decimal(rest, 10**9) + "s"
    if hours:
        return f"{hours}h{minutes}m{text}"
    return f"{minutes}m{text}" if minutes else text


def parse_duration(text: str) -> int:
    """Parse a Go duration such as "1h30m", "-1.5s" or "0" into nanoseconds.

    Use it only where Kubernetes defines the format. Raises ValueError with a message for the user.
    """
    if not _GO_DURATION.fullmatch(text):
        raise ValueError(f'"{text}" is not a duration like 1h30m or 10s')
    if abs(total := duration_value_ns(text)) > _INT64_MAX:
        raise ValueError(f'"{text}" is too long a duration')
    return total


def parse_field_duration_s(text: str) -> float:
    """Parse a duration of Holdfast's own into seconds.

    It is as in Go, but may also have days and weeks, as in "1d12h", and a space before a unit.
    Raises ValueError with a message for the user.
    """
    if not _DURATION.fullmatch(text) or (total := duration_value_ns(text)).bit_length() > 64:
        raise ValueError(f'"{text}" is not a duration such as 30s, 1h30m or 2d')
    return total / 10**9


def parse_flag_duration_s(text: str) -> float:
    """Parse a duration as `parse_field_duration_s` does, or a bare number of seconds.

    Do not use it for the age at which data is deleted: a user who writes 30 there means days.
    """
    return float(text) if _SECONDS.fullmatch(text) else parse_field_duration_s(text)


def duration_value_ns(text: str) -> int:
    """Add up the numbers with units in `text`. Raises ValueError for a number of absurd length.

    Other characters are ignored, and can take quadratic time, so check the grammar first.
    """
    total = 0
    for number, unit in _PART.findall(text):
        if len(number) > _NUMBER_CHARACTERS_MAX:
            raise ValueError(f'"{text[:40]}..." is too long a duration')
        whole, _, fraction = number.partition(".")
        total += int((whole or "0") + fraction) * _UNITS_NS[unit] // 10 ** len(fraction)
    return -total if text[:1] == "-" else total


def _decimal(value: int, unit: int) -> str:
    """Format `value / unit` without trailing zeros. `unit` is a power of ten."""
    whole, rest = divmod(value, unit)
    digits = f"{rest:0{len(str(unit)) - 1}d}".rstrip("0") if unit > 1 else ""
    return f"{whole}.{digits}" if digits else str(whole)

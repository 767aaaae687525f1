"""Test the parsing and formatting of RFC 3339 times and Go durations."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.codec.special_types import FORMS
from holdfast.api.meta.v1 import meta_pb2 as meta
from holdfast.api.values import times


# The range is from the first second of year 1 to the last second of year 9999.
@given(st.integers(times.ZERO_S, 253402300799))
def test_seconds_round_trip(seconds: int) -> None:
    assert times.parse_time(times.time_text(seconds)) == (seconds, 0)


@given(st.integers(times.ZERO_S, 253402300799), st.integers(0, 999_999))
def test_microseconds_round_trip(seconds: int, micros: int) -> None:
    text = times.micro_time_text(seconds, micros * 1000)
    assert times.parse_time(text) == (seconds, micros * 1000)


def test_out_of_range_time_is_clamped() -> None:
    assert times.time_text(2**62) == "9999-12-31T23:59:59Z"
    assert times.time_text(-(2**62)) == "0001-01-01T00:00:00Z"


@pytest.mark.parametrize(
    ("nanoseconds", "text"),
    [
        (0, "0s"),
        (1, "1ns"),
        (1100, "1.1µs"),
        (2_200_000, "2.2ms"),
        (3_300_000_000, "3.3s"),
        (245_000_000_000, "4m5s"),
        (245_001_000_000, "4m5.001s"),
        (18_367_001_000_000, "5h6m7.001s"),
        (3_600_000_000_000, "1h0m0s"),
        (-1_500_000_000, "-1.5s"),
    ],
)
def test_durations_as_go_prints_them(nanoseconds: int, text: str) -> None:
    assert times.duration_text(nanoseconds) == text
    assert times.parse_duration(text) == nanoseconds


@given(st.integers(-(2**62), 2**62))
def test_durations_round_trip(nanoseconds: int) -> None:
    assert times.parse_duration(times.duration_text(nanoseconds)) == nanoseconds


@pytest.mark.parametrize("text", ["", "3", "-", "1x", "s", "1h 2m", "9999999h", "1..5s"])
def test_invalid_durations_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="duration"):
        times.parse_duration(text)


def test_duration_is_a_special_form() -> None:
    """`FORMS` holds the reader and writer of each type that has a special JSON representation."""
    form, message = FORMS["holdfast.api.meta.v1.Duration"], meta.Duration()
    form.read(message, "1h5m")
    assert form.write(message) == "1h5m0s"


@pytest.mark.parametrize("text", ["2026-01-01", "2026-02-30T00:00:00Z", "2026-01-01T00:00:00", ""])
def test_invalid_times_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="time"):
        times.parse_time(text)


@pytest.mark.parametrize(
    ("text", "seconds"), [("2d", 172800), ("1w1d", 691200), ("200 ms", 0.2), ("-1d12h", -129600)]
)
def test_flags_and_fields_accept_more_than_go(text: str, seconds: float) -> None:
    assert times.parse_field_duration_s(text) == times.parse_flag_duration_s(text) == seconds
    with pytest.raises(ValueError, match="is not a duration"):
        times.parse_duration(text)


def test_only_a_flag_may_omit_the_unit() -> None:
    assert times.parse_flag_duration_s("1.5") == 1.5
    with pytest.raises(ValueError, match="is not a duration"):
        times.parse_field_duration_s("1.5")

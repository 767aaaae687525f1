"""The delay between retries doubles up to its limit, however many there have been."""

from __future__ import annotations

from holdfast.system.process.backoff import backoff_s


def test_the_delay_doubles_up_to_the_limit() -> None:
    assert [backoff_s(retries, 0.5, 3) for retries in (0, 1, 2, 3, 10**6)] == [0.5, 1, 2, 3, 3]

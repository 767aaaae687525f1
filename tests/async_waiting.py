"""Moved to `tests.support.async_waiting`."""

from tests.support.async_waiting import *  # noqa: F403

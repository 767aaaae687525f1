"""Moved to `tests.support.waiting`."""

from tests.support.waiting import *  # noqa: F403

"""Moved to `tests.support.ports`."""

from tests.support.ports import *  # noqa: F403

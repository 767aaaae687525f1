"""Moved to `tests.support.interrupts`."""

from tests.support.interrupts import *  # noqa: F403

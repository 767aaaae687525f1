"""Moved to `tests.support.busybox`."""

from tests.support.busybox import *  # noqa: F403

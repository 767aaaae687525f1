"""Moved to `tests.support.certificates`."""

from tests.support.certificates import *  # noqa: F403

"""Moved to `tests.support.cluster`."""

from tests.support.cluster import *  # noqa: F403

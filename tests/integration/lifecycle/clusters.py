"""Moved to `tests.support.installed_cluster`."""

from tests.support.installed_cluster import *  # noqa: F403

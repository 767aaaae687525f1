"""Moved to `tests.support.backup_objects`."""

from tests.support.backup_objects import *  # noqa: F403

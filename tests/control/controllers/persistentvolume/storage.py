"""Moved to `tests.support.volumes`."""

from tests.support.volumes import *  # noqa: F403

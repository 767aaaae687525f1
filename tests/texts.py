"""Moved to `tests.support.texts`."""

from tests.support.texts import *  # noqa: F403

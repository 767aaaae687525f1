"""Moved to `tests.support.world`."""

from tests.support.objects import *  # noqa: F403
from tests.support.world import *  # noqa: F403

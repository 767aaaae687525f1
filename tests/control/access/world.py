"""Moved to `tests.support.fake_cache`."""

from tests.support.fake_cache import *  # noqa: F403
from tests.support.fake_cache import FakeCache as World  # noqa: F401

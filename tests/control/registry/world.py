"""Moved to `tests.support.registry`."""

from tests.support.registry import *  # noqa: F403
from tests.support.registry import RegistryLab as World  # noqa: F401
from tests.support.registry import registry_lab as world  # noqa: F401

"""Moved to `tests.support.crds`."""

from tests.support.crds import *  # noqa: F403

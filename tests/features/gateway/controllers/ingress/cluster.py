"""Moved to `tests.support.ingress_world`."""

from tests.support.ingress_world import *  # noqa: F403

"""Moved to `tests.support.issuer`."""

from tests.support.issuer import *  # noqa: F403

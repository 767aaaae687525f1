"""Moved to `tests.support.refusing_proxy`."""

from tests.support.refusing_proxy import *  # noqa: F403

"""Moved to `tests.support.rpc_server`."""

from tests.support.rpc_server import *  # noqa: F403

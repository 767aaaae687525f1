"""Moved to `tests.support.webhook_servers`."""

from tests.support.webhook_servers import *  # noqa: F403

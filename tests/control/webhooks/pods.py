"""Moved to `tests.support.webhook_pods`."""

from tests.support.webhook_pods import *  # noqa: F403

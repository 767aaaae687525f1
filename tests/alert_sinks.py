"""Moved to `tests.support.alert_sinks`."""

from tests.support.alert_sinks import *  # noqa: F403

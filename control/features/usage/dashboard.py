"""Gives the dashboard access to the usage history."""

from __future__ import annotations

from holdfast.api.rpc.v1 import usage_history_pb2
from holdfast.control.dashboard.extensions import DashboardExtensions


def register(dashboard: DashboardExtensions) -> None:
    """Let the page call the UsageHistory service."""
    dashboard.allow_calls(usage_history_pb2.DESCRIPTOR)

"""Gives the dashboard access to the change history."""

from __future__ import annotations

from holdfast.api.rpc.v1 import changes_pb2
from holdfast.control.dashboard.extensions import DashboardExtensions


def register(dashboard: DashboardExtensions) -> None:
    """Let the page call the ChangeHistory service."""
    dashboard.allow_calls(changes_pb2.DESCRIPTOR)

"""Gives the dashboard access to traces."""

from __future__ import annotations

from holdfast.api.rpc.v1 import traces_pb2
from holdfast.control.dashboard.extensions import DashboardExtensions


def register(dashboard: DashboardExtensions) -> None:
    """Let the page call the Traces service."""
    dashboard.allow_calls(traces_pb2.DESCRIPTOR)

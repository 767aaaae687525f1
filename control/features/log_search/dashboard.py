"""Gives the dashboard access to the search of logs."""

from __future__ import annotations

from holdfast.api.rpc.v1 import log_search_pb2
from holdfast.control.dashboard.extensions import DashboardExtensions


def register(dashboard: DashboardExtensions) -> None:
    """Let the page call the LogSearch service."""
    dashboard.allow_calls(log_search_pb2.DESCRIPTOR)

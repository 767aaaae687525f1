"""Lets the page of certificates list the cluster's own credentials, and start their rotation."""

from __future__ import annotations

from holdfast.api.features.rotation import rotations
from holdfast.api.rpc.v1 import rotation_pb2 as wire
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send


def register(dashboard: DashboardExtensions) -> None:
    """Add the list and the action."""
    dashboard.allow_calls(wire.DESCRIPTOR, "ListCredentials")
    dashboard.actions["rotate"] = _rotate


async def _rotate(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    request = wire.RotateRequest(key=fields.required_text("key"))
    await viewer.client.unary(rotations.ROTATE, request, wire.KeyRotation.FromString)

"""Tells the dashboard which volumes a drain would leave behind, are full or were deleted."""

from __future__ import annotations

from holdfast.api.client import Client
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.errors import ApiError
from holdfast.api.features.volumes import volume_moves
from holdfast.api.rpc.v1 import deleted_volumes_pb2, volume_usage_pb2
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.viewer import Send


def register(dashboard: DashboardExtensions) -> None:
    """Add the claims to the preview of a drain, and let the page ask about volumes."""
    dashboard.allow_calls(deleted_volumes_pb2.DESCRIPTOR, "List")
    dashboard.allow_calls(volume_usage_pb2.DESCRIPTOR, "Measure")
    dashboard.drain_previews.append(_send_stranded_claims)


async def _send_stranded_claims(client: Client, node: str, pods: list[Pod], send: Send) -> None:
    """Send the claims of these pods whose data stays on the node, as NAMESPACE/NAME."""
    try:
        claims = await volume_moves.claims_to_move(client, node, pods, include_unused=False)
    except ApiError:  # A drain needs no permission to list volumes.
        return
    if claims:
        await send({"claims": ["/".join(claim) for claim in claims]})

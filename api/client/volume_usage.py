"""The call of the gRPC service VolumeUsage."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.volume_usage_pb2 import (
    ClaimUsage,
    MeasureVolumesReply,
    MeasureVolumesRequest,
)

if TYPE_CHECKING:
    from holdfast.api.client import Client

SERVICE = "holdfast.api.rpc.v1.VolumeUsage"
CLAIMS_MAX = 100
"""The most claims in one request."""


async def measure(
    client: Client, namespace: str, claims: Sequence[str], *, inspect: bool = False
) -> list[ClaimUsage]:
    """Return how full the volume of each claim is, and on request what it has. Raises ApiError."""
    found: list[ClaimUsage] = []
    for start in range(0, len(claims), CLAIMS_MAX):
        request = MeasureVolumesRequest(
            namespace=namespace, claims=claims[start : start + CLAIMS_MAX], inspect=inspect
        )
        reply = await client.unary(f"/{SERVICE}/Measure", request, MeasureVolumesReply.FromString)
        found += reply.claims
    return found

"""Ask the control plane which of a node's images the cluster's workloads still name."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1.sessions_pb2 import ImageNames

if TYPE_CHECKING:
    from holdfast.api.client import Client

SERVICE = "holdfast.api.rpc.v1.Images"
NAMES_MAX = 1000
"""The most names in one request."""
TIMEOUT_S = 5.0
"""This is short, because a node under disk pressure waits for the answer before it evicts."""


async def select(client: Client, names: Sequence[str]) -> set[str]:
    """Return those of the full image names, digests and IDs that are needed. Raises ApiError."""
    needed: set[str] = set()
    for start in range(0, len(names), NAMES_MAX):
        request = ImageNames(names=names[start : start + NAMES_MAX])
        reply = await client.unary(
            f"/{SERVICE}/SelectNeeded", request, ImageNames.FromString, timeout_s=TIMEOUT_S
        )
        needed.update(reply.names)
    return needed

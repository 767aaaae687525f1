"""The calls of the gRPC service DeletedVolumes. All raise ApiError."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1 import deleted_volumes_pb2 as wire

if TYPE_CHECKING:
    from holdfast.api.client import Client

SERVICE = "holdfast.api.rpc.v1.DeletedVolumes"


async def list_all(client: Client, namespace: str = "", name: str = "") -> list[wire.DeletedVolume]:
    """Return the deleted volumes that the caller may see, newest first. "" selects all."""
    request = wire.ListDeletedVolumesRequest(namespace=namespace, name=name)
    reply = await client.unary(f"/{SERVICE}/List", request, wire.ListDeletedVolumesReply.FromString)
    return list(reply.volumes)


async def preview(
    client: Client, namespace: str, claims: Iterable[str] = ()
) -> list[wire.ClaimDeletionPreview]:
    """Return what deleting some claims, or else all, would do to the data of each bound one."""
    request = wire.PreviewDeletionRequest(namespace=namespace, claims=claims)
    reply = await client.unary(f"/{SERVICE}/Preview", request, wire.PreviewDeletionReply.FromString)
    return list(reply.claims)


async def adopt(
    client: Client, volume: wire.DeletedVolume, namespace: str, claim: str
) -> wire.AdoptVolumeReply:
    """Give a volume to an existing claim, and store the variables again that were kept with it."""
    request = wire.AdoptVolumeRequest(
        name=volume.name, node=volume.node, namespace=namespace, claim=claim
    )
    reply: wire.AdoptVolumeReply = await client.unary(
        f"/{SERVICE}/Adopt", request, wire.AdoptVolumeReply.FromString
    )
    return reply


async def discard(client: Client, volume: wire.DeletedVolume) -> None:
    """Start to erase a volume."""
    request = wire.DiscardVolumeRequest(name=volume.name, node=volume.node)
    await client.unary(f"/{SERVICE}/Discard", request, wire.DiscardVolumeReply.FromString)

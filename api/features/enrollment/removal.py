"""Take a node out of the cluster: check its volumes, drain it, revoke it and delete its Node.

The client must be an administrator. Every function can be repeated, and raises ApiError.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import drain, identity
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.storagepool import disruption
from holdfast.api.features.storagepool.client import find_pool
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, deleted
from holdfast.api.rpc.v1 import cluster_pb2
from holdfast.system.process import concurrency
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.enrollment_pb2 import LeaveRequest

DRAIN_S_MAX = 3600
_SHOWN_MAX = 5
_REVOKE = "/holdfast.api.rpc.v1.Access/RevokeCertificate"


async def claims_on(client: Client, node: str) -> str:
    """Return the claims whose built-in volumes are on a node, as a phrase, or ""."""
    volumes = (await client.list(claims.VOLUMES, fields=f"spec.nodeName={node}")).objects
    references = [volume.spec.claimRef for volume in volumes if claims.is_builtin(volume)]
    return join_first([f"{claim.namespace}/{claim.name}" for claim in references], _SHOWN_MAX)


async def _copies_on(client: Client, node: str) -> str:
    """Return the snapshots and deleted volumes on a node's disk, as a phrase, or ""."""
    found = {}
    with tolerating(Reason.NOT_FOUND):  # The definitions of snapshots can be deleted.
        contents = map(snapshots.read_content, (await client.list(snapshots.CONTENTS)).objects)
        found["the snapshots"] = [
            f"{content.snapshot_namespace}/{content.snapshot_name}"
            for content in contents
            if (place := snapshots.parse_local_handle(content.handle)) and place.node == node
        ]
    with tolerating(Reason.NOT_FOUND):
        records = deleted.listed_in((await client.get("nodes", node)).metadata, is_node=True)
        found["the deleted volumes of the claims"] = [f"{r.namespace}/{r.claim}" for r in records]
    return " and ".join(
        f"{what} {join_first(names, _SHOWN_MAX)}" for what, names in found.items() if names
    )


async def check_pool(client: Client, name: str, request: LeaveRequest) -> None:
    """Refuse a node that the storage pool still uses, unless `request` gives up its copies."""
    if request.delete_data:
        return
    if obstacle := disruption.leave_obstacle(await find_pool(client), name):
        raise ApiError(Reason.CONFLICT, f"{obstacle}, or give up its copies with --delete-data")


async def check_node(client: Client, name: str, request: LeaveRequest) -> drain.DrainOptions:
    """Refuse a node unless `request` allows all that would be lost. Return how to drain it."""
    if not request.delete_data and (held := await claims_on(client, name)):
        raise ApiError(
            Reason.CONFLICT,
            f"{name} holds the data of the claims {held}: move it with `holdfast drain {name}"
            " --move-volumes --ignore-daemonsets`, or destroy it with --delete-data",
        )
    if not request.delete_data and (held := await _copies_on(client, name)):
        message = f"{name} holds {held}: if nobody needs them, destroy them with --delete-data"
        raise ApiError(Reason.CONFLICT, message)
    await check_pool(client, name, request)
    options = drain.DrainOptions(
        force=request.force, delete_emptydir_data=True, ignore_daemonsets=True
    )
    await drain.pods_to_evict(client, name, options)
    return options


async def drain_node(client: Client, name: str, request: LeaveRequest) -> None:
    """Evict a node's pods. Nothing changes if `check_node` refuses it."""
    options = await check_node(client, name, request)
    with tolerating(Reason.NOT_FOUND):
        await drain.set_unschedulable(client, await client.get("nodes", name), True)
    obstacle, timeout_s = DrainObstacle(), min(request.timeout_s, DRAIN_S_MAX)
    gates = drain.gated(client, name, options, obstacle.eviction_blocked)
    try:
        async with concurrency.timeout(timeout_s), gates:
            pods = await drain.pods_to_evict(client, name, options)
            await drain.evict_pods(client, pods, options, obstacle)
    except TimeoutError:
        message = f"{name} was not drained within {timeout_s} s, and stays cordoned"
        raise ApiError(Reason.CONFLICT, f"{message}: {obstacle.message}") from None


async def forget_node(client: Client, name: str) -> None:
    """Revoke a node's certificates, so that it cannot register again, and delete its Node."""
    for holder in (identity.for_gateway(name), identity.for_node(name)):
        request = cluster_pb2.RevokeCertificateRequest(identity=holder.name)
        await client.unary(_REVOKE, request, cluster_pb2.RevokeCertificateReply.FromString)
    with tolerating(Reason.NOT_FOUND):
        await client.delete("nodes", name)


class DrainObstacle:
    """A `DrainObserver` that remembers what the drain waits for."""

    message = "its pods have not stopped yet"

    def eviction_blocked(self, message: str) -> None:
        self.message = message

    def pod_evicted(self, namespace: str, name: str) -> None:
        pass

    def pod_deleted(self, remaining: int) -> None:
        pass

"""Makes a drain wait until the pool can spare the node, if the user may read the pool."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.drain import DrainGate
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.storagepool import disruption
from holdfast.api.features.storagepool.client import find_pool

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool


def register(gates: list[DrainGate]) -> None:
    """Add the pool's gate."""
    gates.append(DrainGate(_obstacle, _warnings))


async def _obstacle(client: Client, name: str) -> str:
    pool, nodes = await _read(client, [name])
    return disruption.stop_obstacle(pool, name, nodes)


async def _warnings(client: Client, names: Sequence[str]) -> list[str]:
    """A drained node still serves its disks, so nothing keeps a user from draining two."""
    _, nodes = await _read(client, names)
    drained = [n.metadata.name for n in nodes if n.spec.unschedulable or n.metadata.name in names]
    if len(drained) < 2:
        return []
    return [f"the storage pool runs on {', '.join(drained)}: turn off only one of them at a time"]


async def _read(client: Client, names: Sequence[str]) -> tuple[StoragePool | None, list[Node]]:
    """Return the pool and, if one of these nodes is a member, the Nodes of all members."""
    pool, nodes = None, []
    with tolerating(Reason.FORBIDDEN):
        pool = await find_pool(client)
    members = disruption.members(pool)
    if not members.isdisjoint(names):
        for name in sorted(members):
            with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
                nodes.append(await client.get("nodes", name))
    return pool, nodes

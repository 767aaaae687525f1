"""The work of `holdfast volume adopt` and `discard`, on forgotten and released local volumes.

A forgotten one first gets a PersistentVolume. Only an administrator can do any of this. All
functions raise ApiError.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, deleted, directories, forgotten, matching
from holdfast.api.objects.storage.forgotten import RememberedVolume
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client

_POLL_S = 0.25
_UNKNOWN_SIZE = "1Gi"
_DEFAULT_CLASS = "standard"


class UnclaimedVolume(NamedTuple):
    """A built-in volume that no claim uses."""

    name: str
    node: str
    origin: RememberedVolume
    released: core.PersistentVolume | None = None
    """Its object, or None if it is forgotten."""

    @property
    def state(self) -> str:
        """The word for a list."""
        if self.released is None:
            return "Forgotten"
        is_reserved = self.origin.claim and not self.released.spec.claimRef.uid
        return "Reserved" if is_reserved else "Released"

    @property
    def former_claim(self) -> str:
        """The namespace and name of the claim that had it or is to get it, or ""."""
        return self.origin.claim and f"{self.origin.namespace}/{self.origin.claim}"


async def list_all(client: Client, volumes: list[core.PersistentVolume]) -> list[UnclaimedVolume]:
    """Return the unclaimed volumes. Only a caller who may list nodes gets the forgotten ones."""
    found = []
    for volume in filter(is_unclaimed, volumes):
        reference = volume.spec.claimRef
        origin = RememberedVolume(
            forgotten.directory_of(volume), reference.namespace, reference.name
        )
        found.append(UnclaimedVolume(volume.metadata.name, node_of(volume), origin, volume))
    with tolerating(Reason.FORBIDDEN):
        found += [
            UnclaimedVolume(origin.directory, node.metadata.name, origin)
            for node in (await client.list("nodes")).objects
            for origin in forgotten.on_node(node, volumes)
        ]
    return found


def is_unclaimed(volume: core.PersistentVolume) -> bool:
    """Return whether a built-in volume is retained without a claim."""
    is_retained = volume.spec.persistentVolumeReclaimPolicy == "Retain"
    is_free = volume.status.phase == "Released" or not volume.spec.claimRef.uid
    return claims.is_builtin(volume) and is_retained and is_free


async def find(client: Client, name: str, node: str) -> UnclaimedVolume:
    """Return the unclaimed volume of this name. `node` may be empty if there is only one."""
    candidates = []
    with tolerating(Reason.FORBIDDEN):
        candidates = await list_all(client, (await client.list(claims.VOLUMES)).objects)
    found = [item for item in candidates if item.name == name and node in ("", item.node)]
    if not found:
        place = node and f" on node {node}"
        message = f'there is no deleted, forgotten or released volume "{name}"{place}'
        raise ApiError(Reason.NOT_FOUND, f"{message}: `holdfast volume list` shows them")
    if len(found) > 1:
        nodes = " and ".join(item.node for item in found)
        raise ApiError(Reason.BAD_REQUEST, f'volume "{name}" is on {nodes}: choose one with --node')
    return found[0]


async def adopt(
    client: Client, found: UnclaimedVolume, namespace: str, name: str, timeout_s: float
) -> str:
    """Give the volume to a claim, and return a text that says what has happened."""
    claim, target = None, f"{namespace}/{name}"
    with tolerating(Reason.NOT_FOUND):
        claim = await client.get(claims.CLAIMS, name, namespace)
    volume = found.released or await _build(client, found)
    volume.metadata.annotations[forgotten.ADOPT_FOR] = target
    volume.metadata.annotations.pop(claims.BOUND_BY_CONTROLLER, None)
    volume.spec.claimRef.CopyFrom(core.ObjectReference(namespace=namespace, name=name))
    if claim is not None and claims.needs_driver(claim):
        message = f"claim {target} needs a storage driver, and cannot use a built-in volume"
        raise ApiError(Reason.BAD_REQUEST, message)
    await (client.update if found.released else client.create)(claims.VOLUMES, volume)
    volume_name = volume.metadata.name
    if claim is None or not claims.is_bound(claim):
        return (
            f"volume {volume_name} is reserved for the claim {target}, which gets it on first use"
        )

    async def is_adopted() -> bool:
        return (await client.get(claims.CLAIMS, name, namespace)).spec.volumeName == volume_name

    await _wait(is_adopted, timeout_s, f"volume {volume_name} is not adopted yet", volume_name)
    former = claim.spec.volumeName
    return (
        f"claim {target} now has volume {volume_name}, and its pods are being replaced\n"
        f"its former volume {former} is kept until you delete it: holdfast volume discard {former}"
    )


async def discard(client: Client, found: UnclaimedVolume, timeout_s: float) -> None:
    """Have the node delete the volume's data, and wait for that."""
    volume = found.released or await _build(client, found)
    name = volume.metadata.name
    deleted.discard(volume)
    await (client.update if found.released else client.create)(claims.VOLUMES, volume)

    async def is_deleted() -> bool:
        return not await _exists(client, name)

    await _wait(is_deleted, timeout_s, f"node {found.node} has not deleted the data yet", name)


async def _build(client: Client, found: UnclaimedVolume) -> core.PersistentVolume:
    origin, name = found.origin, found.name
    if await _exists(client, name):  # The cluster has forgotten that the volume was moved.
        name = f"{name}.{found.node}"
    volume = directories.build_volume(name, origin.directory, found.node)
    volume.metadata.annotations[directories.ANNOTATION] = directories.DirectoryState.CREATED
    volume.spec.capacity.get_or_create(matching.STORAGE).string = origin.size or _UNKNOWN_SIZE
    volume.spec.accessModes.append("ReadWriteOnce")
    volume.spec.persistentVolumeReclaimPolicy = "Retain"
    volume.spec.storageClassName = origin.storage_class or _DEFAULT_CLASS
    return volume


async def _exists(client: Client, name: str) -> bool:
    with tolerating(Reason.NOT_FOUND):
        await client.get(claims.VOLUMES, name)
        return True
    return False


async def _wait(
    is_done: Callable[[], Awaitable[bool]], timeout_s: float, failure: str, volume: str
) -> None:
    try:
        async with concurrency.timeout(timeout_s or None):
            while not await is_done():  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)
    except TimeoutError:
        message = f"{failure}; that goes on, and `holdfast why pv/{volume}` shows what it waits for"
        raise ApiError(Reason.TIMEOUT, message) from None

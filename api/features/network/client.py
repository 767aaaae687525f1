"""Change the ClusterNetwork, and wait for the result. All functions raise ApiError."""

from __future__ import annotations

import asyncio
import json
import uuid
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.network.cluster_network import (
    CHANGING,
    NAME,
    RESOURCE,
    EncryptionMode,
)
from holdfast.api.objects.network_access import NETWORKS, NetworkAccess

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork

POLL_S = 0.25
_TRANSIENT = (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.TIMEOUT, Reason.TOO_MANY_REQUESTS)


async def get_network(client: Client) -> ClusterNetwork:
    """Return the ClusterNetwork. A cluster that is not fully upgraded has none."""
    try:
        return await client.get(NETWORKS, NAME)
    except ApiError as error:
        if error.reason is not Reason.NOT_FOUND:
            raise
    message = (
        "this cluster cannot encrypt or close its network yet: upgrade all control nodes "
        "to this release, and run `holdfast upgrade finish`"
    )
    raise ApiError(Reason.NOT_FOUND, message)


async def set_encryption(client: Client, mode: EncryptionMode, *, force: bool = False) -> bool:
    """Set the mode without waiting for the nodes, and return whether the spec has changed."""
    spec = (await get_network(client)).spec
    if spec.encryption == mode and spec.force == force:
        return False
    await _patch_spec(client, encryption=mode, force=force or None)
    return True


async def set_access(
    client: Client, access: NetworkAccess, sources: Sequence[str] | None = None
) -> bool:
    """Set who may connect, and return whether that has changed. None keeps the allowed sources."""
    spec = (await get_network(client)).spec
    sources = list(spec.allowedSources if sources is None else sources)
    if (spec.access, list(spec.allowedSources)) == (access, sources):
        return False
    await _patch_spec(client, access=access, allowedSources=sources or None)
    if (await get_network(client)).spec.access != access:
        message = "the cluster has not kept the setting: upgrade all control nodes to this release"
        raise ApiError(Reason.CONFLICT, message)
    return True


async def rotate_keys(client: Client) -> None:
    """Ask all nodes to replace their keys, without waiting for them."""
    if not (await get_network(client)).status.HasField("keyRotation"):
        raise ApiError(Reason.CONFLICT, "encryption is off, so there are no keys to rotate")
    await _patch_spec(client, keyRotationRequest=str(uuid.uuid4()))


async def wait_until_settled(
    client: Client,
    timeout_s: float,
    on_progress: Callable[[ClusterNetwork], None] = lambda _: None,
    *,
    includes_keys: bool = False,
) -> None:
    """Wait until the mode is in force and, with `includes_keys`, until no key is being replaced."""
    clock = asyncio.get_running_loop().time
    deadline, obstacle = clock() + timeout_s, "the leader has not seen it yet"
    while True:
        try:
            network = await get_network(client)
        except ApiError as error:
            if error.reason not in _TRANSIENT:
                raise
            obstacle = error.message
        else:
            status = network.status
            if status.observedGeneration == network.metadata.generation:
                on_progress(network)
                is_rotating = includes_keys and status.keyRotation.inProgress
                if status.phase not in CHANGING and not is_rotating:
                    return
                obstacle = "; ".join(status.waitingFor) or status.message
        if clock() >= deadline:
            message = (
                f"the change is not complete after {timeout_s:g} s: {obstacle}. It goes on, and "
                f"`holdfast why clusternetwork {NAME}` says what you can do"
            )
            raise ApiError(Reason.TIMEOUT, message)
        await asyncio.sleep(POLL_S)


async def _patch_spec(client: Client, **fields: object) -> None:
    await client.patch(RESOURCE, NAME, "", "merge", json.dumps({"spec": fields}).encode())

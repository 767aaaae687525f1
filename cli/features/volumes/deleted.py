"""The work of `holdfast volume adopt` and `discard` on deleted volumes.

It needs no permission outside the volume's namespace. All functions raise ApiError.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.client import deleted_volumes
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kinds.cells import duration
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects.storage import claims, deleted, matching
from holdfast.api.objects.storage.deleted import DeletionState
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.deleted_volumes_pb2 import AdoptVolumeReply, DeletedVolume

TITLES = ("DELETED VOLUME", "NODE", "CLAIM", "SIZE", "DELETED", "KEPT FOR")
_POLL_S = 0.25
_NAMED_MAX = 10


def row(volume: DeletedVolume, now: float) -> tuple[str, ...]:
    """Return the cells under `TITLES`."""
    if volume.state == DeletionState.DELETED:
        kept_for = duration(max(0, volume.expires_at - now))
    else:
        kept_for = f"<{volume.state.lower()}>"
    return (
        volume.name,
        volume.node or "<replicated>",
        f"{volume.namespace}/{volume.claim}" + (" (former namespace)" * volume.namespace_gone),
        volume.size,
        f"{duration(max(0, now - volume.deleted_at))} ago",
        kept_for,
    )


def to_json(volume: DeletedVolume) -> dict[str, object]:
    """Return a volume as an item of a report."""
    return {
        "name": volume.name,
        "node": volume.node or None,
        "namespace": volume.namespace,
        "claim": volume.claim,
        "size": volume.size,
        "state": volume.state,
        "deletedAt": reports.time_of(volume.deleted_at),
        "expiresAt": reports.time_of(volume.expires_at),
    }


async def find(client: Client, name: str, node: str) -> DeletedVolume | None:
    """Return the deleted volume of this name. `node` may be empty if there is only one."""
    candidates = await deleted_volumes.list_all(client, name=name) if name else []
    found = [volume for volume in candidates if node in ("", volume.node)]
    if len(found) > 1:
        places = " and ".join(map(_place, found))
        raise ApiError(Reason.BAD_REQUEST, f'{places} have a volume "{name}": choose with --node')
    return found[0] if found else None


async def adopt(
    client: Client, volume: DeletedVolume, namespace: str, name: str, timeout_s: float
) -> str:
    """Give the volume to a claim, which is created if needed. Return what has happened."""

    async def until_recorded() -> str:
        current = await find(client, volume.name, volume.node)
        if current is None or current.state != DeletionState.DELETING:
            return ""
        return f"nothing was changed, because {_place(volume)} has not recorded the deletion yet"

    await _wait(until_recorded, timeout_s, "try again once it is ready")
    existing = None
    with tolerating(Reason.NOT_FOUND):
        existing = await client.get(claims.CLAIMS, name, namespace)
    if existing is None:
        await _create_claim(client, volume, namespace, name)
    try:
        reply = await deleted_volumes.adopt(client, volume, namespace, name)
    except ApiError as error:
        if existing is None and error.reason is not Reason.UNKNOWN_OUTCOME:
            await client.delete(claims.CLAIMS, name, namespace)
        raise
    volume_name = reply.volume_name
    _report_variables(reply, namespace)

    async def until_bound() -> str:
        claim = await client.get(claims.CLAIMS, name, namespace)
        is_bound = claim.spec.volumeName == volume_name and claim.status.phase == "Bound"
        return "" if is_bound else f"volume {volume_name} is not adopted yet"

    why = f"that goes on, and `holdfast why pvc/{name} -n {namespace}` shows what it waits for"
    await _wait(until_bound, timeout_s, why)
    text = f"claim {namespace}/{name} now has volume {volume_name}"
    if existing is None or existing.spec.volumeName in ("", volume_name):
        return text
    former = existing.spec.volumeName
    return (
        f"{text}, and its pods are being replaced\n"
        f"its former volume {former} is not erased: `holdfast volume list` shows it"
    )


def _report_variables(reply: AdoptVolumeReply, namespace: str) -> None:
    if restored := join_first(reply.restored_variables, _NAMED_MAX):
        click.echo(f"these variables are stored again, for the next release: {restored}", err=True)
    if withheld := join_first(reply.withheld_variables, _NAMED_MAX):
        session.warn(
            f"these variables had other values when the volume was deleted: {withheld}. If its data"
            " needs those, store them with `holdfast app set`. To see them, in base64:"
            f" holdfast get secret {reply.withheld_secret} -n {namespace} -o yaml"
        )


async def discard(client: Client, volumes: Sequence[DeletedVolume], timeout_s: float) -> None:
    """Have the volumes erased, and wait for that."""
    for volume in volumes:
        await deleted_volumes.discard(client, volume)
    keys = {(volume.name, volume.node) for volume in volumes}

    async def until_erased() -> str:
        listed = await deleted_volumes.list_all(client)
        left = [each for each in listed if (each.name, each.node) in keys]
        return f"{_place(left[0])} has not erased volume {left[0].name} yet" if left else ""

    await _wait(until_erased, timeout_s, "that goes on, or begins once it is ready")


async def _create_claim(client: Client, volume: DeletedVolume, namespace: str, name: str) -> None:
    """Create the claim as the user, so that the namespace's quota and policies apply."""
    claim = core.PersistentVolumeClaim(metadata=ObjectMeta(namespace=namespace, name=name))
    if (namespace, name) == (volume.namespace, volume.claim):
        deleted.restore_labels(claim.metadata, volume.claim_labels)
    spec = claim.spec
    spec.volumeName, spec.storageClassName = volume.name, volume.storage_class
    spec.volumeMode = volume.volume_mode or "Filesystem"
    spec.accessModes.extend(volume.access_modes or ["ReadWriteOnce"])
    spec.resources.requests.get_or_create(matching.STORAGE).string = volume.size or "1Gi"
    if volume.namespace_gone:
        with tolerating(Reason.ALREADY_EXISTS, Reason.FORBIDDEN):
            await client.create("namespaces", core.Namespace(metadata=ObjectMeta(name=namespace)))
    await client.create(claims.CLAIMS, claim, namespace)


def _place(volume: DeletedVolume) -> str:
    return f"node {volume.node}" if volume.node else "the storage pool"


async def _wait(pending: Callable[[], Awaitable[str]], timeout_s: float, advice: str) -> None:
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    while text := await pending():
        if timeout_s and clock() >= deadline:
            raise ApiError(Reason.TIMEOUT, f"{text}: {advice}")
        await asyncio.sleep(_POLL_S)

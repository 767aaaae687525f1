"""Adopt, discard, repair and restore the pool's volumes. All functions raise ApiError.

They only write requests, which the cluster carries out whether or not the caller waits.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api.core.v1.core_pb2 import Namespace, PersistentVolumeClaim, Pod
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.client import list_backups
from holdfast.api.features.storagepool import adoption, faults
from holdfast.api.features.storagepool.client import get_pool
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects import conditions, owners, readiness
from holdfast.api.objects.storage import claims, replicated

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.client import Client
    from holdfast.api.storagepools.v1.storagepools_pb2 import PoolUnknownVolume

Pending = Callable[[], Awaitable[list[str]]]
"""Returns what a request still waits for, as `client.wait_for` needs it."""


async def unknown_volumes(client: Client, handles: Sequence[str]) -> list[PoolUnknownVolume]:
    """Return the unknown volumes and snapshots with these handles."""
    listed = {item.handle: item for item in (await get_pool(client)).status.unknownVolumes}
    for handle in handles:
        if handle not in listed:
            message = f'"{handle}" is not among the unknown volumes in `holdfast storage status`'
            raise ApiError(Reason.NOT_FOUND, message)
    return [listed[handle] for handle in dict.fromkeys(handles)]


async def pending_status(client: Client, handles: Sequence[str]) -> list[str]:
    """Return a `Pending` result for the handles that the pool's status still calls unknown.

    The status follows an adoption or a discard after a few seconds. Until then, the commands that
    `why` proposes contain the handle, and would be refused.
    """
    listed = {item.handle for item in (await get_pool(client)).status.unknownVolumes}
    return [f"{handle} is still listed as unknown" for handle in handles if handle in listed]


async def adopt(
    client: Client, item: PoolUnknownVolume, namespace: str, name: str = ""
) -> tuple[str, Pending]:
    """Create a claim or a VolumeSnapshot, and its namespace if needed. Return a phrase for it."""
    own_name = adoption.object_name(item.handle)
    if await _find(client, "namespaces", namespace) is None:
        await client.create("namespaces", Namespace(metadata=ObjectMeta(name=namespace)))
    if adoption.is_snapshot(item.handle):
        return await _adopt_snapshot(client, item, namespace, name or own_name)
    existing = (await client.list(claims.CLAIMS, namespace)).objects
    claim = next((each for each in existing if each.spec.volumeName == own_name), None)
    if claim is None:
        former = item.claim.partition("/")[2]
        is_free = former and all(each.metadata.name != former for each in existing)
        wanted = adoption.build_claim(item, namespace, name or (former if is_free else own_name))
        claim = await client.create(claims.CLAIMS, wanted, namespace)
    await client.create(claims.VOLUMES, adoption.build_volume(item, claim))
    name = claim.metadata.name

    async def pending() -> list[str]:
        phase = (await client.get(claims.CLAIMS, name, namespace)).status.phase
        return [] if phase == "Bound" else [f"the claim {namespace}/{name} is {phase}"]

    return f"the claim {namespace}/{name}", pending


async def _adopt_snapshot(
    client: Client, item: PoolUnknownVolume, namespace: str, name: str
) -> tuple[str, Pending]:
    content = adoption.build_content(item, namespace, name)
    existing = await _find(client, snapshots.SNAPSHOTS, name, namespace)
    if existing is None or snapshots.read_snapshot(existing).content != content.metadata.name:
        snapshot = adoption.build_snapshot(name, volumeSnapshotContentName=content.metadata.name)
        await client.create(snapshots.SNAPSHOTS, snapshot, namespace)
    await client.create(snapshots.CONTENTS, content)
    return f"the snapshot {namespace}/{name}", lambda: _pending_snapshot(client, namespace, name)


async def _pending_snapshot(client: Client, namespace: str, name: str) -> list[str]:
    snapshot = snapshots.read_snapshot(await client.get(snapshots.SNAPSHOTS, name, namespace))
    return [] if snapshot.is_ready else [snapshot.error or f"the snapshot {name} is not ready"]


async def discard(client: Client, item: PoolUnknownVolume) -> Pending:
    """Have the data erased, by giving it an object whose claim or snapshot is gone."""
    name = adoption.object_name(item.handle)
    resource = snapshots.CONTENTS if adoption.is_snapshot(item.handle) else claims.VOLUMES
    if resource == snapshots.CONTENTS:
        await client.create(resource, adoption.build_content(item, "kube-system", name))
        await client.delete(resource, name)
    else:
        claim = adoption.build_claim(item, "kube-system", name)
        claim.metadata.uid = "discarded"
        await client.create(resource, adoption.build_volume(item, claim))

    async def pending() -> list[str]:
        return [f"{item.handle} is being erased"] if await _find(client, resource, name) else []

    return pending


class FileSystemRepair:
    """The repair of one claim. Call the methods in their order here."""

    def __init__(self, client: Client, namespace: str, name: str) -> None:
        self._client, self._namespace, self._name = client, namespace, name
        self._running: list[Pod] = []
        self._snapshot = ""
        self.outcome = ""
        """What the repair has done, once it is over."""

    async def prepare(self) -> list[str]:
        """Check that the claim can be repaired, and return the pods that must stop for that."""
        claim, title = await self._claim(), f'the claim "{self._name}"'
        is_damaged = faults.fault_of(claim) in faults.NEED_REPAIR
        if not (is_damaged or await self._has_own_file_system(claim)):
            message = f"{title} has no replicated volume with an XFS or ext4 file system"
            raise ApiError(Reason.BAD_REQUEST, message)
        pods = (await self._client.list("pods", self._namespace)).objects
        users = [p for p in pods if readiness.pod_active(p) and self._name in claims.used_by(p)]
        if not users:
            message = f"no pod uses {title}: start one, because the repair runs at its mount"
            raise ApiError(Reason.CONFLICT, message)
        self._running = [] if is_damaged else [pod for pod in users if pod.spec.nodeName]
        for pod in self._running:
            if owners.controller_of(pod.metadata) is None:
                message = f'the pod "{pod.metadata.name}" must stop, and nothing would replace it'
                raise ApiError(Reason.CONFLICT, f"{message}: run it as a Job or a Deployment")
        self._snapshot = claim.metadata.annotations.get(faults.REPAIR_AFTER, "")
        return [pod.metadata.name for pod in self._running]

    async def _has_own_file_system(self, claim: PersistentVolumeClaim) -> bool:
        if not claims.is_bound(claim) or faults.fault_of(claim) or claim.spec.volumeMode == "Block":
            return False
        volume = await self._client.get(claims.VOLUMES, claim.spec.volumeName)
        handle = volume.spec.persistentVolumeSource.csi.volumeHandle
        return replicated.is_replicated(volume) and not adoption.is_shared(handle)

    async def request(self) -> str:
        """Ask for the snapshot and the repair, unless that was done. Return the snapshot's name."""
        client, namespace = self._client, self._namespace
        if self._snapshot and await _find(client, snapshots.SNAPSHOTS, self._snapshot, namespace):
            return self._snapshot
        snapshot = adoption.build_snapshot("", persistentVolumeClaimName=self._name)
        snapshot.metadata.generateName = f"{self._name[:40].rstrip('.')}-before-repair-"
        created = await client.create(snapshots.SNAPSHOTS, snapshot, namespace)
        self._snapshot = str(created.metadata.name)
        patch = {"metadata": {"annotations": {faults.REPAIR_AFTER: self._snapshot}}}
        await client.patch(claims.CLAIMS, self._name, namespace, "merge", orjson.dumps(patch))
        return self._snapshot

    async def pending_snapshot(self) -> list[str]:
        """See `Pending`."""
        return await _pending_snapshot(self._client, self._namespace, self._snapshot)

    async def stop_pods(self) -> None:
        """Delete the pods that have the volume mounted."""
        for meta in (pod.metadata for pod in self._running):
            with tolerating(Reason.NOT_FOUND, Reason.CONFLICT):
                await self._client.delete("pods", meta.name, meta.namespace, uid=meta.uid)

    async def pending_repair(self) -> list[str]:
        """See `Pending`."""
        claim = await self._claim()
        if faults.REPAIR_AFTER in claim.metadata.annotations:
            return ["the node of the claim's pod repairs the file system"]
        self.outcome = faults.message_of(claim)
        if faults.fault_of(claim) or not self.outcome:
            cause = self.outcome or "the request for its repair was withdrawn"
            raise ApiError(Reason.CONFLICT, f'the claim "{self._name}": {cause}')
        return []

    async def _claim(self) -> PersistentVolumeClaim:
        return await self._client.get(claims.CLAIMS, self._name, self._namespace)


async def usable_backups(client: Client, name: str = "") -> list[Backup]:
    """Return the backup with this name or, without a name, all that this cluster has made."""
    found = await list_backups(client, name)
    if name and not found:
        raise ApiError(Reason.NOT_FOUND, f'backup "{name}" not found')
    cluster = (await client.get("namespaces", "kube-system")).metadata.uid
    return [backup for backup in found if name or backup.status.cluster == cluster]


async def restore(
    client: Client, claim: PersistentVolumeClaim, available: Sequence[Backup]
) -> tuple[str, Pending]:
    """Create the successor of a claim whose volume is lost. Return a sentence for the outcome."""
    meta, name = claim.metadata, faults.successor_name(claim)
    title, place = f"the claim {meta.namespace}/{meta.name}", (name, restores.HELPER_NAMESPACE)
    if faults.fault_of(claim) not in faults.NEED_BACKUP:
        raise ApiError(Reason.CONFLICT, f"{title} has not lost a replicated volume")
    if (backup := faults.newest_backup(claim, available)) is None:
        raise ApiError(Reason.NOT_FOUND, f"no usable backup holds the files of {title}")
    withdraw = f"to use another backup, first run `holdfast delete pvc {name} -n {place[1]}`"
    if (existing := await _find(client, claims.CLAIMS, *place)) is None:
        await client.create(claims.CLAIMS, _successor(claim, backup), place[1])
    elif claims.backup_of(existing) != backup.metadata.name:
        message = f"{title} is being restored from {claims.backup_of(existing)}: {withdraw}"
        raise ApiError(Reason.CONFLICT, message)

    async def pending() -> list[str]:
        successor = await _find(client, claims.CLAIMS, *place)
        if not faults.fault_of(await client.get(claims.CLAIMS, meta.name, meta.namespace)):
            return []
        if successor is None:
            raise ApiError(Reason.CONFLICT, f"the restore of {title} was withdrawn")
        state = conditions.condition(successor.status.conditions, restores.CONDITION)
        if state is not None and state.reason == restores.RestoreReason.FAILED:
            message = f"{title}: {state.message}. The cluster keeps trying; {withdraw}"
            raise ApiError(Reason.CONFLICT, message)
        return [f"{title}: {state.message if state else 'the leader has not seen it yet'}"]

    return f"{title} has the files of the backup {backup.metadata.name}", pending


def _successor(claim: PersistentVolumeClaim, backup: Backup) -> PersistentVolumeClaim:
    successor = PersistentVolumeClaim()
    meta, spec = successor.metadata, successor.spec
    meta.name = faults.successor_name(claim)
    meta.annotations[restores.SOURCE_CLAIM] = f"{claim.metadata.namespace}/{claim.metadata.name}"
    spec.storageClassName = class_of(claim)
    spec.accessModes.extend(claim.spec.accessModes)
    spec.resources.CopyFrom(claim.spec.resources)
    spec.dataSourceRef.apiGroup, spec.dataSourceRef.kind = claims.FROM_BACKUP
    spec.dataSourceRef.name = backup.metadata.name
    return successor


async def _find(client: Client, resource: str, name: str, namespace: str = "") -> Any:
    with tolerating(Reason.NOT_FOUND):
        return await client.get(resource, name, namespace)
    return None

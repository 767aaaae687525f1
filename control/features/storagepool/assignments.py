"""Decides what each node learns about the pool, and which keys it gets (I9).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.storagepool import disruption, keys
from holdfast.api.features.storagepool.pools import PoolDiskState, PoolPhase
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, csi, replicated
from holdfast.api.objects.storage.replicated import PoolSpace
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolKeyState, StorageAssignment
from holdfast.api.values import node_addresses
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.controllers.registration import registered

if TYPE_CHECKING:
    from holdfast.api.storage.v1.storage_pb2 import VolumeAttachment
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
    from holdfast.control.controllers.reconcile import ClusterView

GROWTH_PAUSE_S = 15.0
"""How long after a disk has come or gone the next may restart. Ceph's statistics lag behind."""
SECRET_KEY = ("secrets", "kube-system", replicated.POOL_SECRET)
SECRET_FIELD = "root"  # noqa: S105
STATE_KEY = ("secrets", "kube-system", replicated.ROTATION_SECRET)
STATE_FIELD = "state"


def root_secret(view: ClusterView) -> bytes:
    """Return the pool's secret, or b"" if it is missing."""
    return key_state(view).root


def key_state(view: ClusterView) -> PoolKeyState:
    """Return the pool's secret, and how far its rotation is."""
    rotated, first, pool = (
        view.get(*STATE_KEY),
        view.get(*SECRET_KEY),
        view.get(*replicated.POOL_KEY),
    )
    owners = rotated.message.metadata.ownerReferences if rotated else ()
    if rotated and pool and any(owner.uid == pool.message.metadata.uid for owner in owners):
        return PoolKeyState.FromString(rotated.message.data.get(STATE_FIELD, b""))
    root = first.message.data.get(SECRET_FIELD, b"") if first else b""
    # The first Secret is written before any node has Ceph, and so before the cipher is known.
    if root and pool and pool.message.status.keys.cipher == keys.AES256K:
        root = keys.with_aes256k(root)
    return PoolKeyState(root=root)


def add_key_state(assignment: StorageAssignment, node: str, state: PoolKeyState) -> None:
    """Add a node's part in a rotation to its assignment."""
    assignment.keys.CopyFrom(state if assignment.root_secret else keys.without_secrets(state))
    if node in state.switched_nodes:
        assignment.disk_keys.update(
            {uid: keys.derive(state.next_root, uid) for uid in assignment.disk_keys}
        )


def address_of(node: core.Node) -> str:
    """Return the address at which a node serves the pool, or ""."""
    return node_addresses.internal_ip(node)


def assignment_for(
    node: core.Node, pool: StoragePool, secret: bytes, osd_ids: Mapping[str, int]
) -> StorageAssignment:
    """Return a node's assignment. It omits what changes often, because the node saves it."""
    name, status = node.metadata.name, pool.status
    has_monitor = any(monitor.node == name for monitor in status.monitors)
    assignment = StorageAssignment(
        cluster_id=status.clusterID,
        initialized=status.initialized,
        erase=status.phase == PoolPhase.DELETING,
        lost=pool.metadata.HasField("deletionTimestamp") and disruption.is_declared_lost(pool),
        address=address_of(node),
        root_secret=secret if has_monitor else b"",
        reserve_percent=pool.spec.reservePercent,
    )
    for each in status.monitors:
        assignment.monitors.add(
            name=each.name, node=each.node, address=each.address, removing=each.removing
        )
    for disk in (*status.disks, *status.unerasedDisks):
        if has_monitor or disk.disk.node == name:
            is_order = disk.state in (PoolDiskState.PREPARING, PoolDiskState.RELEASED)
            added = assignment.disks.add(disk=disk.disk, uid=disk.uid)
            added.state = disk.state if is_order else ""
            added.formatted, added.removing = disk.formatted, disk.removing
            added.capacityBytes = disk.capacityBytes
        if disk.disk.node == name:
            assignment.disk_keys[disk.uid] = keys.derive(secret, disk.uid)
            if disk.uid in osd_ids:
                assignment.osd_ids[disk.uid] = osd_ids[disk.uid]
    return assignment


def needs_reserve(view: ClusterView, pool: StoragePool, *, has_it: bool) -> bool:
    """Return whether a full pool must give up half of its reserve so that a deletion can finish.

    A pod cannot stop while its writes wait, and its claim is deleted only after it has stopped.
    Deleting a snapshot is itself a write.
    """
    if not has_it and pool.status.data.space != PoolSpace.FULL:
        return False
    volumes = (e.message for e in view.list(claims.VOLUMES) if replicated.is_replicated(e.message))
    deleted = (e.message for e in view.list(snapshots.CONTENTS) if e.is_deleting)
    return any(_is_leaving(view, volume) for volume in volumes) or any(
        _is_released(view, snapshots.read_content(content)) for content in deleted
    )


def _is_leaving(view: ClusterView, volume: core.PersistentVolume) -> bool:
    namespace, name = volume.spec.claimRef.namespace, volume.spec.claimRef.name
    claim, owner = view.get(claims.CLAIMS, namespace, name), view.get("namespaces", "", namespace)
    if claim and owner and owner.is_deleting:
        return True  # A namespace deletes no claim or snapshot until all its pods are gone.
    pods = view.by_index("pods", CLAIM, f"{namespace}/{name}")
    is_deleted = claim is not None and claim.is_deleting and all(pod.is_deleting for pod in pods)
    deletes_data = volume.spec.persistentVolumeReclaimPolicy == "Delete"
    return deletes_data and (volume.status.phase == "Released" or is_deleted)


def _is_released(view: ClusterView, content: snapshots.SnapshotContentInfo) -> bool:
    """Return whether the data of a deleted content is to be deleted now."""
    snapshot = view.get(snapshots.SNAPSHOTS, content.snapshot_namespace, content.snapshot_name)
    is_kept = (
        snapshot and not snapshot.is_deleting and content.is_bound_to(snapshot.message.metadata)
    )
    return content.driver == replicated.DRIVER and content.deletes_data and not is_kept


def growing_disk(view: ClusterView, pool: StoragePool, now: float) -> str:
    """Return the UID of the first enlarged disk if the pool's status lets it restart, or ""."""
    waiting = (i for i in pool.status.disks if i.growthBytes and not (i.growthError or i.removing))
    if (first := next(waiting, None)) is None:
        return ""
    if any(abs(now - item.stateTime.seconds) < GROWTH_PAUSE_S for item in pool.status.disks):
        return ""
    names = disruption.members(pool)
    if any(is_rebooting(view, name) for is_rebooting in registered().reboots for name in names):
        return ""
    nodes = (node.message for name in names if (node := view.get("nodes", "", name)))
    return "" if disruption.stop_obstacle(pool, first.disk.node, nodes) else first.uid


class DiskGrowthGate:
    """Lets one enlarged disk restart at a time, although the status shows a restart only later.

    It starts closed, because the previous leader may just have allowed a restart.
    """

    def __init__(self, now: float) -> None:
        self._uid, self._allowed_at = "", now

    def allow(self, uid: str, now: float) -> bool:
        """Return whether this disk may restart, and if so, make the others wait."""
        if uid != self._uid and abs(now - self._allowed_at) < GROWTH_PAUSE_S:
            return False
        self._uid, self._allowed_at = uid, now
        return True


def find_attachment(view: ClusterView, volume_id: str, node: str) -> VolumeAttachment | None:
    """Return the attachment of a replicated volume to a node."""
    volume = core.PersistentVolume()
    source = volume.spec.persistentVolumeSource.csi
    source.driver, source.volumeHandle = replicated.DRIVER, volume_id
    entry = view.get(csi.ATTACHMENTS, "", csi.attachment_name(volume, node))
    attachment: VolumeAttachment | None = entry.message if entry else None
    return attachment if attachment and attachment.spec.nodeName == node else None

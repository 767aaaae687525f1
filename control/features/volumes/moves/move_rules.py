"""Which volumes move together, whether and when they can, and which nodes can take them.

The VolumeMove controller and `holdfast plan` share these rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.volumes import moves, snapshots
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import conditions, owners, readiness
from holdfast.api.objects.storage import claims, colocation, csi, directories, replicated
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.controllers.persistentvolume import data_sources, local_provisioner
from holdfast.control.controllers.registration import registered
from holdfast.control.features.volumes import readers

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_TEMPLATE_OWNERS = {
    "ReplicaSet": "replicasets.apps",
    "StatefulSet": "statefulsets.apps",
    "Job": "jobs.batch",
    "ReplicationController": "replicationcontrollers",
}


class UnmovableError(Exception):
    """The move is impossible. The message says why."""


class MoveGroup(NamedTuple):
    """Volumes that must be on one node, because pods use them together or they are colocated."""

    volumes: dict[str, CacheEntry]
    """The PersistentVolumes, by the name of their claim."""
    pods: list[core.Pod]
    """The unfinished pods that use any of them, whether or not they have a node."""
    node: str
    """The node that has the data, or "" for a replicated volume, which moves alone."""


def find_group(view: ClusterView, move: VolumeMove) -> MoveGroup:
    """Return what a move takes along. Raises UnmovableError.

    A claim that is in the status stays in the group, because its pods are gone for a while.
    """
    namespace, first = move.metadata.namespace, move.spec.claimName
    volumes = {first: _movable_volume(view, namespace, first)}
    node = node_of(volumes[first].message)
    for moved in move.status.volumes:
        volumes[moved.claimName] = _movable_volume(view, namespace, moved.claimName)
    pods: dict[str, core.Pod] = {}
    queue = list(volumes)
    while queue:
        claim = view.get(claims.CLAIMS, namespace, queue.pop())
        assert claim is not None, "it has a movable volume"
        linked = colocation.peers(claim.message.metadata.annotations)
        for entry in view.by_index("pods", CLAIM, f"{namespace}/{claim.key.name}"):
            if entry.key.name in pods or readiness.pod_finished(entry.message):
                continue
            if readers.is_reader(entry.message):
                continue
            pods[entry.key.name] = entry.message
            # This leaves out ephemeral claims, which end with the pod.
            sources = (volume.volumeSource for volume in entry.message.spec.volumes)
            linked += [source.persistentVolumeClaim.claimName for source in sources]
        for name in _builtin_claims_on(view, namespace, linked, node):
            if name not in volumes:
                volumes[name] = _movable_volume(view, namespace, name)
                queue.append(name)
        if len(volumes) > moves.VOLUMES_MAX:
            raise UnmovableError(
                f"its pods use more than {moves.VOLUMES_MAX} built-in volumes, which is the most"
                " that can move together"
            )
    return MoveGroup(volumes, [pods[name] for name in sorted(pods)], node)


def _builtin_claims_on(
    view: ClusterView, namespace: str, names: Iterable[str], node: str
) -> Iterable[str]:
    """Yield those of the claims that have their data on the node."""
    for name in names:
        claim = view.get(claims.CLAIMS, namespace, name)
        volume = view.get(claims.VOLUMES, "", claim.message.spec.volumeName) if claim else None
        if volume and claims.is_builtin(volume.message) and node_of(volume.message) == node:
            yield name


def _movable_volume(view: ClusterView, namespace: str, name: str) -> CacheEntry:
    claim_entry = view.get(claims.CLAIMS, namespace, name)
    if claim_entry is None:
        raise UnmovableError(f'claim "{name}" does not exist')
    claim: core.PersistentVolumeClaim = claim_entry.message
    if claim.metadata.HasField("deletionTimestamp"):
        raise UnmovableError(f'claim "{name}" is being deleted')
    if any(owner.kind == "Pod" for owner in claim.metadata.ownerReferences):
        raise UnmovableError(f'claim "{name}" belongs to a pod, and would be deleted with it')
    entry = view.get(claims.VOLUMES, "", claim.spec.volumeName)
    if entry is None or entry.message.spec.claimRef.uid != claim.metadata.uid:
        raise UnmovableError(f'claim "{name}" has no volume')
    volume: core.PersistentVolume = entry.message
    if replicated.is_replicated(volume):
        if claims.needs_driver(claim):
            raise UnmovableError(f'claim "{name}" is a block device, which no directory can hold')
        users = registered().volume_users.values()
        if claims.is_expanding(claim) or any(user.is_restoring(claim) for user in users):
            raise UnmovableError(f'claim "{name}" is being expanded or restored')
        return entry
    has_own_directory = volume.spec.persistentVolumeSource.local.path == entry.key.name
    if not (claims.is_builtin(volume) and has_own_directory and node_of(volume)):
        raise UnmovableError(f'claim "{name}" has neither a built-in nor a replicated volume')
    if directories.state(volume, []) is not DirectoryState.CREATED:
        raise UnmovableError(f'the volume of claim "{name}" is not created or not filled yet')
    return entry


def start_problem(view: ClusterView, move: VolumeMove, group: MoveGroup) -> str:
    """Return why a move cannot begin, or ""."""
    spec = move.spec
    problem = class_problem(view, move, group)
    if not problem and group.node:
        problem = agent_problem(view, group.node)
        if not problem and spec.targetStorageClassName:
            problem = _driver_problem(view, group.node)
    if not problem and spec.targetNode:
        problem = target_problem(view, group, spec.targetNode, spec.targetStorageClassName)
    return problem


def class_problem(view: ClusterView, move: VolumeMove, group: MoveGroup) -> str:
    """Return why the volumes cannot get the class that the move asks for, or ""."""
    name, claim = move.spec.targetStorageClassName, f'claim "{move.spec.claimName}"'
    if not name:
        advice = "to take it out of the storage pool, name a built-in class with --to-class"
        return "" if group.node else f"{claim} is replicated, so any node can use it: {advice}"
    if (entry := view.get(claims.CLASSES, "", name)) is None:
        advice = ": `holdfast storage enable` creates it" if name == replicated.CLASS else ""
        return f'storage class "{name}" does not exist{advice}'
    if entry.message.provisioner not in (claims.LOCAL, replicated.DRIVER):
        return f'storage class "{name}" provides neither built-in nor replicated volumes'
    if (entry.message.provisioner == claims.LOCAL) == bool(group.node):
        return f"{claim} already has a {'built-in' if group.node else 'replicated'} volume"
    if group.node and move.spec.targetNode:
        return "a replicated volume belongs to no node, so the move cannot have a target node"
    return _space_problem(view, move) if group.node else ""


def _space_problem(view: ClusterView, move: VolumeMove) -> str:
    """Return why the pool has no room for the data, or "". A full pool stops all its writers."""
    if (pool := view.get(*replicated.POOL_KEY)) is None:
        return ""
    data, status = pool.message.status.data, move.status
    needed_bytes = 0 if status.passes else status.totalBytes - status.sentBytes
    if data.space == replicated.PoolSpace.FULL or (
        data.space and needed_bytes > data.availableBytes
    ):
        return "the storage pool has no room for the data: see `holdfast storage status`"
    return ""


def _driver_problem(view: ClusterView, name: str) -> str:
    entry = view.get(csi.NODES, "", name)
    if entry is not None and csi.find_node_driver(entry.message, replicated.DRIVER) is not None:
        return ""
    cause = "its agent needs an upgrade, or its storage daemon is not running"
    return f'node "{name}" cannot mount replicated volumes: {cause}'


def check_pods(view: ClusterView, move: VolumeMove, group: MoveGroup) -> None:
    """Raise UnmovableError unless each pod would be replaced by one that can change its node."""
    for pod in filter(readiness.pod_active, group.pods):
        name, owner = pod.metadata.name, owners.controller_of(pod.metadata)
        if owner is None:
            if pod.spec.nodeName and not move.spec.force:
                raise UnmovableError(
                    f'pod "{name}" has no controller to replace it: delete the pod, or force the'
                    " move"
                )
            continue
        if move.spec.targetStorageClassName and group.node:
            continue  # Its replacement can use the replicated volume on the same node.
        resource = _TEMPLATE_OWNERS.get(owner.kind)
        workload = view.get(resource, pod.metadata.namespace, owner.name) if resource else None
        if owner.kind == "DaemonSet" or (workload and workload.message.spec.template.spec.nodeName):
            if not group.node and pod.spec.nodeName in ("", move.spec.targetNode):
                continue
            raise UnmovableError(f'{owner.kind} "{owner.name}" ties pod "{name}" to its node')


def agent_problem(view: ClusterView, name: str) -> str:
    """Return why a node can neither send nor receive a volume now, or ""."""
    node = view.get("nodes", "", name)
    if node is None:
        return f'node "{name}" does not exist'
    if not readiness.node_ready(node.message):
        return f'node "{name}" is not ready'
    if moves.FEATURE not in node.message.status.declaredFeatures:
        return f'node "{name}" cannot move volumes: it is hollow, or its agent needs an upgrade'
    return ""


def target_problem(view: ClusterView, group: MoveGroup, name: str, class_name: str = "") -> str:
    """Return why a node cannot receive the volumes, or "". The pods' needs are not considered.

    `class_name` is the class that the volumes get, if that changes.
    """
    if name == group.node:
        return f'the data is already on node "{name}"'
    if problem := agent_problem(view, name):
        return problem
    node = view.get("nodes", "", name)
    assert node is not None
    if conditions.is_true(node.message.status.conditions, "DiskPressure"):
        return f'node "{name}" is low on disk space'
    if class_name and (problem := _driver_problem(view, name)):
        return problem
    labels = dict(node.message.metadata.labels)
    for volume in group.volumes.values():
        storage_class = view.get(
            claims.CLASSES, "", class_name or volume.message.spec.storageClassName
        )
        if storage_class and not local_provisioner.allows_node(storage_class.message, labels):
            return f'storage class "{storage_class.key.name}" does not allow node "{name}"'
    return ""


def copy_obstacle(view: ClusterView, namespace: str, group: MoveGroup) -> str:
    """Return which copy needs the volumes to stay on their node, or "".

    No snapshot or clone begins while a move holds its volume.
    """
    for name in group.volumes:
        claim = view.get(claims.CLAIMS, namespace, name)
        if claim and snapshots.CLAIM_FINALIZER in claim.message.metadata.finalizers:
            return f'waiting for a snapshot of claim "{name}"'
        copies = data_sources.copies_of(view, claims.FROM_CLAIM, namespace, name)
        by_driver = [c for c in copies if claims.PROVISIONING in c.message.metadata.finalizers]
        if clones := data_sources.clones_in_progress(view, namespace, name) or by_driver:
            return f'waiting for the clone "{clones[0].key.name}" of claim "{name}"'
    return ""


def user_obstacle(view: ClusterView, namespace: str, group: MoveGroup) -> str:
    """Return what a `VolumeUser`, such as a backup, needs from the volumes or their pods, or ""."""
    for user in registered().volume_users.values():
        if obstacle := user.obstacle(view, namespace, group.volumes, group.pods):
            return obstacle
    return ""

"""The objects and writes of a conversion, which is a VolumeMove into or out of the storage pool.

One node does the work that involves a directory, and the status names only that node:

- Into the pool, each claim gets a helper claim, which a helper pod mounts on the source node.
- Out of the pool, the target node builds a new built-in volume. The files are read through a pod of
  the claim or, if none runs, through a reader.

The commit that records Succeeded also binds each claim to its new volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.volumes import moves
from holdfast.api.features.volumes.moves import MoveStep
from holdfast.api.messages import remove_where
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects.storage import claims, colocation, deleted, directories
from holdfast.control.controllers import updates
from holdfast.control.controllers.persistentvolume import data_sources, local_provisioner
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.features.volumes import helper_pods, rebinding
from holdfast.control.features.volumes.moves.move_rules import UnmovableError
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import MovedVolume, VolumeMove
    from holdfast.control.cache import CacheEntry, CacheUpdate

NAMESPACE = "kube-system"
MOVE = "holdfast.dev/helps-move"
"""The annotation of a helper: its VolumeMove, as NAMESPACE/NAME."""
HELPER_RESOURCES = ("pods", claims.CLAIMS)
RECHECK_S = 5.0
"""How often the node of a terminating helper pod is checked."""


def helper_name(move: VolumeMove, moved: MovedVolume) -> str:
    """Return the name of a claim's helper claim and helper pod."""
    digest = hashlib.sha256(f"{move.metadata.uid}/{moved.claimName}".encode())
    return claims.MOVE_HELPER_PREFIX + digest.hexdigest()[:16]


def needs_mounts(move: VolumeMove, *_claim: str) -> bool:
    """Return whether a move still needs its helper pods and its reader."""
    return not moves.is_finished(move) and move.status.step != MoveStep.INSTALL


def claim_of(view: ClusterView, move: VolumeMove, moved: MovedVolume) -> CacheEntry:
    """Return a claim that moves. Raises UnmovableError."""
    return _require(view, claims.CLAIMS, move.metadata.namespace, moved.claimName)


def build_helper_claim(
    view: ClusterView, move: VolumeMove, moved: MovedVolume
) -> core.PersistentVolumeClaim:
    """Return the claim for a new replicated volume. Raises UnmovableError."""
    claim = claim_of(view, move, moved).message
    helper = core.PersistentVolumeClaim(metadata=_helper_metadata(move, moved))
    helper.metadata.annotations[claims.SELECTED_NODE] = move.status.sourceNode
    helper.spec.storageClassName = move.spec.targetStorageClassName
    helper.spec.resources.CopyFrom(claim.spec.resources)
    helper.spec.accessModes.extend(_access_modes(move, claim))
    helper_pods.make_writable(helper)
    return helper


def _access_modes(move: VolumeMove, claim: core.PersistentVolumeClaim) -> list[str]:
    mode = move.spec.accessModes.get(claim.metadata.name)
    return [mode] if mode else [*claim.spec.accessModes]


def build_helper_pod(move: VolumeMove, moved: MovedVolume) -> core.Pod:
    """Return the pod that mounts a helper claim beside the old data."""
    metadata = _helper_metadata(move, moved)
    return helper_pods.build_idle_pod(metadata, metadata.name, move.status.sourceNode)


def _helper_metadata(move: VolumeMove, moved: MovedVolume) -> ObjectMeta:
    annotations = {MOVE: f"{move.metadata.namespace}/{move.metadata.name}"}
    return ObjectMeta(namespace=NAMESPACE, name=helper_name(move, moved), annotations=annotations)


def new_volume_name(view: ClusterView, move: VolumeMove, moved: MovedVolume) -> str:
    """Return the name of the volume that gets a claim's data, once the step Place is done.

    Raises UnmovableError if that is gone, or is no longer the one in the status.
    """
    if moves.leaves_pool(move):
        return f"pvc-{move.metadata.uid}"
    helper = view.get(claims.CLAIMS, NAMESPACE, helper_name(move, moved))
    if helper and not helper.is_deleting:
        name = claims.volume_name_for(helper.message)  # Any other volume may hold someone's data.
        volume = data_sources.bound_volume(view, helper.message)
        is_intact = volume and not volume.metadata.HasField("deletionTimestamp")
        is_own = helper.message.spec.volumeName == name
        if is_intact and is_own and moved.targetVolumeName in ("", name):
            return name
    raise UnmovableError(f'the new volume of claim "{moved.claimName}" was deleted or replaced')


def claim_update(view: ClusterView, move: VolumeMove, moved: MovedVolume) -> Intent:
    """Return the write that binds a claim to its new volume. Raises UnmovableError.

    Before there is such a volume, the result is good only for a dry run.
    """
    entry = claim_of(view, move, moved)
    volume = moved.targetVolumeName or helper_name(move, moved)
    claim = rebinding.rebound_claim(entry, volume, move.spec.targetStorageClassName)
    claim.spec.accessModes[:] = _access_modes(move, claim)
    annotations = claim.metadata.annotations
    if moves.enters_pool(move) and helper_pods.is_shared(claim):
        annotations.pop(colocation.ANNOTATION, None)
    elif moves.enters_pool(move):
        # The directory kept the claim's pods together, and only one node can mount the new volume.
        modes = move.spec.accessModes
        peers = (
            each for each in colocation.peers(annotations) if modes.get(each) != "ReadWriteMany"
        )
        annotations[colocation.ANNOTATION] = ",".join(peers) or moved.claimName
    return Intent.update_of(entry, claim)


def switch(view: ClusterView, move: VolumeMove, moved: MovedVolume) -> Iterator[Intent]:
    """Yield the writes that replace a claim's volume. Raises UnmovableError."""
    update = claim_update(view, move, moved)
    old = _require(view, claims.VOLUMES, "", moved.volumeName)
    name = moved.targetVolumeName
    if moves.leaves_pool(move):
        storage_class = _require(view, claims.CLASSES, "", move.spec.targetStorageClassName).message
        new = local_provisioner.build_volume(update.message, storage_class, move.status.targetNode)
        new.metadata.name = new.spec.persistentVolumeSource.local.path = name
        new.metadata.annotations[directories.ANNOTATION] = directories.DirectoryState.CREATED
        write = Intent(IntentVerb.CREATE, claims.VOLUMES, "", name, new)
    else:
        entry = _require(view, claims.VOLUMES, "", name)
        write = Intent.update_of(entry, new := entry.copy_message())
        rebinding.reserve(new, update.message)
        yield Intent.deletion_of(_require(view, claims.CLAIMS, NAMESPACE, helper_name(move, moved)))
    released = rebinding.released_volume(old)
    if old.message.spec.persistentVolumeReclaimPolicy == "Retain":
        new.spec.persistentVolumeReclaimPolicy = "Retain"
    else:
        deleted.discard(released)  # The new volume has all its data.
    yield from (update, write, Intent.update_of(old, released))


def disown_fields(view: ClusterView, move: VolumeMove) -> Iterator[Intent]:
    """Yield the writes after which a server-side apply of the former class has no conflict."""

    def disown(claim: core.PersistentVolumeClaim) -> None:
        manager = rebinding.MOVE_CONTROLLER.name
        remove_where(claim.metadata.managedFields, lambda item: item.manager == manager)

    for moved in move.status.volumes:
        if entry := view.get(claims.CLAIMS, move.metadata.namespace, moved.claimName):
            yield from updates.update_object(entry, disown).intents


def _require(view: ClusterView, resource: str, namespace: str, name: str) -> CacheEntry:
    if (entry := view.get(resource, namespace, name)) is None:
        raise UnmovableError(f'{resource} "{name}" was deleted')
    return entry


class MoveHelperController:
    """Deletes the helper pods and claims that no move needs. A key names one of them."""

    name = "volume-move-helper"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            moves.RESOURCE: _helpers_of_move,
            **dict.fromkeys(HELPER_RESOURCES, _helper_itself),
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Delete a helper unless its move needs it. An incomplete copy is never retained."""
        entry = view.get(key.resource, NAMESPACE, key.name)
        if entry is None or MOVE not in entry.message.metadata.annotations:
            return NOTHING
        namespace, _, name = entry.message.metadata.annotations.get(MOVE, "").partition("/")
        owner = view.get(moves.RESOURCE, namespace, name)
        is_pod = key.resource == "pods"
        if owner and key in _helper_keys(owner.message) and not moves.is_finished(owner.message):
            if needs_mounts(owner.message) or not is_pod:
                return NOTHING
        elif is_pod and helper_pods.is_stranded(view, entry.message):
            return helper_pods.forced_deletion(entry)
        if entry.is_deleting:
            return Decision(requeue_at=now + RECHECK_S) if is_pod else NOTHING
        volume = view.get(claims.VOLUMES, "", claims.volume_name_for(entry.message))
        is_own = volume is not None and claims.refers_to(volume.message, entry.message)
        actions = updates.update_object(volume, _discard).actions if volume and is_own else ()
        return Decision([*actions, WriteAction(Intent.deletion_of(entry))], atomic=True)


def _discard(volume: core.PersistentVolume) -> None:
    volume.spec.persistentVolumeReclaimPolicy = "Delete"


def _helper_keys(move: VolumeMove) -> list[ReconcileKey]:
    return [
        ReconcileKey(NAMESPACE, helper_name(move, moved), resource=resource)
        for moved in move.status.volumes
        for resource in HELPER_RESOURCES
    ]


def _helpers_of_move(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return _helper_keys(update.entry.message)


def _helper_itself(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    resource, namespace, name = update.entry.key
    is_helper = namespace == NAMESPACE and name.startswith(claims.MOVE_HELPER_PREFIX)
    return [ReconcileKey(namespace, name, resource=resource)] if is_helper else ()

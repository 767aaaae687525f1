"""Finds the claim or VolumeSnapshot that a new claim is a copy of, and checks that it fits.

The binder and the populator use it for built-in volumes, and the CSI provisioner for the others.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.kinds.indexes import DATA_SOURCE
from holdfast.api.objects.storage import claims, directories, matching
from holdfast.control.controllers import updates
from holdfast.control.controllers.registration import registered

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey


class DataSourceError(Exception):
    """A claim's data source cannot be used, or not yet. The message says why."""


class LocalDataSource(NamedTuple):
    """The data with which a built-in volume is filled."""

    node: str
    volume: str = ""
    """The name of the PersistentVolume to clone, or "" for a snapshot."""
    snapshot_handle: str = ""


def find_local(view: ClusterView, claim: core.PersistentVolumeClaim) -> LocalDataSource:
    """Return the source of a claim of the built-in class that is a copy. Raises DataSourceError."""
    if claims.source_kind(claim) == claims.FROM_SNAPSHOT:
        snapshots = registered().snapshots
        handle = snapshots.snapshot_handle(view, claim, claims.LOCAL)
        return LocalDataSource(snapshots.node_of(handle), snapshot_handle=handle)
    name = claims.clone_source(claim)
    subject = f'the claim "{name}" (spec.dataSource)'
    source = view.get(claims.CLAIMS, claim.metadata.namespace, name)
    volume = bound_volume(view, source.message) if source else None
    if volume is None:
        raise DataSourceError(f"{subject} does not exist or has no volume yet")
    if not claims.is_builtin(volume):
        raise DataSourceError(f"{subject} has no built-in volume: name its storage class")
    if is_populating(volume):
        raise DataSourceError(f"{subject} is still being filled itself")
    if claims.holding_move(volume):
        raise DataSourceError(f"{subject} is being moved")
    # Once the copy has its volume, an expansion of the source must not strand it.
    is_new = view.get(claims.VOLUMES, "", claims.volume_name_for(claim)) is None
    if is_new and matching.requested_bytes(claim) < matching.capacity_bytes(volume):
        raise DataSourceError(f"{subject} is larger")
    return LocalDataSource(node_of(volume), volume=volume.metadata.name)


def bound_volume(
    view: ClusterView, claim: core.PersistentVolumeClaim
) -> core.PersistentVolume | None:
    """Return the volume that the claim is bound to, and that is bound to the claim, or None."""
    entry = view.get(claims.VOLUMES, "", claim.spec.volumeName) if claims.is_bound(claim) else None
    if entry is None or entry.message.spec.claimRef.uid != claim.metadata.uid:
        return None
    volume: core.PersistentVolume = entry.message
    return volume


def is_populating(volume: core.PersistentVolume) -> bool:
    """Return whether a built-in volume still lacks the data of its claim's source."""
    return directories.state(volume, ()) is directories.DirectoryState.POPULATING


def awaits_data(view: ClusterView, claim: core.PersistentVolumeClaim) -> bool:
    """Return whether a claim still needs its data source."""
    volume = bound_volume(view, claim)
    return not claims.is_bound(claim) or (volume is not None and is_populating(volume))


def copies_of(
    view: ClusterView, kind: claims.DataSourceKind, namespace: str, name: str
) -> Sequence[CacheEntry]:
    """Return the claims that name this object as their data source, and still need it."""
    copies = view.by_index(claims.CLAIMS, DATA_SOURCE, claims.source_key(kind, namespace, name))
    return [entry for entry in copies if awaits_data(view, entry.message)]


def clones_in_progress(view: ClusterView, namespace: str, name: str) -> Sequence[CacheEntry]:
    """Return the claims that already have a built-in volume to be filled from this claim."""
    return [
        clone
        for clone in copies_of(view, claims.FROM_CLAIM, namespace, name)
        if (volume := view.get(claims.VOLUMES, "", claims.volume_name_for(clone.message)))
        and is_populating(volume.message)
    ]


def claim_and_clones(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return an updated claim's key, and those of the claims that wait to clone it."""
    return (updates.key_of(update.entry), *affected_copies(view, update))


def affected_copies(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the claims that wait for an updated claim, volume, snapshot or snapshot content."""
    entry = update.entry
    resource, namespace, name = entry.key
    if resource == claims.CLAIMS:
        kind = claims.FROM_CLAIM
    elif resource == claims.VOLUMES:
        reference = entry.message.spec.claimRef
        kind, namespace, name = claims.FROM_CLAIM, reference.namespace, reference.name
    elif snapshot := registered().snapshots.snapshot_of(entry):
        kind, namespace, name = claims.FROM_SNAPSHOT, *snapshot
    else:
        return ()
    return map(updates.key_of, copies_of(view, kind, namespace, name))

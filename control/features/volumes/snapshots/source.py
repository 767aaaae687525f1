"""Finds the data of the VolumeSnapshot that a claim names as its source, and checks that it fits.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, matching
from holdfast.control.controllers.persistentvolume.data_sources import DataSourceError

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def snapshot_handle(view: ClusterView, claim: core.PersistentVolumeClaim, driver: str) -> str:
    """Return the driver's ID of the claim's source snapshot. Raises DataSourceError."""
    name = claims.source_name(claim, claims.FROM_SNAPSHOT)
    subject = f'the VolumeSnapshot "{name}" (spec.dataSource)'
    entry = view.get(snapshots.SNAPSHOTS, claim.metadata.namespace, name)
    if entry is None:
        raise DataSourceError(f"{subject} does not exist")
    snapshot = snapshots.read_snapshot(entry.message)
    is_protected = snapshots.SOURCE_FINALIZER in snapshot.metadata.finalizers
    if snapshot.metadata.HasField("deletionTimestamp") and not is_protected:
        raise DataSourceError(f"{subject} is being deleted")
    content_entry = view.get(snapshots.CONTENTS, "", snapshot.content)
    content = snapshots.read_content(content_entry.message) if content_entry else None
    # Only the content proves who owns the data, because it is not in the user's namespace.
    if content is None or not (content.is_ready and content.is_bound_to(snapshot.metadata)):
        raise DataSourceError(f"{subject} is not ready to use")
    if snapshots.BEING_DELETED in content.metadata.annotations and content.deletes_data:
        raise DataSourceError(f"{subject} is being deleted")
    if content.driver != driver:
        raise DataSourceError(f'{subject} belongs to the driver "{content.driver}", not "{driver}"')
    may_change_mode = content.metadata.annotations.get(snapshots.ALLOW_MODE_CHANGE) == "true"
    if content.volume_mode not in ("", claim.spec.volumeMode) and not may_change_mode:
        raise DataSourceError(f"{subject} has another volumeMode")
    if matching.requested_bytes(claim) < content.status.get("restoreSize", 0):
        raise DataSourceError(f"{subject} is larger than the claim's request")
    return content.handle


def node_of(handle: str) -> str:
    """Return the node that has a built-in snapshot. Raises DataSourceError."""
    place = snapshots.parse_local_handle(handle)
    if place is None:
        raise DataSourceError(f'"{handle}" is not the handle of a built-in snapshot')
    return place.node


def snapshot_of(entry: CacheEntry) -> tuple[str, str] | None:
    """Return the namespace and name of a VolumeSnapshot, given it or its content, or else None."""
    if entry.key.resource == snapshots.CONTENTS:
        content = snapshots.read_content(entry.message)
        return content.snapshot_namespace, content.snapshot_name
    return entry.key[1:] if entry.key.resource == snapshots.SNAPSHOTS else None

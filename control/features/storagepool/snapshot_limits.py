"""Limits the snapshots of replicated volumes.

A snapshot costs nothing at first, and as much as its volume once that has been overwritten. Nothing
can stop it from growing, so it counts with its volume's size from the start.

Admission rejects a VolumeSnapshot early, but knows neither concurrent ones nor claims that are yet
to be bound. The leader therefore checks again before it calls the driver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.quotas import names
from holdfast.api.objects.storage import claims, matching, replicated
from holdfast.control.admission.quota_usage import hard_limit
from holdfast.control.features.storagepool.usage import pool_contents, volume_of
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.control.registry.drafts import RegistryView, RequestContext

COUNT_QUOTA = names.COUNT + snapshots.SNAPSHOTS
"""The name in a ResourceQuota with which an administrator replaces the limit on their size."""
BLOCK_SNAPSHOTS_MAX, SHARED_SNAPSHOTS_MAX = 500, 100
"""The kernel cannot map an image with more than 510, and the file server refuses more than 100."""


def validate(new: CustomObject, old: CustomObject | None, context: RequestContext) -> None:
    """Reject a new VolumeSnapshot that would exceed a limit."""
    view, meta = context.view, new.metadata
    claim = view.get(claims.CLAIMS, meta.namespace, snapshots.read_snapshot(new).claim)
    volume = view.get(claims.VOLUMES, "", claim.message.spec.volumeName) if claim else None
    if old is None and volume and replicated.is_replicated(volume.message):
        volume_id = volume.message.spec.persistentVolumeSource.csi.volumeHandle
        taken = [content for content in pool_contents(view) if content.handle]
        if excess := _excess(view, meta.namespace, volume_id, taken):
            message = f'{snapshots.SNAPSHOTS} "{meta.name}" is forbidden: {excess}'
            raise ApiError(Reason.FORBIDDEN, message, snapshots.SNAPSHOTS, meta.name)


class SnapshotGate:
    """Admits the CreateSnapshot calls of one term, and counts those that are still in progress."""

    def __init__(self) -> None:
        self._admitted: set[str] = set()

    def admit(self, view: RegistryView, name: str) -> str:
        """Return why the driver may not take the snapshot that it knows by this name, or ""."""
        contents = {f"snapshot-{c.snapshot_uid or c.metadata.uid}": c for c in pool_contents(view)}
        self._admitted &= contents.keys()
        taken = {key: c for key, c in contents.items() if c.handle or key in self._admitted}
        content = contents.get(name)
        if content is None or name in taken:
            return ""
        if content.deletes_data and content.metadata.HasField("deletionTimestamp"):
            return ""  # An earlier leader may have taken it, and deleting it needs the handle.
        excess = _excess(view, content.snapshot_namespace, volume_of(content), taken.values())
        if not excess:
            self._admitted.add(name)
        return excess


def _excess(
    view: RegistryView,
    namespace: str,
    volume_id: str,
    taken: Collection[snapshots.SnapshotContentInfo],
) -> str:
    """Return the limit that another snapshot of a volume would exceed, or ""."""
    is_shared = volume_id.startswith(replicated.SHARED_PREFIX)
    count_max = SHARED_SNAPSHOTS_MAX if is_shared else BLOCK_SNAPSHOTS_MAX
    if sum(volume_of(content) == volume_id for content in taken) >= count_max:
        return f"its volume has {count_max} snapshots, which is the limit: delete one first"
    if (budget := _budget(view, namespace)) is None:
        return ""
    sizes = {
        volume.spec.persistentVolumeSource.csi.volumeHandle: int(matching.capacity_bytes(volume))
        for entry in view.list(claims.VOLUMES)
        if replicated.is_replicated(volume := entry.message)
    }
    total = sizes.get(volume_id, 0) + sum(
        content.status.get("restoreSize") or sizes.get(volume_of(content), 0)
        for content in taken
        if content.snapshot_namespace == namespace
    )
    limit, quota = budget
    if total <= limit:
        return ""
    return (
        f"the namespace's replicated snapshots could grow to {size_text(total)}, but the quota "
        f'"{quota}" allows {size_text(limit)}: delete one, or ask for a quota on {COUNT_QUOTA}'
    )


def _budget(view: RegistryView, namespace: str) -> tuple[int, str] | None:
    """Return the bytes that a namespace's snapshots may take and the quota that says so, or None.

    Unless a quota limits the snapshots' number, they may take as much as the claims.
    """

    def limits(key: str) -> Iterator[tuple[int, str]]:
        for entry in view.list(names.QUOTAS, namespace):
            spec = entry.message.spec
            if (amount := spec.hard.get(key)) and not (
                spec.scopes or spec.scopeSelector.matchExpressions
            ):
                yield hard_limit(key, amount.string), entry.key.name

    if any(limits(COUNT_QUOTA)):
        return None
    own = (
        e.key.name for e in view.list(claims.CLASSES) if e.message.provisioner == replicated.DRIVER
    )
    keys = [name + names.OF_CLASS + names.CLAIMED for name in {replicated.CLASS, *own}]
    by_class = [min(found) for key in keys if (found := [*limits(key)])]
    together = [(sum(size for size, _ in by_class), max(by_class)[1])] if by_class else []
    return min((*together, *limits(names.CLAIMED)), default=None)

"""The populator: fills a built-in volume from its claim's source, a snapshot or another claim.

The binder creates such a volume on the source's node, in the state `Populating`, in which no pod
mounts it. This controller has the node copy the data, and then records `Created`. Meanwhile one
finalizer keeps the volume, so that an unfinished copy is removed with it, and another keeps the
source claim.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, directories
from holdfast.control.cache.indexes import CLAIM
from holdfast.control.controllers import updates
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.controllers.persistentvolume.data_sources import DataSourceError
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    CsiCall,
    Decision,
    EventHandler,
    ReconcileKey,
)
from holdfast.control.controllers.registration import ControllerRegistration

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import PersistentVolume, PersistentVolumeClaim
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.drivers import CsiDriverError

CLAIMS, VOLUMES = claims.CLAIMS, claims.VOLUMES
FAILED = "PopulationFailed"
"""The reason of the Event that says why a claim does not get its data."""


class VolumePopulator:
    """Fills built-in volumes. A key names a PersistentVolume, or a claim that is being cloned."""

    name = "volume-populator"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {
            CLAIMS: _claim_changed,
            VOLUMES: _volume_changed,
            kinds.CUSTOM: _volumes_of_copies,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, _now: float) -> Decision:
        """Take the next step in filling a volume, or release a claim whose clones are complete."""
        entry = view.get(key.resource, key.namespace, key.name)
        if entry is None:
            return NOTHING
        if key.resource == CLAIMS:
            clones = data_sources.clones_in_progress(view, key.namespace, key.name)
            return NOTHING if clones else updates.remove_finalizer(entry, claims.CLONE_SOURCE)
        volume = entry.message
        if not data_sources.is_populating(volume):
            return updates.remove_finalizer(entry, claims.BEING_COPIED)
        claim = _claim_of(view, entry)
        if claim is None:
            return _abandon(entry)
        if not claims.is_copy(claim.message):
            return NOTHING
        try:
            return _populate(view, entry, claim)
        except DataSourceError as error:
            return updates.event_decision(claim, FAILED, str(error), warning=True)


def _claim_of(view: ClusterView, volume: CacheEntry) -> CacheEntry[PersistentVolumeClaim] | None:
    reference = volume.message.spec.claimRef
    claim = view.get(CLAIMS, reference.namespace, reference.name)
    return claim if claim and claim.message.metadata.uid == reference.uid else None


def _populate(view: ClusterView, entry: CacheEntry, claim: CacheEntry) -> Decision:
    """Protect the volume and its source, and then copy the data. Raises DataSourceError."""
    source, node = data_sources.find_local(view, claim.message), node_of(entry.message)
    if source.node != node:
        raise DataSourceError(
            f"the data source is on node {source.node}, but this volume is on node {node}: delete "
            "the claim and create it again"
        )
    if (decision := updates.add_finalizer(entry, claims.BEING_COPIED)).actions:
        return decision
    request = wire.CreateVolumeRequest(name=entry.message.spec.persistentVolumeSource.local.path)
    if source.volume:
        original = view.get(CLAIMS, claim.key.namespace, claims.clone_source(claim.message))
        assert original is not None
        if (decision := updates.add_finalizer(original, claims.CLONE_SOURCE)).actions:
            return decision
        request.volume_content_source.volume.volume_id = source.volume
    else:
        request.volume_content_source.snapshot.snapshot_id = source.snapshot_handle
    callbacks = partial(_on_copied, entry, claim), partial(_on_error, claim)
    return Decision(csi_call=CsiCall(node, claims.LOCAL, "CreateVolume", request, *callbacks))


def _on_copied(
    volume: CacheEntry,
    claim: CacheEntry[PersistentVolumeClaim],
    view: ClusterView,
    reply: wire.CreateVolumeResponse,
    now: float,
) -> Decision:
    source = claim.message.spec.dataSource
    origin = f'{source.kind} "{source.name}"'
    entry = view.get(*volume.key)
    if entry is None or node_of(entry.message) != node_of(volume.message):
        return NOTHING
    if not reply.HasField("volume"):
        return Decision(requeue_at=now + 1)

    def complete(copy: PersistentVolume) -> None:
        copy.metadata.annotations[directories.ANNOTATION] = directories.DirectoryState.CREATED

    event = updates.volume_event(claim, "Populated", f"the volume has the data of {origin}")
    actions = updates.update_object(entry, complete).actions
    return Decision([replace(action, success_event=event) for action in actions])


def _on_error(
    claim: CacheEntry, _view: ClusterView, error: CsiDriverError, _now: float
) -> Decision:
    return updates.event_decision(claim, FAILED, str(error), warning=True)


def _abandon(entry: CacheEntry) -> Decision:
    """Stop and remove the copy for a claim that is gone. No pod has ever used that data."""
    if claims.BEING_COPIED not in entry.message.metadata.finalizers:
        return NOTHING

    def on_removed(view: ClusterView, _reply: object, _now: float) -> Decision:
        current = view.get(*entry.key)
        return updates.remove_finalizer(current, claims.BEING_COPIED) if current else NOTHING

    request = wire.DeleteVolumeRequest(
        volume_id=entry.message.spec.persistentVolumeSource.local.path
    )
    callbacks = on_removed, partial(_on_error, entry)
    node = node_of(entry.message)
    return Decision(csi_call=CsiCall(node, claims.LOCAL, "DeleteVolume", request, *callbacks))


def _claim_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    entry = update.entry
    if claims.CLONE_SOURCE in entry.message.metadata.finalizers:
        yield ReconcileKey(entry.key.namespace, entry.key.name, resource=CLAIMS)
    if claims.is_copy(entry.message):
        yield from _volumes_of(view, updates.key_of(entry))
        yield from _original_of(entry)
    yield from _volumes_of_copies(view, update)


def _volume_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    for entry in filter(None, (update.old, update.new)):
        has_finalizer = claims.BEING_COPIED in entry.message.metadata.finalizers
        if has_finalizer or data_sources.is_populating(entry.message):
            yield ReconcileKey("", entry.key.name, resource=VOLUMES)
            if claim := _claim_of(view, entry):
                yield from _original_of(claim)
    yield from _volumes_of_copies(view, update)


def _original_of(claim: CacheEntry) -> Iterable[ReconcileKey]:
    name = claims.clone_source(claim.message)
    return [ReconcileKey(claim.key.namespace, name, resource=CLAIMS)] if name else ()


def _volumes_of_copies(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    for claim in data_sources.affected_copies(view, update):
        yield from _volumes_of(view, claim)


def _volumes_of(view: ClusterView, claim: ReconcileKey) -> Iterable[ReconcileKey]:
    volumes = view.by_index(VOLUMES, CLAIM, f"{claim.namespace}/{claim.name}")
    return [ReconcileKey("", volume.key.name, resource=VOLUMES) for volume in volumes]


REGISTRATION = ControllerRegistration(create=lambda _: VolumePopulator(), runs_in_plan=False)

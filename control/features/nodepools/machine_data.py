"""Knows which data each machine holds. Such a machine is never deleted (I12).

Volumes are indexed as they change, so an answer is as recent as the cache, and needs no scan.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1.core_pb2 import NodeSelectorTerm, PersistentVolume
from holdfast.api.features.machines import machines
from holdfast.api.features.nodepools import pools
from holdfast.api.features.volumes import moves, snapshots
from holdfast.api.kinds import CUSTOM
from holdfast.api.objects import affinity
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.control.cache.indexes import CLAIM, CLAIMS_AT, NODE, NODE_AT

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.store.commands import Key

_INDEXED = {
    claims.VOLUMES: "the data of persistentvolume/{0.name}",
    claims.CLAIMS: "the new volume of the claim {0.namespace}/{0.name}",
    moves.RESOURCE: "the data of volumemove/{0.name} ({0.namespace})",
    snapshots.CONTENTS: "the data of volumesnapshotcontent/{0.name}",
}
WATCHED = (claims.VOLUMES, claims.CLAIMS, moves.RESOURCE, CUSTOM, "pods", pools.CLAIMS)
_AREAS = ("zone", "region", "location")


class _Place(NamedTuple):
    value: str
    """A node's name, a label's value that `term` requires, or "" if it requires none."""
    term: bytes = b""
    """A serialized term of a volume's node affinity."""
    is_local: bool = False
    """Whether the data is known to be on a node, even if several match."""


class MachineDataIndex:
    """Exhaust `load` first. To keep it current, subscribe `update` to `WATCHED` before that."""

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._places: dict[Key, set[_Place]] = {}
        self._by_value: dict[str, dict[_Place, set[Key]]] = {}
        self._mounted: dict[str, set[str]] = {}

    def load(self) -> Iterator[None]:
        """Read the existing objects, and yield whenever the caller may pause."""
        for resource in _INDEXED:
            yield from map(self._index, (entry.key for entry in self._view.list(resource)))
        for claim in self._view.list(pools.CLAIMS):
            yield from map(self._note_mounts, [*self._view.by_index("pods", NODE, claim.key.name)])

    def update(self, updates: Iterable[CacheUpdate]) -> None:
        """Take in the changes of one commit."""
        for update in updates:
            key = update.entry.key
            if key.resource == "pods":
                self._note_mounts(update.entry)
            elif key.resource in _INDEXED:
                self._index(key)
            elif key.resource == pools.CLAIMS and update.new is None:
                self._mounted.pop(key.name, None)

    def reason(self, name: str) -> str:
        """Return why a machine must not be deleted, or ""."""
        return next((f"it holds {what}" for what in self._contents(name)), "")

    def host_path_volumes(self, name: str) -> list[str]:
        """Return the existing hostPath volumes without node affinity that a machine has mounted."""
        claim = self._view.get(pools.CLAIMS, "", name)
        stored = claim.message.status.hostPathVolumes if claim else ()
        names = sorted({*stored, *self._mounted.get(name, ())})
        volumes = (self._view.get(claims.VOLUMES, "", each) for each in names)
        return [each.key.name for each in volumes if each and _is_unplaced(each.message)]

    def _index(self, key: Key) -> None:
        for place in self._places.pop(key, ()):
            holders = self._by_value[place.value]
            holders[place].remove(key)
            if not holders[place]:
                del holders[place]
            if not holders:
                del self._by_value[place.value]
        if (entry := self._view.get(*key)) and (places := set(_places_of(entry))):
            self._places[key] = places
            for place in places:
                self._by_value.setdefault(place.value, {}).setdefault(place, set()).add(key)

    def _note_mounts(self, pod: CacheEntry) -> None:
        for claim in pod.listed[CLAIMS_AT]:
            if self._view.get(pools.CLAIMS, "", node := pod.indexed[NODE_AT]):
                for volume in self._view.by_index(claims.VOLUMES, CLAIM, claim):
                    if _is_unplaced(volume.message):
                        self._mounted.setdefault(node, set()).add(volume.key.name)

    def _contents(self, name: str) -> Iterator[str]:
        machine = self._view.get(machines.RESOURCE, "", name)
        if machine and machines.CONTROL in machine.message.status.roles:
            yield "the data of a control node"
        if entry := self._view.get(*replicated.POOL_KEY):
            pool = entry.message
            disks = (*pool.spec.disks, *(item.disk for item in pool.status.disks))
            if any(disk.node == name for disk in disks):
                yield "a disk of the storage pool"
            if any(monitor.node == name for monitor in pool.status.monitors):
                yield "a monitor of the storage pool"
        node = self._view.get("nodes", "", name)
        label_values = sorted(node.message.metadata.labels.values()) if node else []
        for value in (name, *label_values, ""):
            for place, keys in self._by_value.get(value, {}).items():
                if value == name or (node and place.term and self._selects(place, node)):
                    yield _INDEXED[min(keys).resource].format(min(keys))
        if node and (records := deleted.listed_in(node.message.metadata, is_node=True)):
            last = deleted.oldest_first(records)[-1]
            yield f"the deleted volume {last.name}, until that expires or is discarded"
        for volume in self.host_path_volumes(name):
            yield f"the data of persistentvolume/{volume}"

    def _selects(self, place: _Place, node: CacheEntry) -> bool:
        """CSI drivers of local disks have a label of their own, which only one node matches."""
        term = NodeSelectorTerm.FromString(place.term)

        def matches(entry: CacheEntry) -> bool:
            return affinity.term_matches(term, dict(entry.message.metadata.labels), entry.key.name)

        return matches(node) and (
            place.is_local
            or not any(each.key != node.key and matches(each) for each in self._view.list("nodes"))
        )


def _is_unplaced(volume: PersistentVolume) -> bool:
    has_affinity = volume.spec.nodeAffinity.required.nodeSelectorTerms
    return volume.spec.persistentVolumeSource.HasField("hostPath") and not has_affinity


def _places_of(entry: CacheEntry) -> Iterator[_Place]:
    resource, message = entry.key.resource, entry.message
    if resource == claims.VOLUMES:
        yield from _places_of_volume(message)
    elif resource == claims.CLAIMS:
        selected = message.metadata.annotations.get(claims.SELECTED_NODE)
        if selected and not message.spec.volumeName:
            yield _Place(selected)
    elif resource == snapshots.CONTENTS:
        if handle := snapshots.parse_local_handle(snapshots.read_content(message).handle):
            yield _Place(handle.node)
    elif not moves.is_finished(message):
        yield _Place(message.status.sourceNode)
        yield _Place(message.status.targetNode or message.spec.targetNode)


def _places_of_volume(volume: PersistentVolume) -> Iterator[_Place]:
    source = volume.spec.persistentVolumeSource
    is_local = source.HasField("local") or source.HasField("hostPath")
    for term in volume.spec.nodeAffinity.required.nodeSelectorTerms:
        rules = [
            r for r in (*term.matchFields, *term.matchExpressions) if not r.key.endswith(_AREAS)
        ]
        if rules or is_local:
            values = [value for rule in rules if rule.operator == "In" for value in rule.values]
            for value in values or [""]:
                yield _Place(value, term.SerializeToString(), is_local)

"""Deleted volumes: the data of built-in volumes, which outlives their PersistentVolumes by a week.

The data stays where it was, and gets a record beside it: on the node's disk, or with the monitors
of the storage pool. Using the volume removes that record, so a cluster that is restored to an
earlier state cannot erase live data. The Node or the StoragePool lists the records in an
annotation. To take a volume back or to erase it, the leader gives it a PersistentVolume again.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.storage import claims, directories, forgotten, replicated
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

FEATURE = "DeletedVolumes"
"""The `status.declaredFeatures` entry of nodes that keep deleted volumes."""
ANNOTATION = "holdfast.dev/deleted-volumes"
"""The annotation of a Node or of the StoragePool that lists its deleted volumes."""
NAMESPACE_UID = "holdfast.dev/namespace-uid"
"""A volume's annotation: the UID of the namespace of the claim that had it last."""
CLAIM_LABELS = "holdfast.dev/claim-labels"
"""A volume's annotation: what `labels_text` returns for the claim that had it last."""
ERASE = "holdfast.dev/erase-on-delete"
"""With the value "true" on a claim, and from there on its volume, the data is not kept."""
VARIABLES_TYPE = "holdfast.dev/volume-variables"
"""The type of the Secrets that keep an application's stored variables with each of its volumes."""
KEEP_DAYS = 7
KEEP_S = KEEP_DAYS * 86400
KEPT_MAX, BYTES_MAX = 200, 96 << 10
"""The most deleted volumes on one node or in the pool, and the most bytes of their records."""

_DISCARDED = "discarded"
"""The UID in the `claimRef` of a volume that somebody wants erased. No claim has it."""
_POOL_HANDLE = re.compile(r"(block|shared)-[a-z0-9-]{1,100}(_[0-9a-f]{1,16})?")
_WORD = re.compile(r"[A-Za-z0-9.,+-]{0,253}")
_LABELS_BYTES_MAX = 1024
_LABELS = re.compile(f"[A-Za-z0-9.,/=_-]{{0,{_LABELS_BYTES_MAX}}}")
_NAMED_MAX = 10
_HELM_PREFIX = "meta.helm.sh/"
_TIME_MAX, _SIZE_MAX = 1 << 35, 1 << 62


class DeletionState(StrEnum):
    """How far the deletion of a volume is."""

    DELETING = "Deleting"
    """It still has its PersistentVolume, because its node or the pool has yet to record it."""
    DELETED = "Deleted"
    ERASING = "Erasing"


class ReclaimOutcome(StrEnum):
    """What becomes of a volume's data when its claim is deleted."""

    KEPT = "Kept"
    """It becomes a deleted volume."""
    RETAINED = "Retained"
    """Its PersistentVolume stays."""
    ERASED = "Erased"
    NO_ROOM = "NoRoom"
    """It would be kept, but its disk or the storage pool is so full that it is erased at once."""


class DeletionRecord(NamedTuple):
    """What is needed to take a deleted volume back."""

    handle: str
    """The name of its directory, or its CSI handle in the storage pool."""
    deleted_at: int
    """In Unix seconds."""
    namespace: str
    namespace_uid: str
    """It is empty if it is unknown, and then only administrators see the volume."""
    claim: str
    size: str
    storage_class: str
    access_modes: str
    """Separated by commas."""
    volume_mode: str
    used_bytes: int = 0
    """The space that it takes on a node's disk, or 0 if that was not measured."""
    claim_labels: str = ""
    """The result of `labels_text`."""

    @property
    def is_local(self) -> bool:
        """Whether it is a directory on a node."""
        return bool(forgotten.DIRECTORY.fullmatch(self.handle))

    @property
    def name(self) -> str:
        """The name under which the volume was created."""
        return self.handle if self.is_local else self.handle.partition("-")[2].partition("_")[0]

    @property
    def expires_at(self) -> int:
        """When it is erased at the latest, in Unix seconds."""
        return self.deleted_at + KEEP_S


def way_back(namespace: str) -> str:
    """Return the sentence for a user who deletes claims in this namespace."""
    return (
        f"Deleted built-in volumes stay for {KEEP_DAYS} days, unless the disk fills: `holdfast "
        f"volume list -n {namespace}` shows them, and `holdfast volume adopt VOLUME -n "
        f"{namespace}` takes one back."
    )


def no_room(names: Sequence[str]) -> str:
    """Return the clause about claims whose outcome is `ReclaimOutcome.NO_ROOM`."""
    listed = join_first(names, _NAMED_MAX)
    return f"the storage is nearly full, so the data of {listed} is erased at once, and for good"


def is_temporary(claim: core.PersistentVolumeClaim) -> bool:
    """Return whether a claim wants its data erased, or is that of a generic ephemeral volume."""
    meta = claim.metadata
    # A pod also owns a claim that its StatefulSet gives up, but that name ends with the pod's.
    return meta.annotations.get(ERASE) == "true" or any(
        owner.kind == "Pod"
        and meta.name.startswith(f"{owner.name}-")
        and not meta.name.endswith(f"-{owner.name}")
        for owner in meta.ownerReferences
    )


def labels_text(claim: core.PersistentVolumeClaim) -> str:
    """Return as many of a claim's labels as fit, and Helm's annotations, as in "a=1,b=2".

    By these, `deploy`, Helm and backups recognize the claim as theirs when it is created again.
    """
    meta, items = claim.metadata, list[str]()
    helm = [item for item in meta.annotations.items() if item[0].startswith(_HELM_PREFIX)]
    for key, value in (*sorted(helm), *sorted(meta.labels.items())):
        if "," not in value and _LABELS.fullmatch(",".join([*items, f"{key}={value}"])):
            items.append(f"{key}={value}")
    return ",".join(items)


def restore_labels(meta: ObjectMeta, text: str) -> None:
    """Give a claim what `labels_text` has returned for its predecessor."""
    for key, _, value in (item.partition("=") for item in text.split(",") if item):
        (meta.annotations if key.startswith(_HELM_PREFIX) else meta.labels)[key] = value


def is_kept(volume: core.PersistentVolume) -> bool:
    """Return whether the reclaim policy Delete makes this a deleted volume, and erases nothing."""
    reference = volume.spec.claimRef
    is_helper = reference.namespace == "kube-system" and reference.name.startswith(
        (claims.MOVE_HELPER_PREFIX, claims.RESTORE_HELPER_PREFIX)
    )
    is_temporary = is_helper or volume.metadata.annotations.get(ERASE) == "true"
    return bool(handle_of(volume)) and not (is_temporary or is_discarded(volume))


def outcome_of(volume: core.PersistentVolume) -> ReclaimOutcome:
    """Return what deleting the volume's claim would do."""
    deletes = volume.spec.persistentVolumeReclaimPolicy == "Delete"
    if not (deletes and claims.is_provisioned(volume)) or claims.may_share_data(volume):
        return ReclaimOutcome.RETAINED
    return ReclaimOutcome.KEPT if is_kept(volume) else ReclaimOutcome.ERASED


def is_discarded(volume: core.PersistentVolume) -> bool:
    """Return whether `discard` was applied to the volume."""
    return volume.spec.claimRef.uid == _DISCARDED


def discard(volume: core.PersistentVolume) -> None:
    """Change a volume that no claim uses, so that its reclaim policy erases it at once (I12)."""
    volume.metadata.annotations.pop(forgotten.ADOPT_FOR, None)
    volume.spec.persistentVolumeReclaimPolicy = "Delete"
    reference = volume.spec.claimRef
    reference.namespace = reference.namespace or "default"
    reference.name = reference.name or volume.metadata.name
    reference.uid = _DISCARDED


def handle_of(volume: core.PersistentVolume) -> str:
    """Return the directory or the CSI handle of a volume that Holdfast has created, or else ""."""
    source = volume.spec.persistentVolumeSource
    if claims.is_builtin(volume):
        return source.local.path if forgotten.DIRECTORY.fullmatch(source.local.path) else ""
    is_ours = replicated.is_replicated(volume) and claims.is_deletable(volume)
    return source.csi.volumeHandle if is_ours else ""


def record_of(volume: core.PersistentVolume, now: float) -> DeletionRecord:
    """Return the record of a volume that is deleted now."""
    spec, size = volume.spec, volume.spec.capacity.get("storage")
    words = (
        spec.claimRef.namespace,
        volume.metadata.annotations.get(NAMESPACE_UID, ""),
        spec.claimRef.name,
        size.string if size else "",
        spec.storageClassName,
        ",".join(spec.accessModes),
        spec.volumeMode,
    )
    valid = [word if _WORD.fullmatch(word) else "" for word in words]
    labels = volume.metadata.annotations.get(CLAIM_LABELS, "")
    labels = labels if _LABELS.fullmatch(labels) else ""
    return DeletionRecord._make([handle_of(volume), int(now), *valid, 0, labels])


def build_volume(record: DeletionRecord, name: str, node: str) -> core.PersistentVolume:
    """Return a PersistentVolume for the data, with the name but not the UID of its former claim."""
    from holdfast.api.core.v1.core_pb2 import PersistentVolume  # The CLI starts without it.

    if record.is_local:
        volume = directories.build_volume(name, record.handle, node)
        volume.metadata.annotations[directories.ANNOTATION] = directories.DirectoryState.CREATED
    else:
        volume = PersistentVolume()
        volume.metadata.name = name
        volume.metadata.annotations[claims.PROVISIONED_BY] = replicated.DRIVER
        volume.metadata.finalizers.append(claims.PROVISIONER_FINALIZER)
        source = volume.spec.persistentVolumeSource.csi
        source.driver, source.volumeHandle = replicated.DRIVER, record.handle
    volume.metadata.annotations[NAMESPACE_UID] = record.namespace_uid
    volume.metadata.annotations[CLAIM_LABELS] = record.claim_labels
    spec = volume.spec
    spec.capacity.get_or_create("storage").string = record.size or "1Gi"
    spec.accessModes.extend((record.access_modes or "ReadWriteOnce").split(","))
    spec.storageClassName = record.storage_class
    spec.volumeMode = record.volume_mode or "Filesystem"
    spec.persistentVolumeReclaimPolicy = "Delete"
    spec.claimRef.namespace, spec.claimRef.name = record.namespace, record.claim
    return volume


def oldest_first(records: Iterable[DeletionRecord]) -> list[DeletionRecord]:
    """Return the records in the order in which their volumes give way."""
    return sorted(records, key=lambda record: (record.deleted_at, record.handle))


def within_limits(records: Iterable[DeletionRecord]) -> list[DeletionRecord]:
    """Return the records that one node or the pool may keep, oldest first.

    The namespace with the most gives up its oldest, so that one team cannot displace another's.
    """
    kept = oldest_first(records)
    counts = Counter(record.namespace for record in kept)
    size_bytes = len(encode(kept))
    while len(kept) > KEPT_MAX or size_bytes > BYTES_MAX:
        largest = max(kept, key=lambda record: counts[record.namespace])
        kept.remove(largest)
        counts[largest.namespace] -= 1
        size_bytes -= len(encode([largest])) - 1
    return kept


def due(records: Iterable[DeletionRecord], now: float) -> list[DeletionRecord]:
    """Return the volumes to erase, oldest first, because of their age or their number."""
    ordered = oldest_first(records)
    kept = set(within_limits(record for record in ordered if now < record.expires_at))
    return [record for record in ordered if record not in kept]


def encode(records: Iterable[DeletionRecord]) -> str:
    """Return the records as text, or "" if there are none."""
    rows = list(records)
    return json.dumps(rows, separators=(",", ":")) if rows else ""


def decode(text: str) -> list[DeletionRecord]:
    """Return the valid records in a text, which is untrusted."""
    try:
        rows = json.loads(text) if 0 < len(text) <= BYTES_MAX else None
    except (ValueError, RecursionError):
        return []
    return [*filter(None, map(_parse, rows[:KEPT_MAX]))] if isinstance(rows, list) else []


def listed_in(meta: ObjectMeta, *, is_node: bool) -> list[DeletionRecord]:
    """Return what a Node or the StoragePool lists. A node cannot speak for the pool (I9)."""
    records = decode(meta.annotations.get(ANNOTATION, ""))
    return [record for record in records if record.is_local == is_node]


def _parse(row: object) -> DeletionRecord | None:
    try:
        record = DeletionRecord(*row) if isinstance(row, list) else None
    except TypeError:
        return None
    match record:
        case [str(handle), int(deleted_at), *words, int(used_bytes), str(labels)] if (
            (forgotten.DIRECTORY.fullmatch(handle) or _POOL_HANDLE.fullmatch(handle))
            and all(isinstance(word, str) and _WORD.fullmatch(word) for word in words)
            and 0 <= deleted_at < _TIME_MAX
            and 0 <= used_bytes < _SIZE_MAX
            and _LABELS.fullmatch(labels)
        ):
            return record
    return None

"""Selection of a PersistentVolume for a claim: the smallest one that satisfies it.

Source: FindMatchingVolume in component-helpers, and checkVolumeSatisfyClaim in Kubernetes' volume
controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.kinds.columns.storage import class_of
from holdfast.api.objects import affinity
from holdfast.api.objects.storage import claims
from holdfast.api.values import quantity

if TYPE_CHECKING:
    from fractions import Fraction

    from holdfast.api.core.v1 import core_pb2 as core

STORAGE = "storage"


def find_best_volume(
    claim: core.PersistentVolumeClaim, volumes: Iterable[core.PersistentVolume]
) -> core.PersistentVolume | None:
    """Return the volume for a claim that names none, or None if no volume matches.

    A volume reserved for the claim wins. Otherwise the free volume with the fewest access modes is
    chosen, and among those the smallest.
    """
    has_selector = claim.spec.HasField("selector")
    selector = selectors.from_message(claim.spec.selector) if has_selector else selectors.EVERYTHING
    candidates: list[tuple[int, Fraction, str, core.PersistentVolume]] = []
    for volume in volumes:
        if volume.spec.HasField("claimRef"):
            if claims.refers_to(volume, claim) and not mismatch_reason(claim, volume):
                return volume
            continue
        if mismatch_reason(claim, volume) or not selector.matches(volume.metadata.labels):
            continue
        if claims.source_kind(claim) not in (None, claims.FROM_BACKUP):
            continue  # Only a backup can be restored into an existing volume.
        rank = (len(volume.spec.accessModes), capacity_bytes(volume), volume.metadata.name)
        candidates.append((*rank, volume))
    return min(candidates, key=lambda candidate: candidate[:3])[3] if candidates else None


def mismatch_reason(claim: core.PersistentVolumeClaim, volume: core.PersistentVolume) -> str:
    """Return why the volume does not satisfy the claim, or "".

    Labels are not checked, because a claim may name a volume directly.
    """
    if volume.metadata.HasField("deletionTimestamp"):
        return "the volume is being deleted"
    if capacity_bytes(volume) < requested_bytes(claim):
        return "requested PV is too small"
    reserved = claims.refers_to(volume, claim)
    if not reserved and class_of(volume) != class_of(claim):
        return "storageClassName does not match"
    if not reserved and volume.spec.volumeAttributesClassName != (
        claim.spec.volumeAttributesClassName
    ):
        return "volumeAttributesClassName does not match"
    if (volume.spec.volumeMode or "Filesystem") != (claim.spec.volumeMode or "Filesystem"):
        return "incompatible volumeMode"
    if not set(claim.spec.accessModes) <= set(volume.spec.accessModes):
        return "incompatible accessMode"
    return ""


def matches_node_affinity(
    volume: core.PersistentVolume, labels: Mapping[str, str], node: str
) -> bool:
    """Return whether a node with these labels and this name matches the volume's node affinity."""
    if not volume.spec.nodeAffinity.HasField("required"):
        return True
    terms = volume.spec.nodeAffinity.required.nodeSelectorTerms
    return any(affinity.term_matches(term, labels, node) for term in terms)


def requested_bytes(claim: core.PersistentVolumeClaim) -> Fraction:
    """Return the number of bytes that the claim requests."""
    size = claim.spec.resources.requests.get(STORAGE)
    return quantity.parse(size.string if size else "0")


def capacity_bytes(volume: core.PersistentVolume) -> Fraction:
    """Return the volume's capacity in bytes."""
    size = volume.spec.capacity.get(STORAGE)
    return quantity.parse(size.string if size else "0")

"""Diagnoses VolumeSnapshots, and the claims that are copies of snapshots or of other claims.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import data_sources
from holdfast.control.features.volumes.snapshots import populator
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext, format_names

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine a VolumeSnapshot."""
    diagnosis = Diagnosis(summary="it is ready to use")
    snapshot = snapshots.read_snapshot(entry.message)
    content_entry = context.cluster.get(snapshots.CONTENTS, "", snapshot.content)
    content = snapshots.read_content(content_entry.message) if content_entry else None
    if content is not None and not content.is_bound_to(snapshot.metadata):
        content = None
    if snapshot.metadata.HasField("deletionTimestamp"):
        if copies := data_sources.copies_of(context, claims.FROM_SNAPSHOT, *entry.key[1:]):
            names = format_names(copy.key.name for copy in copies)
            diagnosis.add(f"it is deleted once these claims have their data: {names}")
        elif content is not None and (error := content.status.get("error")):
            diagnosis.add(f"its data cannot be deleted: {error.get('message', '')}")
    elif snapshot.error:
        diagnosis.add(f"it is not ready: {snapshot.error}")
    elif not snapshot.is_ready:
        driver = f'the driver "{content.driver}"' if content else "the snapshot controller"
        diagnosis.add(f"it waits for {driver}")
    if content is not None and content.driver == claims.LOCAL:
        _check_node(context, content.handle, diagnosis)
    return diagnosis


def _check_node(context: DiagnosisContext, handle: str, diagnosis: Diagnosis) -> None:
    if place := snapshots.parse_local_handle(handle):
        diagnosis.summary += f", on the node {place.node}"
        node = context.cluster.get("nodes", "", place.node)
        if node is None or not readiness.node_ready(node.message):
            state = "not ready" if node else "no longer in the cluster"
            diagnosis.add(f"its data is on the node {place.node}, which is {state}")


def add_copy_progress(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report a bound claim whose built-in volume still waits for the copy of its source."""
    claim = entry.message
    if not (claims.is_copy(claim) and data_sources.awaits_data(context.cluster, claim)):
        return
    source = claim.spec.dataSource
    text = f'it is being filled from the {source.kind} "{source.name}"'
    failure = context.recent_warnings(entry).get(populator.FAILED)
    diagnosis.add(f"{text}, which has failed: {failure}" if failure else text)

"""Leads from a claim that is gone, or that has come back empty, to its deleted volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import shell_line
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.api.values.times import time_text
from holdfast.control.controllers.persistentvolume import lifecycle
from holdfast.control.features.volumes import deleted_volumes
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.storage.deleted import DeletionRecord
    from holdfast.control.cache import CacheEntry


def add_to_missing_claim(
    context: DiagnosisContext, namespace: str, name: str, diagnosis: Diagnosis
) -> None:
    """Propose to take back the volume of a claim that a pod needs."""
    if record := _find(context, namespace, name):
        diagnosis.suggest(
            f'the claim "{name}" was deleted; take it back with its data before '
            f"{time_text(record.expires_at)}",
            _adoption(record),
        )


def add_to_claim(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Note that an earlier claim of this name has left data behind."""
    record = None if entry.is_deleting else _find(context, entry.key.namespace, entry.key.name)
    if record:
        diagnosis.note(
            "DeletedVolumeKept",
            f"an earlier volume of this claim was deleted at {time_text(record.deleted_at)}, and "
            f"its data stays until {time_text(record.expires_at)}",
            "if you want that data in place of the present data, take it back",
            _adoption(record),
        )


def add_to_volume(
    context: DiagnosisContext, entry: CacheEntry[core.PersistentVolume], diagnosis: Diagnosis
) -> None:
    """Note why the deletion of a PersistentVolume waits for its node's upgrade."""
    if lifecycle.awaits_upgrade(context.cluster, entry.message):
        diagnosis.note(
            "AgentOutdated",
            f"the agent of node {node_of(entry.message)} would erase its data, so it waits until "
            "that node is upgraded",
            "if nobody needs the data, discard it",
            shell_line("holdfast", "volume", "discard", entry.key.name),
        )


def _adoption(record: DeletionRecord) -> str:
    return shell_line("holdfast", "volume", "adopt", record.name, "-n", record.namespace)


def _find(context: DiagnosisContext, namespace: str, name: str) -> DeletionRecord | None:
    if context.is_brief or not context.may("list", claims.CLAIMS, namespace):
        return None
    return context.once(_newest_by_claim, namespace).get(name)


def _newest_by_claim(context: DiagnosisContext, namespace: str) -> dict[str, DeletionRecord]:
    records = deleted.oldest_first(_records(context, namespace))
    return {record.claim: record for record in records}


def _records(context: DiagnosisContext, namespace: str) -> Iterator[DeletionRecord]:
    view = context.cluster
    for holder in context.once(_holders):
        if f'"{namespace}"' in holder.message.metadata.annotations.get(deleted.ANNOTATION, ""):
            for record, *_ in deleted_volumes.held_by(view, holder):
                if record.namespace == namespace and deleted_volumes.has_namespace(view, record):
                    yield record


def _holders(context: DiagnosisContext) -> list[CacheEntry]:
    entries: list[CacheEntry] = [
        *context.cluster.list("nodes"),
        *context.cluster.list(replicated.POOLS),
    ]
    return [each for each in entries if deleted.ANNOTATION in each.message.metadata.annotations]

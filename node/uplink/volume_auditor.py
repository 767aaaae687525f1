"""Compares the built-in volumes on the node's disk with those in the cluster.

It reports the volumes that the cluster has forgotten on the Node, and one that has gone back in
time on its PersistentVolume. `volumemanager.ledger` describes how the latter is recognized. A
deleted volume that has a PersistentVolume again loses its record. A node without volumes makes no
requests.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Mapping
from pathlib import Path

import structlog

from holdfast.api.client import Client, Event, EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage import claims, directories, forgotten
from holdfast.api.objects.storage.forgotten import RememberedVolume
from holdfast.node.volumemanager import deletion_records, ledger
from holdfast.node.volumemanager.ledger import LedgerEntry, LedgerState, VolumeDirectories
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.process.side_work import log_failure

INTERVAL_S = 20.0
RECORD_EVERY_S = 55
"""The least time between two records of a volume's use. A younger snapshot may go unnoticed."""
SETTLE_S = 15.0
"""How long a directory must be without a volume, so that a deletion or a move is not listed."""
_LOST_RACES = (Reason.NOT_FOUND, Reason.CONFLICT, Reason.FORBIDDEN)
"""The volume is gone, has changed, or has moved to another node."""

log = structlog.get_logger()


class VolumeAuditor:
    """Audits one node. `data` is the agent's directory, and `clock` returns Unix seconds.

    `expect_volumes` starts the watch of the node's volumes, which also deletes a discarded one.
    """

    def __init__(
        self, node: str, data: Path, clock: Callable[[], float], expect_volumes: Callable[[], None]
    ) -> None:
        self._node = node
        self._data = data
        self._clock = clock
        self._expect_volumes = expect_volumes
        self._entries: ledger.Ledger = {}
        self._saved: ledger.Ledger | None = None  # None until the file has been read.
        self._removed: dict[str, LedgerState] = {}
        self._unknown_since: dict[str, float] = {}
        self._published = ""
        self._is_due = asyncio.Event()

    def observe_node(self, node: core.Node) -> None:
        """Note what the Node lists."""
        self._published = node.metadata.annotations.get(forgotten.ANNOTATION, "")

    def observe_volumes(self, batch: list[Event]) -> None:
        """Handle events of the node's volumes."""
        for event in batch:
            if not claims.is_builtin(volume := event.object):
                continue
            name, entry = forgotten.directory_of(volume), None
            if event.type is EventType.DELETED:
                # A volume that has moved or was forgotten vanishes without a deletionTimestamp.
                is_deleted = volume.metadata.HasField("deletionTimestamp")
                is_kept = is_deleted and volume.spec.persistentVolumeReclaimPolicy != "Delete"
                self._removed[name] = LedgerState.RETAINED if is_kept else LedgerState.UNTRACKED
            else:
                entry = self._entries.get(name)
            if entry is None or entry.state is not LedgerState.TRACKED:
                self._is_due.set()

    async def run(self, client: Client, pace: Callable[[], float]) -> None:
        """Run until cancelled. `pace` returns the factor for all intervals."""
        while True:
            self._is_due.clear()
            with log_failure("volumes were not audited"):
                try:
                    await self.audit(client, pace())
                except (ApiError, OSError) as error:
                    log.info("volumes were not audited", why=str(error))
            await wait_for_event(self._is_due, INTERVAL_S * pace())

    async def audit(self, client: Client, pace: float = 1.0) -> None:
        """Compare once. Raises ApiError or OSError."""
        if self._saved is None:
            self._entries = await asyncio.to_thread(ledger.read, self._data)
            self._saved = dict(self._entries)
        disk = await asyncio.to_thread(ledger.scan, self._data)
        if not (disk.present or self._entries or self._published):
            self._removed.clear()
            return
        self._expect_volumes()
        records = await asyncio.to_thread(deletion_records.read, self._data)
        self._apply_removals()  # The list must be newer than these events.
        listed = await client.list(claims.VOLUMES, fields=f"spec.nodeName={self._node}")
        by_directory = {forgotten.directory_of(volume): volume for volume in listed.objects}
        volumes = {
            name: volume
            for name, volume in by_directory.items()
            if claims.is_builtin(volume) and forgotten.DIRECTORY.fullmatch(name)
        }
        self._entries = ledger.updated(self._entries, volumes, disk.present, int(self._clock()))
        for record in records:
            volume = volumes.get(record.handle)
            if volume is not None and not volume.metadata.HasField("deletionTimestamp"):
                await asyncio.to_thread(
                    deletion_records.take_back, self._data, record.handle, record
                )
        await self._publish(client, disk, {*by_directory, *(record.handle for record in records)})
        await self._record_use(client, disk, volumes, RECORD_EVERY_S * pace)

    def _apply_removals(self) -> None:
        for name, state in self._removed.items():
            entry = self._entries.get(name) or LedgerEntry(RememberedVolume(name))
            self._entries[name] = entry._replace(state=state)
        self._removed.clear()

    async def _publish(self, client: Client, disk: VolumeDirectories, known: set[str]) -> None:
        """List the forgotten volumes. One that a forgotten pod still uses must not be adopted."""
        now, origins = self._clock(), []
        unknown = sorted(disk.present.difference(known, disk.linked, disk.arriving))
        self._unknown_since = {name: self._unknown_since.get(name, now) for name in unknown}
        for name, since in self._unknown_since.items():
            entry = self._entries.get(name) or LedgerEntry(RememberedVolume(name))
            has_lasted = now >= since + SETTLE_S or f'"{name}"' in self._published
            if has_lasted and entry.state is not LedgerState.RETAINED:
                origins.append(entry.origin)
        if (text := forgotten.encode(origins)) != self._published:
            body = json.dumps({"metadata": {"annotations": {forgotten.ANNOTATION: text or None}}})
            await client.patch(
                "nodes", self._node, "", "merge", body.encode(), subresource="status"
            )

    async def _record_use(
        self,
        client: Client,
        disk: VolumeDirectories,
        volumes: Mapping[str, core.PersistentVolume],
        every_s: float,
    ) -> None:
        now, changes = int(self._clock()), []
        for name in sorted(disk.present.intersection(volumes)):
            entry, volume = self._entries[name], volumes[name]
            on_disk, in_cluster = entry.origin.used_at, directories.used_at(volume)
            if on_disk < in_cluster:
                # The disk keeps its time, which is the evidence, until the cluster has the report.
                log.warning("volume has gone back in time", volume=name, by_s=in_cluster - on_disk)
                changes.append(_annotated(volume, on_disk, f"{on_disk},{in_cluster}"))
            elif name in disk.linked and abs(now - on_disk) >= every_s:
                used_at = max(now, on_disk + 1)  # The machine's clock may have been set back.
                self._entries[name] = entry._replace(origin=entry.origin._replace(used_at=used_at))
                changes.append(_annotated(volume, used_at))
        if self._entries != self._saved:
            await asyncio.to_thread(ledger.write, self._data, self._entries)
            self._saved = dict(self._entries)
        for volume in changes:
            with tolerating(*_LOST_RACES):
                await client.update(claims.VOLUMES, volume)


def _annotated(
    volume: core.PersistentVolume, used_at: int, lost_period: str = ""
) -> core.PersistentVolume:
    copy = copy_of(volume)
    copy.metadata.annotations[directories.USED_AT] = str(used_at)
    if lost_period:
        copy.metadata.annotations[directories.REWOUND] = lost_period
    return copy

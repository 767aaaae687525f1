"""Takes the files that a node's restic saves, and adds their checked contents to the repository.

No file of a node is stored as it is. A false index or blob could otherwise take the place of data
that earlier backups need, and a false tree could refer to the data of another claim.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from holdfast.api.features.backups.restic.repository import DATA
from holdfast.api.rpc.v1.repository_relay_pb2 import RelayOutput
from holdfast.control.features.backups.relay import blobs, encoding
from holdfast.control.features.backups.relay.encoding import BlobHandle

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeBackup
    from holdfast.control.features.backups.relay.view import TaskRepository

BLOBS_MAX = 20_000_000
KEPT_BYTES_MAX = 2 << 30
"""The limit for the node's index and snapshot files, which its next run of restic reads."""
SNAPSHOTS_PER_VOLUME_MAX = 4


class TaskUploads:
    """The writes of one backup task."""

    def __init__(
        self,
        request: VolumeBackup,
        view: TaskRepository,
        writer: blobs.BlobWriter,
        clock: Callable[[], datetime],
    ) -> None:
        self._request = request
        self._view = view
        self._writer = writer
        self._clock = clock
        self._received: dict[BlobHandle, Sequence[BlobHandle]] = {}
        """The blobs that the node has sent, with those that each refers to."""
        self._kept_bytes = self._added_bytes = 0
        self._snapshots_left = SNAPSHOTS_PER_VOLUME_MAX * len(request.volumes)

    def save(self, directory: str, data: bytes) -> RelayOutput.Saved | None:
        """Take a file, and return the new snapshot if it is one.

        Raises ValueError if the file is invalid or not allowed, and ResticError or OSError.
        """
        if directory == "data":
            self._save_pack(data)
            return None
        if directory not in ("index", "snapshots"):
            raise ValueError("a backup may save only data, indexes and snapshots")
        self._kept_bytes += len(data)
        if self._kept_bytes > KEPT_BYTES_MAX:
            raise ValueError(f"its index exceeds {KEPT_BYTES_MAX} bytes")
        alias = self._view.keep(directory, data)
        return self._save_snapshot(alias, data) if directory == "snapshots" else None

    def _save_pack(self, data: bytes) -> None:
        checked = [blobs.check(*blob) for blob in encoding.decode_pack(self._view.key, data)]
        if self._view.version == 1 and any(blob.entry.uncompressed_length for blob in checked):
            raise ValueError("the repository's format has no compression")
        if len(self._received) + len(checked) > BLOBS_MAX:
            raise ValueError(f"it has more than {BLOBS_MAX} new blobs")
        self._added_bytes += self._writer.add(checked)
        self._received.update((blob.entry.handle, blob.references) for blob in checked)

    def _save_snapshot(self, alias: str, data: bytes) -> RelayOutput.Saved:
        sent = encoding.decode_document(self._view.key, data)
        claim, root = sent["hostname"], encoding.root_of(sent)
        if all(volume.location.claim != claim for volume in self._request.volumes):
            raise ValueError("a snapshot is not of one of the task's claims")
        self._snapshots_left -= 1
        if self._snapshots_left < 0:
            raise ValueError(f"it has more than {SNAPSHOTS_PER_VOLUME_MAX} snapshots per claim")
        self._require_complete(root)
        snapshot = {
            "time": self._clock(),
            "tree": root.id.hex(),
            "paths": [f"/{DATA}"],
            "hostname": claim,
            "tags": list(self._request.tags),
        }
        name = self._writer.commit(snapshot)
        added_bytes, self._added_bytes = self._added_bytes, 0
        return RelayOutput.Saved(alias=alias, id=name, claim=claim, added_bytes=added_bytes)

    def _require_complete(self, root: BlobHandle) -> None:
        seen, waiting = set(), [root]
        while waiting:
            handle = waiting.pop()
            if handle in seen or handle in self._view.granted:
                continue
            if handle not in self._received:
                raise ValueError("a snapshot refers to data that the node has not sent")
            seen.add(handle)
            waiting += self._received[handle]

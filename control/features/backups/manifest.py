"""The manifest, which is the last snapshot of a backup and commits it.

It holds the completed Backup as JSON. restic saves a truncated input as a good snapshot, but
truncated JSON cannot be parsed. A backup exists if its manifest can be parsed and the repository
still has the snapshot of its objects. Deletion removes those two first, so neither a late commit of
a former leader nor an interrupted deletion can leave a backup without its data.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

import orjson

from holdfast.api.backups.v1.backups_pb2 import Backup
from holdfast.api.codec.decode import from_json
from holdfast.api.codec.encode import to_json
from holdfast.api.errors import ApiError
from holdfast.api.features.backups.backups import BackupPhase
from holdfast.api.values import names

FILE_NAME = "backup.json"
TAG = "manifest"
BYTES_MAX = 4 << 20
FORMAT = 1
_BACKUP_ID = re.compile(r"[0-9a-f]{32}")
_SNAPSHOT_ID = re.compile(r"[0-9a-f]{64}")


def id_tag(backup_id: str) -> str:
    """Return the tag that all snapshots of a backup have."""
    return f"id={backup_id}"


def tags(backup: Backup) -> list[str]:
    """Return the tags of a backup's snapshots. The name is for people who use restic."""
    return [id_tag(backup.status.id), f"backup={backup.metadata.name}"]


def is_snapshot_id(text: str) -> bool:
    """Return whether a text is the full ID of a restic snapshot."""
    return _SNAPSHOT_ID.fullmatch(text) is not None


def encode(backup: Backup) -> bytes:
    """Return the manifest of a completed backup."""
    portable = Backup(spec=backup.spec, status=backup.status)
    portable.metadata.name = backup.metadata.name
    return orjson.dumps({"format": FORMAT, "backup": to_json(portable)}, option=orjson.OPT_INDENT_2)


def decode(data: bytes) -> Backup | None:
    """Return the backup that a manifest commits, or None if it is not a complete, valid manifest.

    Names and IDs are checked, because they become parts of paths and of restic's arguments.
    """
    try:
        document = orjson.loads(data)
        if not isinstance(document, dict) or document.get("format") != FORMAT:
            return None
        decoded, _ = from_json(Backup, document.get("backup"), strict=False)
    except (ValueError, ApiError):
        return None
    backup = Backup(spec=decoded.spec, status=decoded.status)
    backup.metadata.name = decoded.metadata.name
    status = backup.status
    snapshots = [status.objectsSnapshot, *(volume.snapshot for volume in status.volumes)]
    snapshots += [status.clusterSnapshot] if status.clusterSnapshot else []
    snapshots += filter(None, (volume.baseSnapshot for volume in status.volumes))
    snapshots += status.imageSnapshots.values()
    is_valid = (
        status.phase == BackupPhase.COMPLETED
        and status.cluster
        and _BACKUP_ID.fullmatch(status.id)
        and all(map(is_snapshot_id, snapshots))
        and not names.subdomain(backup.metadata.name)
        and not any(names.label(volume.namespace) for volume in status.volumes)
    )
    return backup if is_valid else None

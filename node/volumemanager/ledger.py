"""The node's own record of its built-in volumes, which shows when it or the cluster has gone back.

The file is beside the volumes, so a disk's snapshot holds both from the same moment, and nothing is
written into a volume (I13). While a pod uses a volume, the node records the time first here, and
only after an fsync on the PersistentVolume. A power cut can therefore leave the cluster behind the
disk, but never ahead of it. If the cluster is ahead, the disk was restored.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.storage import directories, forgotten, matching
from holdfast.api.objects.storage.forgotten import RememberedVolume
from holdfast.node.volumemanager import pvc
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

FILE = ".ledger"


class LedgerState(StrEnum):
    """What the cluster last said about a volume."""

    TRACKED = "tracked"
    """It is on this node, so its time of use in the cluster is one that this disk has recorded."""
    UNTRACKED = "untracked"
    """It has no directory, or may have been on another node since."""
    RETAINED = "retained"
    """Somebody has deleted its object, and chosen to keep the data."""


class LedgerEntry(NamedTuple):
    """The record of one volume."""

    origin: RememberedVolume
    state: LedgerState = LedgerState.UNTRACKED


Ledger = dict[str, LedgerEntry]
"""The entries by directory."""


class VolumeDirectories(NamedTuple):
    """The names of the volumes on the disk."""

    present: frozenset[str]
    linked: frozenset[str]
    """Those that a pod uses."""
    arriving: frozenset[str]
    """Those that a move is bringing to this node."""


def scan(data: Path) -> VolumeDirectories:
    """Look at the agent's directory. Blocks, and raises OSError."""
    parent = pvc.volumes_dir(data)
    names = [path.name for path in parent.glob("*") if path.is_dir()]
    present = frozenset(filter(forgotten.DIRECTORY.fullmatch, names))
    links = (data / "pods").glob(f"*/volumes/{pvc.LINKS}/*") if present else ()
    moves = (path.name.removeprefix(".move-") for path in parent.glob(".move-*"))
    return VolumeDirectories(
        present,
        present.intersection(pvc.target(link).name for link in links),
        frozenset(name.partition("_")[0] for name in moves),
    )


def read(data: Path) -> Ledger:
    """Return the entries. A missing or damaged file has none. Blocks."""
    try:
        rows = json.loads((pvc.volumes_dir(data) / FILE).read_bytes())
        parsed = [(RememberedVolume.parse(origin), LedgerState(state)) for origin, state in rows]
    except (OSError, ValueError, TypeError):
        return {}
    return {origin.directory: LedgerEntry(origin, state) for origin, state in parsed if origin}


def write(data: Path, entries: Ledger) -> None:
    """Replace the file durably. Blocks, and raises OSError."""
    path = pvc.volumes_dir(data) / FILE
    if entries:
        content = json.dumps([*entries.values()]).encode()
        atomic_files.write(path, content, atomic_files.Durability.NEW)
    else:
        path.unlink(missing_ok=True)


def updated(
    entries: Ledger,
    volumes: Mapping[str, core.PersistentVolume],
    present: Collection[str],
    now: int,
) -> Ledger:
    """Return the entries after the cluster has listed this node's built-in volumes by directory."""
    result = {
        name: entry if entry.state is LedgerState.RETAINED else LedgerEntry(entry.origin)
        for name, entry in entries.items()
        if name in present
    }
    for name, volume in volumes.items():
        entry = entries.get(name)
        if name not in present:
            state, used_at = LedgerState.UNTRACKED, 0
        elif entry is not None and entry.state is LedgerState.TRACKED:
            state, used_at = entry.state, entry.origin.used_at
        else:
            state, used_at = LedgerState.TRACKED, max(now, directories.used_at(volume))
        result[name] = LedgerEntry(_origin_of(volume, used_at), state)
    return result


def _origin_of(volume: core.PersistentVolume, used_at: int) -> RememberedVolume:
    spec = volume.spec
    size = spec.capacity.get(matching.STORAGE)
    return RememberedVolume(
        forgotten.directory_of(volume),
        spec.claimRef.namespace,
        spec.claimRef.name,
        size.string if size else "",
        spec.storageClassName,
        used_at,
    )

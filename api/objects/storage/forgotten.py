"""Built-in volumes that are on a node's disk, but have no PersistentVolume.

A cluster that was restored from an earlier state has forgotten the volumes created since. Their
node lists them in an annotation, and never deletes one. An administrator gives one a new
PersistentVolume, either to have a claim adopt it or to have the node delete it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.kinds.columns.storage import node_of

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/forgotten-volumes"
"""The Node's annotation, which its agent sends with a status."""
ADOPT_FOR = "holdfast.dev/adopt-for"
"""The annotation of a volume that the claim NAMESPACE/NAME is to get, in place of any other."""
LISTED_MAX = 50
"""The most volumes that a node lists at a time."""
BYTES_MAX = 32 << 10
DIRECTORY = re.compile(r"pvc-[a-z0-9-]{1,64}")
"""The name of a volume's directory. Snapshots and unfinished copies have other names."""
_WORD = re.compile(r"[A-Za-z0-9.+-]{0,253}")
_TIME_MAX = 1 << 35


class RememberedVolume(NamedTuple):
    """What a node remembers of a volume. All but the directory may be unknown, and then empty."""

    directory: str
    namespace: str = ""
    claim: str = ""
    size: str = ""
    storage_class: str = ""
    used_at: int = 0
    """About when a pod last used it, in Unix seconds."""

    @classmethod
    def parse(cls, value: object) -> RememberedVolume | None:
        """Convert from JSON, which is untrusted. Return None if it is invalid."""
        match value:
            case [str(directory), str(namespace), str(claim), str(size), str(name), int(time), *_]:
                words = (namespace, claim, size, name)
                is_valid = DIRECTORY.fullmatch(directory) and all(map(_WORD.fullmatch, words))
                if is_valid and 0 <= time < _TIME_MAX:
                    return cls(directory, *words, time)
        return None


def encode(origins: Sequence[RememberedVolume]) -> str:
    """Return the annotation's value, or "" if there is nothing to list."""
    shown = list(origins[:LISTED_MAX])
    while len(text := json.dumps(shown, separators=(",", ":"))) > BYTES_MAX:
        shown.pop()
    return text if shown else ""


def on_node(node: core.Node, volumes: Iterable[core.PersistentVolume]) -> list[RememberedVolume]:
    """Return what a node lists, without the volumes that have got an object since."""
    text = node.metadata.annotations.get(ANNOTATION, "")
    try:
        values = json.loads(text) if 0 < len(text) <= BYTES_MAX else None
    except (ValueError, RecursionError):
        values = None
    if not isinstance(values, list):
        return []
    known = {directory_of(volume) for volume in volumes if node_of(volume) == node.metadata.name}
    origins = filter(None, map(RememberedVolume.parse, values[:LISTED_MAX]))
    return [origin for origin in origins if origin.directory not in known]


def directory_of(volume: core.PersistentVolume) -> str:
    """Return the last part of a local volume's path, which is all of it for a built-in one."""
    return volume.spec.persistentVolumeSource.local.path.rstrip("/").rpartition("/")[2]

"""The objects of a backup: which they are, and the tar file that holds them as JSON.

The files are `namespaces/NAMESPACE/RESOURCE/NAME.json`, followed by `cluster/RESOURCE/NAME.json`.
They have no times, so unchanged objects give the same bytes, which restic stores once.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import tarfile
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

import orjson

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api import kinds
from holdfast.api.codec.encode import to_json
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.kind import CustomKind
from holdfast.api.features.backups import backups
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

FILE_NAME = "objects.tar"
END = bytes(2 * tarfile.BLOCKSIZE)
"""The last bytes of an archive."""
FILE_BYTES_MAX = 16 << 20
_LEFT_OUT = ("events", backups.BACKUPS)
"""Events expire within an hour, and Backups are found in their repository."""


class ArchivedObject(NamedTuple):
    """One file of an archive."""

    resource: str
    namespace: str
    name: str
    json: bytes


def scope_problem(view: ClusterView, namespaces: Sequence[str]) -> str:
    """Return why these namespaces cannot be backed up, or "".

    A backup of a half-emptied namespace would make the last complete one expire.
    """
    for name in namespaces:
        entry = view.get("namespaces", "", name)
        if entry is None:
            return f'the namespace "{name}" does not exist'
        if entry.message.metadata.HasField("deletionTimestamp"):
            return f'the namespace "{name}" is being deleted'
    return ""


def select(view: ClusterView, namespaces: Sequence[str]) -> list[tuple[Kind, Sequence[CacheEntry]]]:
    """Return the objects of some namespaces, or of the whole cluster if there are none.

    With namespaces come the Namespaces, the PersistentVolumes of their claims, the definitions of
    their custom resources, and their teams' schedules. The entries are immutable, so they stay
    those of one revision.
    """
    selected: dict[str, Sequence[CacheEntry]] = {}
    for resource in served_kinds.resources(view, namespaced=True):
        if not namespaces:
            selected[resource] = view.list(resource)
        else:
            selected[resource] = [item for name in namespaces for item in view.list(resource, name)]
    if not namespaces:
        for resource in served_kinds.resources(view):
            if resource not in selected:
                selected[resource] = view.list(resource)
    else:
        related = {
            "namespaces": namespaces,
            claims.VOLUMES: [entry.message.spec.volumeName for entry in selected[claims.CLAIMS]],
            CRD_RESOURCE: [name for name in selected if selected[name] and kinds.is_custom(name)],
            backups.SCHEDULES: [
                entry.key.name
                for entry in view.list(backups.SCHEDULES)
                if backups.team_of(entry.message) in namespaces
            ],
        }
        for resource, names in related.items():
            entries = (view.get(resource, "", name) for name in sorted(set(names)))
            selected[resource] = [entry for entry in entries if entry is not None]
    return [
        (served_kinds.by_resource(view, resource), entries)
        for resource, entries in selected.items()
        if entries and resource not in _LEFT_OUT
    ]


def encode(kind: Kind, entry: CacheEntry) -> bytes:
    """Return an object as a part of the archive."""
    tree = to_json(entry.message, kind)
    # The stored version may be an older one, or one that the CRD no longer has.
    if (
        isinstance(kind, CustomKind)
        and (version := entry.message.version)
        and (kind.webhook or version in kind.served_versions)
    ):
        tree["apiVersion"] = f"{kind.group}/{version}"
    data = orjson.dumps(tree, option=orjson.OPT_APPEND_NEWLINE)
    directory = f"namespaces/{entry.key.namespace}" if entry.key.namespace else "cluster"
    header = tarfile.TarInfo(f"{directory}/{kind.resource}/{entry.key.name}.json")
    header.size, header.mode = len(data), 0o600
    return header.tobuf(tarfile.GNU_FORMAT, "utf-8") + data + bytes(-len(data) % tarfile.BLOCKSIZE)


class ArchiveDecoder:
    """Reads an archive in pieces of any size. Its methods raise ValueError if that is malformed."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._long_name = ""
        self._has_ended = False

    def feed(self, data: bytes) -> Iterator[ArchivedObject]:
        """Yield the objects that `data` completes."""
        buffer, block = self._buffer, tarfile.BLOCKSIZE
        if not self._has_ended:
            buffer += data
        while len(buffer) >= block and not self._has_ended:
            if buffer[:block] == END[:block]:
                self._has_ended = True
                return
            try:
                header = tarfile.TarInfo.frombuf(bytes(buffer[:block]), "utf-8", "strict")
            except tarfile.HeaderError as error:
                raise ValueError(f"it has an invalid header: {error}") from None
            if not 0 <= header.size <= FILE_BYTES_MAX:
                raise ValueError(f"it has a file of {header.size} bytes")
            end = block + header.size + -header.size % block
            if len(buffer) < end:
                return
            content = bytes(buffer[block : block + header.size])
            del buffer[:end]
            if header.type == tarfile.GNUTYPE_LONGNAME:
                self._long_name = content.rstrip(b"\0").decode()
            else:
                path, self._long_name = self._long_name or header.name, ""
                yield _to_object(path, content)

    def finish(self) -> None:
        """Check that the archive was complete."""
        if not self._has_ended:
            raise ValueError("it is truncated")


def _to_object(path: str, content: bytes) -> ArchivedObject:
    match path.removesuffix(".json").split("/"):
        case ["namespaces", namespace, resource, name] if namespace:
            return ArchivedObject(resource, namespace, name, content)
        case ["cluster", resource, name]:
            return ArchivedObject(resource, "", name, content)
    raise ValueError(f"it has the unexpected file {path[:200]!r}")


class ArchiveSelection:
    """Chooses from an archive, in its order, what `select` would have chosen from the cluster."""

    def __init__(self, namespaces: Sequence[str]) -> None:
        self._namespaces = frozenset(namespaces)
        self._related = {
            "namespaces": set(namespaces),
            claims.VOLUMES: set[str](),
            CRD_RESOURCE: set[str](),
        }

    def includes(self, item: ArchivedObject) -> bool:
        """Return whether an object is selected. Raises ValueError for one that is not JSON."""
        if not self._namespaces:
            return True
        if item.resource == backups.SCHEDULES:
            labels = orjson.loads(item.json).get("metadata", {}).get("labels", {})
            return labels.get(backups.TEAM_LABEL) in self._namespaces
        if not item.namespace:
            return item.name in self._related.get(item.resource, ())
        if item.namespace not in self._namespaces:
            return False
        self._related[CRD_RESOURCE].add(item.resource)
        if item.resource == claims.CLAIMS:
            match orjson.loads(item.json):
                case {"spec": {"volumeName": str(volume)}}:
                    self._related[claims.VOLUMES].add(volume)
        return True

"""Reads and adds the blobs of a restic repository.

A reader holds no lock, so a prune may move its blobs. A prune replaces the index before it deletes
packs, so a blob counts as damaged only if the index is still the one that was read.

A writer keeps restic's order: packs, then the index, then the snapshot. It never deletes a pack.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from holdfast.api.features.backups.restic.failures import ResticCause
from holdfast.control.features.backups.relay import encoding
from holdfast.control.features.backups.relay.encoding import BlobHandle, PackEntry
from holdfast.control.features.backups.relay.files import RepositoryFiles, SharedRepositoryLock

INDEX_READS_MAX = 5
GAP_BYTES_MAX = 1 << 20
"""Blobs that are this close in a pack are loaded with one request."""
UNINDEXED_PACKS_MAX = 64


class CheckedBlob(NamedTuple):
    """A blob that matches its ID."""

    entry: PackEntry
    payload: bytes
    """Its decrypted data, which may be compressed."""
    size_bytes: int
    """The size of its plaintext."""
    references: Sequence[BlobHandle]


def check(entry: PackEntry, payload: bytes) -> CheckedBlob:
    """Check a decrypted blob against its ID. Raises ValueError."""
    plaintext = encoding.plaintext_of(entry, payload)
    references = encoding.references(plaintext) if entry.handle.is_tree else ()
    return CheckedBlob(entry, payload, len(plaintext), references)


class BlobReader:
    """Holds a repository's index in memory. The methods raise ResticError or OSError."""

    def __init__(self, files: RepositoryFiles) -> None:
        self.files = files
        self.index: dict[BlobHandle, tuple[PackEntry, ...]] = {}
        """The copies of each blob."""
        self._index_names: list[str] = []
        self.refresh()

    def refresh(self) -> bool:
        """Read the index again if it has changed, and return whether it has."""
        for attempt in range(INDEX_READS_MAX):
            names = self.files.names("index")
            if names == self._index_names:
                return attempt > 0
            self.index, self._index_names = {}, []
            with contextlib.suppress(FileNotFoundError):
                for name in names:
                    self.remember(encoding.index_entries(self.files.load("index", name)))
                self._index_names = names
                return True
        raise self.files.error(ResticCause.CHANGED)

    def remember(self, entries: Iterable[PackEntry]) -> None:
        """Add entries to the index in memory."""
        for entry in entries:
            self.index[entry.handle] = (*self.index.get(entry.handle, ()), entry)

    def copies(self, handles: Iterable[BlobHandle]) -> set[PackEntry]:
        """Return all places of these blobs."""
        return {entry for handle in handles for entry in self.index.get(handle, ())}

    def reachable(self, root: BlobHandle) -> list[PackEntry]:
        """Return one place of each blob of a tree, including the tree and its subtrees."""
        found, level = {root}, {root}
        while level:
            children = {child for tree in self.read(level) for child in tree.references} - found
            found |= children
            level = {child for child in children if child.is_tree}
        if not found <= self.index.keys() and not (self.refresh() and found <= self.index.keys()):
            raise self.files.error(ResticCause.DAMAGED, "its index lacks a part of the snapshot")
        return [min(self.index[handle]) for handle in found]

    def read(self, handles: Iterable[BlobHandle]) -> Iterator[CheckedBlob]:
        """Yield an intact copy of each blob, in any order."""
        missing = set(handles)
        for _ in range(INDEX_READS_MAX):
            for entries in encoding.by_pack(self.copies(missing)).values():
                for blob in self.intact([entry for entry in entries if entry.handle in missing]):
                    missing.discard(blob.entry.handle)
                    yield blob
            if not missing:
                return
            if not self.refresh():
                detail = f"blob {min(missing).id.hex()[:8]} is missing or does not match its hash"
                raise self.files.error(ResticCause.DAMAGED, detail)
        raise self.files.error(ResticCause.CHANGED)

    def intact(self, entries: Iterable[PackEntry]) -> Iterator[CheckedBlob]:
        """Yield those of these copies that can be read."""
        for entry, data in self.load(entries):
            with contextlib.suppress(ValueError):
                yield check(entry, self.files.key.decrypt(data))

    def load(self, entries: Iterable[PackEntry]) -> Iterator[tuple[PackEntry, bytes]]:
        """Yield the stored bytes of these copies, except for those that are not all there."""
        for run in _runs(entries):
            start, end = run[0].offset, run[-1].offset + run[-1].length
            try:
                data = self.files.backend.load(_pack_path(run[0].pack), start, end - start)
            except FileNotFoundError:
                continue
            for entry in run:
                offset = entry.offset - start
                if offset + entry.length <= len(data):
                    yield entry, data[offset : offset + entry.length]


class BlobWriter:
    """Adds to a repository whose `lock` was taken before `reader` read the index."""

    def __init__(self, reader: BlobReader, lock: SharedRepositoryLock) -> None:
        self._reader = reader
        self._files = reader.files
        self._lock = lock
        self._unindexed: list[list[PackEntry]] = []
        self._replaced: set[PackEntry] = set()
        """The damaged copies of blobs that now have an intact one."""

    def add(self, blobs: Sequence[CheckedBlob]) -> int:
        """Store the blobs that have no intact copy yet, and return their size in bytes."""
        new = {blob.entry.handle: blob for blob in blobs}
        copies = self._reader.copies(new)
        for stored in self._reader.intact(list(copies)):
            new.pop(stored.entry.handle, None)
            copies.remove(stored.entry)
        self._save({blob.entry: self._files.key.encrypt(blob.payload) for blob in new.values()})
        self._replaced |= copies
        is_full = sum(map(len, self._unindexed)) >= encoding.INDEX_BLOBS_MAX
        if is_full or len(self._unindexed) >= UNINDEXED_PACKS_MAX:
            self._save_index()
        return sum(blob.size_bytes for blob in new.values())

    def commit(self, snapshot: Mapping[str, Any]) -> str:
        """Save a snapshot, all of whose blobs the repository has, and return its ID."""
        self._save_index()
        if self._replaced:
            self._retire(self._replaced)
            self._replaced = set()
            # A lost pack may also have held blobs that the snapshot takes from its parent.
            self._reader.reachable(encoding.root_of(snapshot))
        name = self._files.save("snapshots", snapshot)
        self._lock.confirm()
        return name

    def _save(self, encrypted: Mapping[PackEntry, bytes]) -> None:
        for is_tree in {entry.handle.is_tree for entry in encrypted}:  # They never share a pack.
            blobs = {key: data for key, data in encrypted.items() if key.handle.is_tree == is_tree}
            pack = encoding.encode_pack(self._files.key, blobs)
            name = encoding.file_name(pack)
            self._files.backend.save(_pack_path(name), pack)
            self._unindexed.append(encoding.placed(name, blobs))
            self._reader.remember(self._unindexed[-1])

    def _save_index(self) -> None:
        self._lock.confirm()
        if entries := [entry for pack in self._unindexed for entry in pack]:
            self._files.save("index", encoding.index_document(entries))
            self._unindexed.clear()

    def _retire(self, damaged: Collection[PackEntry]) -> None:
        """Take damaged copies out of the index, or a prune might keep them and drop the good ones.

        restic requires the index to list a pack whole, so its other blobs move to a new pack.
        """
        reader, files, packs = self._reader, self._files, {entry.pack for entry in damaged}
        listed = {
            entry for copies in reader.index.values() for entry in copies if entry.pack in packs
        }
        for others in encoding.by_pack(listed.difference(damaged)).values():
            self._save(dict(reader.load(others)))
        self._save_index()
        for name in files.names("index"):
            try:
                entries = list(encoding.index_entries(files.load("index", name)))
            except FileNotFoundError:  # Another task is repairing the repository too.
                raise files.error(ResticCause.CHANGED) from None
            kept = [entry for entry in entries if entry.pack not in packs]
            if len(kept) < len(entries):
                if kept:
                    files.save("index", encoding.index_document(kept))
                files.backend.remove(f"index/{name}")
        reader.refresh()


def _pack_path(name: str) -> str:
    return f"data/{name[:2]}/{name}"


def _runs(entries: Iterable[PackEntry]) -> Iterator[list[PackEntry]]:
    """Yield groups of entries that are close to each other in one pack."""
    for first, *others in encoding.by_pack(entries).values():
        run = [first]
        for entry in others:
            if entry.offset - run[-1].offset - run[-1].length > GAP_BYTES_MAX:
                yield run
                run = []
            run.append(entry)
        yield run

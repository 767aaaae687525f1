"""The binary encoding of log entries and commit results, and the checksum that chains entries.

Engines encode the commands that they propose and decode those that they replay. An unknown version
or malformed data raises RecordError. The member must then halt, because it cannot know what the
others applied.

An entry is a version (u8) and a command count (u32), then each command as a kind (u8) and a body.
Integers are little-endian.

Commit results are encoded for the retry table, which holds recent commit IDs and their results so
that a retried commit applies once.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from zlib import crc32

from holdfast.control.store.batches import columns
from holdfast.control.store.commands import (
    Commit,
    CommitResult,
    Compact,
    Compare,
    Epoch,
    HashCheck,
    Key,
    StoreWrite,
    StoreWriteOutcome,
    WriteRejection,
)

VERSION = 2
Command = Commit | Compact | HashCheck | Epoch

_COMMIT, _COMPACT, _CHECK, _BATCH, _EPOCH = 1, 2, 3, 4, 5
_HEAD = struct.Struct("<BI")  # version, command count
_COMMIT_HEAD = struct.Struct("<B?qBII")  # kind, atomic, term, ID length, writes, compares
_FLOOR = struct.Struct("<Bq")  # kind, the oldest revision that stays readable
_HASH_CHECK = struct.Struct("<Bqqq")  # kind, index, revision, checksum
_NEW_EPOCH = struct.Struct("<Bqqq")  # kind, first revision, two times
_WRITE = struct.Struct("<qiHHH")  # expect, value length (-1: delete), lengths of the key parts
_COMPARE = struct.Struct("<qHHH")  # expect, lengths of the key parts
_CHAIN = struct.Struct("<IQQB")  # previous checksum, index, term, entry type
_RESULT = struct.Struct("<qI")  # revision, outcome count
_OUTCOME = struct.Struct("<qqB")  # revision of the write, current revision, rejection code
_REJECTIONS = (
    None,
    *WriteRejection,
)  # Rejections are stored by position, so only ever append to the enum.
_REJECTION_CODES = {rejection: number for number, rejection in enumerate(_REJECTIONS)}


class RecordError(Exception):
    """The data is malformed or has an unknown version.

    The message has no subject ("is malformed"). The caller prefixes it with the name of the data.
    """


def chained_checksum(before: int, index: int, term: int, data: bytes, kind: int = 0) -> int:
    """Return a log entry's checksum, chained to the previous entry's checksum `before`.

    `kind` is the Raft entry type, where 0 is a normal entry.
    """
    return crc32(data, crc32(_CHAIN.pack(before, index, term, kind)))


def encode(commands: Sequence[Command]) -> bytes:
    """Encode commands as the data of one log entry."""
    parts = [_HEAD.pack(VERSION, len(commands))]
    for command in commands:
        if isinstance(command, Compact):
            parts.append(_FLOOR.pack(_COMPACT, command.floor))
        elif isinstance(command, HashCheck):
            parts.append(_HASH_CHECK.pack(_CHECK, *command))
        elif isinstance(command, Epoch):
            parts.append(_NEW_EPOCH.pack(_EPOCH, *command))
        else:
            _encode_commit(parts, command)
    return b"".join(parts)


def _encode_commit(parts: list[bytes], commit: Commit) -> None:
    use_columns = len(commit.writes) >= columns.WRITES_MIN
    head = (_BATCH if use_columns else _COMMIT, commit.atomic, commit.term, len(commit.id))
    parts += (_COMMIT_HEAD.pack(*head, len(commit.writes), len(commit.compares)), commit.id)
    (columns.encode if use_columns else _encode_writes)(parts, commit.writes)
    for (resource, namespace, name), expect in commit.compares:
        resource_bytes, namespace_bytes, name_bytes = (
            resource.encode(),
            namespace.encode(),
            name.encode(),
        )
        parts += (
            _COMPARE.pack(expect, len(resource_bytes), len(namespace_bytes), len(name_bytes)),
            resource_bytes,
            namespace_bytes,
            name_bytes,
        )


def _encode_writes(parts: list[bytes], writes: Sequence[StoreWrite]) -> None:
    append, pack = parts.append, _WRITE.pack
    for (resource, namespace, name), value, expect in writes:
        resource_bytes, namespace_bytes, name_bytes = (
            resource.encode(),
            namespace.encode(),
            name.encode(),
        )
        length = -1 if value is None else len(value)
        append(pack(expect, length, len(resource_bytes), len(namespace_bytes), len(name_bytes)))
        append(resource_bytes + namespace_bytes + name_bytes)
        if value:
            append(value)


def decode(data: bytes) -> list[Command]:
    """Decode the commands of one log entry. Raise RecordError if it is malformed."""
    try:
        reader = _Reader(data)
        version, count = reader.take(_HEAD)
        if version != VERSION:
            raise RecordError(f"is of version {version}, but this program supports {VERSION}")
        commands = [_decode(reader) for _ in range(count)]
    except (struct.error, UnicodeDecodeError) as error:
        raise RecordError("is malformed") from error
    if reader.at != len(data):
        raise RecordError("has bytes after its end")
    return commands


def _decode(reader: _Reader) -> Command:
    kind = reader.raw[reader.at] if reader.at < len(reader.raw) else 0
    if kind == _COMPACT:
        return Compact(reader.take(_FLOOR)[1])
    if kind == _CHECK:
        return HashCheck(*reader.take(_HASH_CHECK)[1:])
    if kind == _EPOCH:
        return Epoch(*reader.take(_NEW_EPOCH)[1:])
    if kind not in (_COMMIT, _BATCH):
        raise RecordError(f"has a command of unknown kind {kind}")
    _, atomic, term, id_length, write_count, compare_count = reader.take(_COMMIT_HEAD)
    commit_id = reader.bytes(id_length)
    decode_writes = columns.decode if kind == _BATCH else _decode_writes
    decoded, reader.at = decode_writes(reader.raw, reader.at, write_count)
    return Commit(
        commit_id,
        decoded,
        [_decode_compare(reader) for _ in range(compare_count)],
        bool(atomic),
        term,
    )


def _decode_writes(raw: bytes, offset: int, count: int) -> tuple[Sequence[StoreWrite], int]:
    """Decode `count` writes at `offset`, and return them with the end offset."""
    unpack, size, new = _WRITE.unpack_from, _WRITE.size, tuple.__new__
    writes: list[StoreWrite] = []
    for _ in range(count):
        expect, length, resource_length, namespace_length, name_length = unpack(raw, offset)
        namespace_at = offset + size + resource_length
        name_at = namespace_at + namespace_length
        scope = raw[offset + size : namespace_at].decode(), raw[namespace_at:name_at].decode()
        offset = name_at + name_length
        key = new(Key, (*scope, raw[name_at:offset].decode()))
        value = None
        if length >= 0:
            value = raw[offset : offset + length]
            offset += length
        if offset > len(raw):
            raise struct.error("past the end")
        writes.append(new(StoreWrite, (key, value, expect)))
    return writes, offset


def _decode_compare(reader: _Reader) -> Compare:
    expect, *lengths = reader.take(_COMPARE)
    return Compare(reader.key(lengths), expect)


def encode_result(result: CommitResult) -> bytes:
    """Encode a result for the retry table."""
    parts = [_RESULT.pack(result.revision, len(result.outcomes))]
    for revision, rejection, current in result.outcomes:
        parts.append(_OUTCOME.pack(revision, current, _REJECTION_CODES[rejection]))
    return b"".join(parts)


def decode_result(data: bytes) -> CommitResult:
    """Decode the output of `encode_result`. Raise RecordError if it is malformed."""
    try:
        reader = _Reader(data)
        revision, count = reader.take(_RESULT)
        outcomes = []
        for _ in range(count):
            write_revision, current, rejection_code = reader.take(_OUTCOME)
            outcomes.append(StoreWriteOutcome(write_revision, _REJECTIONS[rejection_code], current))
    except (struct.error, IndexError) as error:
        raise RecordError("is malformed") from error
    return CommitResult(tuple(outcomes), revision)


class _Reader:
    """A cursor over an entry's bytes `raw`, at offset `at`.

    Reading past the end raises struct.error.
    """

    __slots__ = ("at", "raw")

    def __init__(self, data: bytes) -> None:
        self.raw, self.at = data, 0

    def take(self, form: struct.Struct) -> tuple[int, ...]:
        """Unpack the next fixed-size record, and advance past it."""
        values = form.unpack_from(self.raw, self.at)
        self.at += form.size
        return values

    def bytes(self, length: int) -> bytes:
        end = self.at + length
        if length < 0 or end > len(self.raw):
            raise struct.error("past the end")
        chunk, self.at = self.raw[self.at : end], end
        return chunk

    def key(self, lengths: Sequence[int]) -> Key:
        return Key(*(self.bytes(length).decode() for length in lengths))

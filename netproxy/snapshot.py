r"""Store the last known cluster state on disk, so that the proxy can start without a control plane.

    "holdfast netproxy 1\n"  sha256 of the rest (32 bytes)  records
    record: length of resource (1 byte), resource, length of object (4 bytes), object

`encode` and `decode` are pure, and `save` is atomic. `load` ignores a damaged or missing file,
because the control plane is the source of truth.
"""

from __future__ import annotations

import contextlib
from hashlib import sha256
from itertools import islice
from typing import TYPE_CHECKING

import structlog
from google.protobuf.message import DecodeError, Message

from holdfast.netproxy.cluster_state import watched_resources
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping
    from pathlib import Path

MAGIC = b"holdfast netproxy 1\n"
DIGEST_BYTES = 32
BYTES_MAX = 64 << 20
"""A larger state is not written. About 50,000 Services with their endpoints fit."""
_BATCH_RECORDS = 256

log = structlog.get_logger()


class CorruptProxySnapshotError(ValueError):
    """The data is not a complete, valid snapshot."""


def encode(objects: Iterable[tuple[str, Message]]) -> bytes:
    """Serialize the objects as a snapshot."""
    records = b"".join(_records(_serialize_objects(objects)))
    return MAGIC + sha256(records).digest() + records


def decode(content: bytes) -> list[tuple[str, Message]]:
    """Parse a snapshot into its objects. Raises CorruptProxySnapshotError."""
    return _parse_objects(_split(content))


def save(path: Path, objects: Iterable[tuple[str, Message]]) -> None:
    """Like `save_encoded`, for parsed objects."""
    _write(path, _serialize_objects(objects))


def save_encoded(path: Path, objects: Mapping[str, Iterable[bytes]]) -> None:
    """Replace the snapshot file, given each resource's objects in their wire format.

    This blocks, so run it in a thread. Raises OSError.
    """
    _write(path, ((resource, data) for resource in objects for data in objects[resource]))


def load(path: Path) -> list[tuple[str, Message]] | None:
    """Like `load_encoded`, with parsed objects."""
    objects = load_encoded(path)
    return None if objects is None else _parse_objects(objects)


def load_encoded(path: Path) -> list[tuple[str, bytes]] | None:
    """Return the stored objects in their wire format, or None if there is no valid snapshot."""
    try:
        if path.stat().st_size > BYTES_MAX:
            raise CorruptProxySnapshotError("it is too large")
        return _split(path.read_bytes())
    except FileNotFoundError:
        return None
    except (CorruptProxySnapshotError, OSError) as error:
        log.warning("ignoring an unreadable snapshot", path=str(path), why=str(error))
        return None


def _serialize_objects(objects: Iterable[tuple[str, Message]]) -> Iterator[tuple[str, bytes]]:
    for resource, message in objects:
        yield resource, message.SerializeToString(deterministic=True)


def _parse_objects(objects: Iterable[tuple[str, bytes]]) -> list[tuple[str, Message]]:
    return [
        (resource, watched_resources()[resource].FromString(data)) for resource, data in objects
    ]


def _records(objects: Iterable[tuple[str, bytes]]) -> Iterator[bytes]:
    for resource, data in objects:
        name = resource.encode()
        yield len(name).to_bytes(1) + name + len(data).to_bytes(4) + data


def _split(content: bytes) -> list[tuple[str, bytes]]:
    """Return a snapshot's objects in their wire format, after checking that each can be parsed."""
    offset = len(MAGIC) + DIGEST_BYTES
    if content[: len(MAGIC)] != MAGIC:
        raise CorruptProxySnapshotError("it is not a snapshot of holdfast netproxy")
    if sha256(memoryview(content)[offset:]).digest() != content[len(MAGIC) : offset]:
        raise CorruptProxySnapshotError("its checksum does not match")
    objects = []
    while offset < len(content):
        end = offset + 1 + content[offset]
        resource = content[offset + 1 : end].decode()
        length = int.from_bytes(content[end : end + 4])
        offset = end + 4 + length
        data = content[end + 4 : offset]
        try:
            watched_resources()[resource].FromString(data)
        except (KeyError, DecodeError) as error:
            raise CorruptProxySnapshotError(
                f"a record of {resource} cannot be read: {error}"
            ) from None
        objects.append((resource, data))
    return objects


def _write(path: Path, objects: Iterable[tuple[str, bytes]]) -> None:
    """Write the records in small batches, so that the file's content is never in memory whole."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    digest, records = sha256(), _records(objects)
    with (
        contextlib.suppress(OverflowError),
        atomic_files.replacing(path, Durability.OLD_OR_NEW) as file,
    ):
        file.write(MAGIC + bytes(DIGEST_BYTES))
        while batch := b"".join(islice(records, _BATCH_RECORDS)):
            digest.update(batch)
            file.write(batch)
            if file.tell() > BYTES_MAX:
                log.warning("snapshot is too large and not written", most=BYTES_MAX)
                raise OverflowError  # The previous snapshot stays.
        file.seek(len(MAGIC))
        file.write(digest.digest())

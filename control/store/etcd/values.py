"""Encode and decode the values that the store keeps in etcd. Integers are little-endian.

Decoding raises ValueError for a value that this release of Holdfast would not write. Such a value
comes from another program or a newer release, and the engine must stop. The caller puts the key in
front of the error message, as in "KEY is malformed".

The history floor is the oldest revision that can still be read. As in etcd's own code, `sub` is the
position of a change within its transaction.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Callable, Sequence
from typing import NamedTuple

from holdfast.api import release
from holdfast.api.release import Release
from holdfast.control.store import records
from holdfast.control.store.commands import CommitResult, StoreWriteOutcome

FORMAT = 1
"""The version of these encodings."""

_OBJECT = struct.Struct("<BBqq")
_HEAD = struct.Struct("<BqqqqH")
_RESULTS = struct.Struct("<BqH")
_RESULT = struct.Struct("<HI")


class StoredObject(NamedTuple):
    """The stored form of one object."""

    sub: int
    """The object's position in its transaction."""
    created: int
    """The creation revision, or 0 if this write created the object."""
    revision: int
    """The revision of an object that was migrated from another engine.

    It is 0 for all other objects, whose revision follows from the etcd revision and `sub`.
    """
    value: bytes


class TransactionHead(NamedTuple):
    """The description of the latest transaction."""

    term: int
    number: int
    """The transaction's sequence number in the store."""
    before: int
    """The store's revision before the transaction."""
    checksum: int
    """The checksum of all objects before the transaction."""
    counts: tuple[int, ...]
    """The number of changes of each commit that made any, in order."""


class ClusterIdentity(NamedTuple):
    """The identity of a store. The field names are stored as JSON keys."""

    cluster_id: str
    offset: int = 0
    """The constant that is added when etcd revisions are mapped to store revisions."""
    moving: bool = False
    """Whether a migration into this store is still incomplete."""


class LeaderRecord(NamedTuple):
    """The leader that clients are redirected to. The field names are stored as JSON keys."""

    name: str
    endpoints: tuple[str, ...]


class ControlNodeRecord(NamedTuple):
    """A control node. The field names are stored as JSON keys."""

    id: int
    """A random ID, chosen once for the node's data directory."""
    name: str
    endpoints: tuple[str, ...]


class ControlNodeList(NamedTuple):
    """The list of control nodes."""

    ca_fingerprint: str = ""
    """Identifies the CA that all control nodes share. Empty until the first one registers."""
    known: tuple[ControlNodeRecord, ...] = ()
    """The control nodes, sorted by name."""
    releases: tuple[tuple[int, Release], ...] = ()
    """The Holdfast release that each node runs, by node ID.

    Holdfast's first release does not know this field, and drops it when it writes the list.
    """
    format: int = release.FIRST
    """The cluster's storage format, which keeps out releases that do not support it."""


Results = Sequence[tuple[bytes, CommitResult]]
"""Commit IDs with their results.

A negative revision is a placeholder for change number `-1 - revision` of the transaction, whose
real revision is known only once etcd has committed it.
"""


def placeholder_revision(sub: int) -> int:
    """Return the placeholder revision for change number `sub` of a transaction."""
    return -1 - sub


def resolve_placeholders(result: CommitResult, revision_of: Callable[[int], int]) -> CommitResult:
    """Return the result with its placeholders replaced by real revisions.

    `revision_of` maps a change's position in the transaction to its revision.
    """

    def real(revision: int) -> int:
        return revision if revision >= 0 else revision_of(-1 - revision)

    outcomes = tuple(
        StoreWriteOutcome(real(revision), rejection, current)
        for revision, rejection, current in result.outcomes
    )
    return CommitResult(outcomes, real(result.revision))


def encode_object(stored: StoredObject) -> bytes:
    """Encode the stored object `stored`."""
    return _OBJECT.pack(FORMAT, stored.sub, stored.created, stored.revision) + stored.value


def decode_object(raw: bytes) -> StoredObject:
    """Decode an object. Raise ValueError if it is malformed."""
    if len(raw) < _OBJECT.size or raw[0] != FORMAT:
        raise ValueError("is not a valid stored object")
    _, sub, created, revision = _OBJECT.unpack_from(raw)
    return StoredObject(sub, created, revision, raw[_OBJECT.size :])


def encode_head(head: TransactionHead) -> bytes:
    """Encode the description of the latest transaction."""
    fields = (FORMAT, head.term, head.number, head.before, head.checksum, len(head.counts))
    return _HEAD.pack(*fields) + bytes(head.counts)


def decode_head(raw: bytes) -> TransactionHead:
    """Decode a `TransactionHead`. Raise ValueError if it is malformed."""
    if len(raw) < _HEAD.size or raw[0] != FORMAT:
        raise ValueError("is not a valid transaction head")
    _, term, number, before, checksum, count = _HEAD.unpack_from(raw)
    counts = raw[_HEAD.size :]
    if len(counts) != count:
        raise ValueError("is malformed")
    return TransactionHead(term, number, before, checksum, tuple(counts))


def encode_results(number: int, results: Results) -> bytes:
    """Encode the results of the transaction with this number."""
    parts = [_RESULTS.pack(FORMAT, number, len(results))]
    for commit_id, result in results:
        data = records.encode_result(result)
        parts += (_RESULT.pack(len(commit_id), len(data)), commit_id, data)
    return b"".join(parts)


def decode_results(raw: bytes) -> tuple[int, Results]:
    """Decode a transaction's number and results. Raise ValueError if they are malformed."""
    try:
        version, number, count = _RESULTS.unpack_from(raw)
        if version != FORMAT:
            raise ValueError(f"is of version {version}, but this program supports {FORMAT}")
        offset, results = _RESULTS.size, []
        for _ in range(count):
            id_bytes, data_bytes = _RESULT.unpack_from(raw, offset)
            id_end = offset + _RESULT.size + id_bytes
            end = id_end + data_bytes
            results.append(
                (raw[id_end - id_bytes : id_end], records.decode_result(raw[id_end:end]))
            )
            offset = end
    except (struct.error, records.RecordError) as error:
        raise ValueError("is malformed") from error
    return number, results


def encode_cluster(cluster: ClusterIdentity) -> bytes:
    """Encode a store's identity."""
    return json.dumps({"format": FORMAT, **cluster._asdict()}).encode()


def decode_cluster(raw: bytes) -> ClusterIdentity:
    """Decode a store's identity. Raise ValueError if it is malformed."""
    tree = _tree(raw)
    version = tree.pop("format", None)
    if version != FORMAT:
        raise ValueError(f"is of version {version}, but this program supports {FORMAT}")
    cluster_id, offset, moving = (tree.get(name) for name in ClusterIdentity._fields)
    if not (isinstance(cluster_id, str) and isinstance(offset, int) and isinstance(moving, bool)):
        raise ValueError("is malformed")
    return ClusterIdentity(cluster_id, offset, moving)


def encode_leader(leader: LeaderRecord) -> bytes:
    """Encode the leader."""
    return json.dumps(leader._asdict()).encode()


def decode_leader(raw: bytes) -> LeaderRecord:
    """Decode the leader. Raise ValueError if it is malformed."""
    tree = _tree(raw)
    name, endpoints = tree.get("name"), tree.get("endpoints")
    if not (isinstance(name, str) and isinstance(endpoints, list)):
        raise ValueError("is malformed")
    return LeaderRecord(name, tuple(map(str, endpoints)))


def encode_controls(controls: ControlNodeList) -> bytes:
    """Encode the list of control nodes."""
    records = [control._asdict() for control in controls.known]
    tree = {"format": controls.format, "authority": controls.ca_fingerprint, "known": records}
    return json.dumps({**tree, "releases": controls.releases}).encode()


def decode_controls(raw: bytes) -> ControlNodeList:
    """Decode the list of control nodes. Raise ValueError if it is malformed or too new."""
    tree = _tree(raw)
    storage_format, ca_fingerprint, records = (
        tree.get(name) for name in ("format", "authority", "known")
    )
    releases = tree.get("releases", [])
    if not (isinstance(storage_format, int) and isinstance(ca_fingerprint, str)):
        raise ValueError("is malformed")
    if not release.FIRST <= storage_format <= release.KNOWN:
        raise ValueError(
            f"has format {storage_format}, and this program (holdfast {release.BASE_VERSION}) "
            f"supports formats {release.FIRST} to {release.KNOWN}: use a newer release"
        )
    if not (isinstance(records, list) and isinstance(releases, list)):
        raise ValueError("is malformed")
    return ControlNodeList(
        ca_fingerprint,
        tuple(map(_control, records)),
        tuple(map(_release, releases)),
        storage_format,
    )


def _release(item: object) -> tuple[int, Release]:
    match item:
        case [int(number), [str(version), int(newest)]]:  # node ID, version, newest storage format
            return number, Release(version, newest)
    raise ValueError("is malformed")


def _control(tree: object) -> ControlNodeRecord:
    if not isinstance(tree, dict):
        raise ValueError("is malformed")
    node_id, name, endpoints = (tree.get(name) for name in ControlNodeRecord._fields)
    if not (isinstance(node_id, int) and isinstance(name, str) and isinstance(endpoints, list)):
        raise ValueError("is malformed")
    return ControlNodeRecord(node_id, name, tuple(map(str, endpoints)))


def encode_floor(floor: int) -> bytes:
    """Encode the history floor."""
    return b"%d" % floor


def decode_floor(raw: bytes) -> int:
    """Decode the history floor. Raise ValueError if it is malformed."""
    if not raw.isdigit():
        raise ValueError("is not a revision")
    return int(raw)


def _tree(raw: bytes) -> dict[str, object]:
    """Parse a JSON object. Raise ValueError for anything else."""
    try:
        tree = json.loads(raw)
    except ValueError as error:
        raise ValueError("is malformed") from error
    if not isinstance(tree, dict):
        raise ValueError("is malformed")
    return tree

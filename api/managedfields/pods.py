"""Encode stored pods with their derived field sets, without decoding what replicas have in common.

The result is that of `derived.fill` and the codec, which a test compares. A pod's shape is the pod
without the values that differ between replicas and on which no field set depends. The field sets
and the JSON of the spec are computed by that general code, once for each shape.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

import orjson

from holdfast.api import codec, kinds
from holdfast.api.codec.projections import all_fields, projection
from holdfast.api.codec.protowire import encode_varint, tag
from holdfast.api.core.v1.core_pb2 import Pod, PodCondition, PodSpec, PodStatus
from holdfast.api.managedfields import derived, owners
from holdfast.api.meta.v1.meta_pb2 import ManagedFieldsEntry, ObjectMeta

_OUTLINE = projection(
    Pod, {"metadata": {"uid": None, "managedFields": None}, "spec": {}, "status": {}}
)
_SHAPE = projection(
    Pod,
    {
        "metadata": dict.fromkeys(derived.OWNED_METADATA),
        "spec": all_fields(PodSpec),
        "status": {
            **all_fields(PodStatus),
            **{name: {} for name in ("startTime", *derived.WHOLE_POD_LISTS)},
            "conditions": {
                **all_fields(PodCondition),
                "lastProbeTime": {},
                "lastTransitionTime": {},
            },
            "podIPs": {"ip": None},
        },
    },
)
_BLANK = "-"
"""The name of a shape's node."""
_JSON = (
    b'{"apiVersion":"v1","kind":"Pod","metadata":%s,"managedFields":[%s]},"spec":%s,"status":%s}'
)
_FIELDS_TAG = tag(ManagedFieldsEntry, "fieldsV1")
_RAW_TAG = tag(ManagedFieldsEntry().fieldsV1, "Raw")


class _Owner(NamedTuple):
    """An entry of managedFields that gets a field set."""

    part: derived.OwnedPart
    entry: bytes
    """The serialized entry without its field set."""


def encode(data: bytes, *, as_json: bool) -> tuple[bytes, str] | None:
    """Return a stored pod's JSON or protobuf bytes, and its UID.

    Returns None if the pod is too large to cache, or has no field sets to derive.
    """
    if len(data) > derived.CACHED_BYTES_MAX:
        return None
    outline = _OUTLINE.FromString(data)
    metadata = outline.metadata
    entries, uid = metadata.managedFields, metadata.uid
    if not (uid and (field_owners := _owners(*entries[:]))):
        return None
    shape = _SHAPE.FromString(data)
    shape.DiscardUnknownFields()
    spec = shape.spec
    if node := spec.nodeName:
        spec.nodeName = _BLANK
    spec_shape, filled = spec.SerializeToString(), []
    for part, entry in field_owners:
        if part == "status":
            fields = _status_fields(shape.status)
        else:
            fields = _main_fields(shape.metadata.SerializeToString(), spec_shape, part)
        if fields == derived.NO_FIELDS:
            return None
        if as_json:
            filled.append(fields.join(_entry_json(entry)))
        else:
            filled.append(entry + _fields_prefix(len(fields)) + fields)
    if not as_json:
        entries[:] = filled
        return outline.SerializeToString(), uid
    del entries[:]
    return _JSON % (
        codec.to_json_bytes(ObjectMeta.FromString(metadata.SerializeToString()))[:-1],
        b",".join(filled),
        orjson.dumps(node).join(_spec_json(spec_shape)),
        codec.to_json_bytes(PodStatus.FromString(outline.status.SerializeToString())),
    ), uid


@lru_cache(maxsize=derived.CACHED_MAX)
def _owners(*stored_entries: bytes) -> tuple[_Owner, ...]:
    """Return the owners of derived field sets, given a pod's serialized managedFields."""
    metadata = ObjectMeta(managedFields=map(ManagedFieldsEntry.FromString, stored_entries))
    if owners.is_tracked(metadata):
        return ()
    entries, found = metadata.managedFields[:], []
    for index, part in sorted(derived.assign_parts(entries).items()):
        entry = entries[index]
        entry.fieldsType = "FieldsV1"
        entry.ClearField("fieldsV1")
        found.append(_Owner(part, entry.SerializeToString()))
    return tuple(found)


@lru_cache(maxsize=derived.CACHED_MAX)
def _main_fields(metadata: bytes, spec: bytes, part: derived.OwnedPart) -> bytes:
    pod = Pod()
    pod.metadata.MergeFromString(metadata)
    pod.spec.MergeFromString(spec)
    return derived.fields_of(pod, kinds.by_resource("pods"), part)


def _status_fields(status: Any) -> bytes:
    """Return the field set of a shape's status, whose addresses this blanks."""
    address = derived.blank_addresses(status)
    return derived.with_address(_blank_status_fields(status.SerializeToString()), address)


@lru_cache(maxsize=derived.CACHED_MAX)
def _blank_status_fields(status: bytes) -> bytes:
    pod = Pod(status=PodStatus.FromString(status))
    return derived.fields_of(pod, kinds.by_resource("pods"), "status")


@lru_cache(maxsize=derived.CACHED_MAX)
def _fields_prefix(size: int) -> bytes:
    """Return the bytes that precede a field set of this size in a serialized entry."""
    inner = _RAW_TAG + encode_varint(size)
    return _FIELDS_TAG + encode_varint(len(inner) + size) + inner


@lru_cache(maxsize=derived.CACHED_MAX)
def _entry_json(entry: bytes) -> list[bytes]:
    message = ManagedFieldsEntry.FromString(entry)
    message.fieldsV1.SetInParent()
    return _json_around(codec.to_json(message), "fieldsV1")


@lru_cache(maxsize=derived.CACHED_MAX)
def _spec_json(spec: bytes) -> list[bytes]:
    return _json_around(orjson.loads(codec.to_json_bytes(PodSpec.FromString(spec))), "nodeName")


def _json_around(tree: dict[str, Any], name: str) -> list[bytes]:
    """Return the JSON before and after the value of a field, or all of it if that is unset."""
    if name in tree:
        tree[name] = orjson.Fragment(b"\0")  # JSON escapes this byte everywhere else.
    return bytes(memoryview(orjson.dumps(tree))).split(b"\0")

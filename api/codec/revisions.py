"""Adds the resourceVersion to a serialized object, since stored objects do not contain it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.codec.protowire import LENGTH, encode_varint, tag
from holdfast.api.meta.v1 import meta_pb2 as meta

_METADATA_TAG = encode_varint(1 << 3 | LENGTH)  # field 1 of every object
(_RESOURCE_VERSION_TAG,) = tag(meta.ObjectMeta, "resourceVersion")
_PREFIXES = tuple(
    _METADATA_TAG + bytes((digits + 2, _RESOURCE_VERSION_TAG, digits)) for digits in range(21)
)
"""The bytes that precede a resourceVersion, by its number of digits."""


def with_revision(data: bytes, revision: int) -> bytes:
    """Return a serialized object with `metadata.resourceVersion` set to `revision`.

    The object is not parsed. A few bytes are appended, and protobuf merges this second occurrence
    of `metadata` into the first.
    """
    text = b"%d" % revision
    return b"".join((data, _PREFIXES[len(text)], text))

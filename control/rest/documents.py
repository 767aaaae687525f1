"""Encode stored objects as JSON, YAML and protobuf documents for REST clients.

Encoded objects are cached, so that many watchers and repeated lists share the work. An object may
be stored without the field sets of its managedFields. `derived.fill` computes them, so that clients
get them in every encoding.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import orjson
from google.protobuf.message import Message

from holdfast.api import codec
from holdfast.api.codec.indentation import indent_json
from holdfast.api.codec.protowire import LENGTH, encode_varint
from holdfast.api.crd import objects as crd_objects
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import derived, pods
from holdfast.api.meta.v1 import meta_pb2
from holdfast.control.rest.bodies import envelope_prefix
from holdfast.control.rest.negotiation import MediaEncoding

CACHE_BYTES_MAX = 64 << 20
"""The size limit of the JSON cache, counting the stored bytes used as keys: about 15,000 pods."""
PROTOBUF_CACHE_BYTES_MAX = 48 << 20
"""The size limit of the cache of objects that clients have read as protobuf."""
FORMER_SHARE = 16
"""Objects that were encoded only once, and superseded versions, may use an extra 1/FORMER_SHARE of
a cache's size limit. That is enough for the watchers of a change to share its encoding.
"""
REMEMBERED_MAX = 32_768
"""How many encodings a cache remembers having made, to notice a repeat. They take 3 MB at most."""
_ENTRY_BYTES = 512
"""The memory overhead of one cache entry."""
_META = "meta.k8s.io"
_ITEM_TAG = encode_varint(2 << 3 | LENGTH)
"""The tag before each item of a protobuf list. `items` is field 2 of every list kind."""
_METADATA_TAG = encode_varint(1 << 3 | LENGTH)
"""The tag before a protobuf list's `metadata`, which is field 1."""


class EncodedObject(NamedTuple):
    """An encoded object and its UID."""

    text: bytes
    """The object as JSON or as protobuf bytes."""
    uid: str


def to_json(kind: Kind, data: bytes, is_change: bool = False) -> bytes:
    """Return an object as JSON. The arguments are those of `EncodingCache.text`."""
    return _JSON_CACHE.text(kind, data, is_change)


def written_json(kind: Kind, data: bytes) -> bytes:
    """Return the JSON for the response to a write, without adding it to the cache.

    Watchers get a change before its writer does, so nobody else is likely to need this encoding.
    """
    return (_JSON_CACHE.find(kind, data) or encode_uncached(kind, data)).text


def to_protobuf(kind: Kind, data: bytes, is_change: bool = False) -> bytes:
    """Return an object's protobuf bytes as clients see them. `data` is the stored form."""
    return _PROTOBUF_CACHE.text(kind, data, is_change)


def protobuf_uncached(kind: Kind, data: bytes) -> EncodedObject:
    """Like `encode_uncached`, as protobuf."""
    if kind.resource == "pods" and (encoded := pods.encode(data, as_json=False)):
        return EncodedObject(*encoded)
    message: Any = kind.message.FromString(data)
    changed = derived.fill(message, kind)
    return EncodedObject(message.SerializeToString() if changed else data, message.metadata.uid)


def to_message(kind: Kind, data: bytes) -> Any:
    """Return an object's message as clients see it. `data` is the stored form."""
    message = kind.message.FromString(data)
    derived.fill(message, kind)
    return message


def is_cached(kind: Kind, data: bytes) -> bool:
    """Return whether an object's JSON is cached."""
    return _JSON_CACHE.has(kind, data)


def encode_uncached(kind: Kind, data: bytes) -> EncodedObject:
    """Encode an object as JSON without using the cache. This is safe in any thread."""
    if kind.resource == "pods" and (encoded := pods.encode(data, as_json=True)):
        return EncodedObject(*encoded)
    message = to_message(kind, data)
    if isinstance(kind, CustomKind):
        crd_objects.default_stored(kind, message)
    return EncodedObject(codec.to_json_bytes(message, kind), message.metadata.uid)


def add_to_cache(kind: Kind, data: bytes, text: EncodedObject) -> None:
    """Cache `text`, the result of `encode_uncached` for the large stored object `data`."""
    _JSON_CACHE.keep(kind, data, text, is_lasting=False)


def to_tree(kind: Kind, message: Message) -> dict[str, Any]:
    """Return an object as a JSON tree, with its apiVersion and kind."""
    return codec.to_json(message, kind)


def partial_object_metadata(metadata: Any, version: str = "v1") -> dict[str, Any]:
    """Return the PartialObjectMetadata tree for an ObjectMeta message."""
    head = {"kind": "PartialObjectMetadata", "apiVersion": f"{_META}/{version}"}
    return {**head, "metadata": codec.to_json(metadata)}


def metadata_text(kind: Kind, version: str, data: bytes) -> bytes:
    """Return an object's PartialObjectMetadata as JSON, in the given meta.k8s.io version."""
    return orjson.dumps(partial_object_metadata(to_message(kind, data).metadata, version))


def metadata_protobuf(kind: Kind, data: bytes) -> bytes:
    """Return an object's PartialObjectMetadata as a serialized message."""
    metadata = to_message(kind, data).metadata
    return meta_pb2.PartialObjectMetadata(metadata=metadata).SerializeToString()


def list_head(
    api_version: str, kind: str, revision: int, token: str = "", remaining: int | None = None
) -> dict[str, Any]:
    """Return the fields of a list other than its items.

    `token` is the continue token, and `remaining` is the number of objects after this page.
    """
    metadata: dict[str, Any] = {"resourceVersion": str(revision)}
    if token:
        metadata["continue"] = token
    if remaining:
        metadata["remainingItemCount"] = remaining
    return {"kind": kind, "apiVersion": api_version, "metadata": metadata}


def with_items(head: dict[str, Any], items: Iterable[bytes], key: str = "items") -> bytes:
    """Return a list as JSON, given the JSON of its items."""
    return b'%s,"%s":[%s]}' % (orjson.dumps(head)[:-1], key.encode(), b",".join(items))


def indent_list_item(encoding: MediaEncoding, data: bytes) -> bytes:
    """Convert an item's JSON to the form that it has inside a YAML or indented JSON list."""
    if encoding is MediaEncoding.YAML:
        item = reencode(b"[%s]" % data, encoding)
        return item[:-4] if item.endswith(b"\n...\n") else item  # drop the document end marker
    return (b"\n" + reencode(data, encoding, pretty=True)[:-1]).replace(b"\n", b"\n    ")


def list_chunks(
    head: dict[str, Any], key: str, items: list[bytes], encoding: MediaEncoding, *, pretty: bool
) -> list[bytes]:
    """Return a list in chunks.

    `head` comes from `list_head`, and `key` is the name of the field that holds the items. `items`
    are JSON, or come from `indent_list_item` for YAML and pretty output.
    """
    empty = reencode(with_items(head, (), key), encoding, pretty=pretty)
    if not items:
        return [empty]
    if encoding is MediaEncoding.YAML:
        before, _, after = empty.partition(b"\n%s: []\n" % key.encode())
        return [before, b"\n%s:\n" % key.encode(), *items, after]
    before, _, after = empty.rpartition(b"]")
    pieces = [b","] * (2 * len(items) + 1)
    pieces[0], pieces[1::2], pieces[-1] = before, items, (b"\n  ]" if pretty else b"]") + after
    return pieces


def protobuf_item(data: bytes) -> bytes:
    """Return a serialized message as an item of a protobuf list."""
    return _ITEM_TAG + encode_varint(len(data)) + data


def protobuf_list(
    kind: Kind, head: dict[str, Any], items: list[bytes], more_bytes: int = 0
) -> list[bytes]:
    """Return a protobuf list document in chunks. `items` come from `protobuf_item`.

    The caller must append further items of `more_bytes`.
    """
    metadata, _ = codec.from_json(meta_pb2.ListMeta, head["metadata"])
    packed = metadata.SerializeToString()
    pieces = [_METADATA_TAG, encode_varint(len(packed)), packed, *items]
    names = head.get("apiVersion", kind.api_version), head.get("kind", kind.list_kind)
    return [envelope_prefix(sum(map(len, pieces)) + more_bytes, *names), *pieces]


def reencode(data: bytes, encoding: MediaEncoding, *, pretty: bool = False) -> bytes:
    """Convert compact JSON to the requested encoding, or indent it."""
    if encoding is MediaEncoding.YAML:
        return codec.dump_yaml(orjson.loads(data)).encode()
    return indent_json(data) if pretty else data


class _SizedCache(OrderedDict[tuple[Kind, bytes], EncodedObject]):
    """Encoded objects by kind and stored bytes, oldest first. `size` is in bytes."""

    size = 0

    def put(self, key: tuple[Kind, bytes], text: EncodedObject) -> None:
        self[key] = text
        self.size += len(key[1]) + len(text.text) + _ENTRY_BYTES

    def take(self, key: tuple[Kind, bytes]) -> EncodedObject:
        encoded = self.pop(key)
        self.size -= len(key[1]) + len(encoded.text) + _ENTRY_BYTES
        return encoded


class EncodingCache:
    """A cache of encoded objects, in two parts, like the 2Q policy (Johnson and Shasha, 1994).

    An object first passes through a small queue. Only if it has to be encoded again does it enter
    the large LRU part, which has one version of each object. So a client that lists once and then
    watches, as most do, leaves no copy of every object behind.

    `encode` encodes an object that is not cached, given its kind and stored bytes.
    """

    def __init__(
        self, bytes_max: int, encode: Callable[[Kind, bytes], EncodedObject] = encode_uncached
    ) -> None:
        self._render = encode
        self._bytes_max = bytes_max
        self._lasting, self._recent = _SizedCache(), _SizedCache()
        self._keys: dict[tuple[Kind, str], tuple[Kind, bytes]] = {}  # the keys of _lasting, by UID
        self._encoded_before: set[int] = set()  # hashes; a collision only keeps an object longer

    def text(self, kind: Kind, data: bytes, is_change: bool = False) -> bytes:
        """Return the encoded form of the stored bytes `data`, and cache it if necessary.

        `is_change` says that the object goes into a watch event or the response to a write. The
        first read of an object that has only been encoded for those is not a repeat.
        """
        key = kind, data
        if (document := self._recent.get(key)) is not None:
            return document.text
        if (document := self._lasting.get(key)) is not None:
            self._lasting.move_to_end(key)
            return document.text
        document, mark = self._render(kind, data), hash(data) + is_change
        self.keep(kind, data, document, is_lasting=mark in self._encoded_before)
        if len(self._encoded_before) >= REMEMBERED_MAX:
            self._encoded_before.clear()
        self._encoded_before.add(mark)
        return document.text

    def find(self, kind: Kind, data: bytes) -> EncodedObject | None:
        """Return an object's cached encoding, or None. This does not count as a use."""
        key = kind, data
        return self._recent.get(key) or self._lasting.get(key)

    def has(self, kind: Kind, data: bytes) -> bool:
        """Return whether an object is cached."""
        return self.find(kind, data) is not None

    def keep(
        self, kind: Kind, data: bytes, text: EncodedObject, *, is_lasting: bool = True
    ) -> None:
        """Cache `text`, the encoded form of `data`, and evict the oldest entries.

        `data` must not be cached yet. A lasting version with the same UID moves to the small queue.
        """
        lasting, recent, key = self._lasting, self._recent, (kind, data)
        if (previous_key := self._keys.pop((kind, text.uid), None)) is not None:
            recent.put(previous_key, lasting.take(previous_key))
        if is_lasting:
            self._keys[kind, text.uid] = key
            lasting.put(key, text)
            while lasting.size > self._bytes_max:
                oldest = next(iter(lasting))
                del self._keys[oldest[0], lasting.take(oldest).uid]
        else:
            recent.put(key, text)
        while recent.size > self._bytes_max // FORMER_SHARE:
            recent.take(next(iter(recent)))


_JSON_CACHE = EncodingCache(CACHE_BYTES_MAX)
_PROTOBUF_CACHE = EncodingCache(PROTOBUF_CACHE_BYTES_MAX, protobuf_uncached)

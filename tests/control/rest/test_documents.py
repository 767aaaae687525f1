"""Tests for the cache of JSON-encoded objects, and for encoding lists in chunks."""

from __future__ import annotations

import orjson
import pytest

from holdfast.api import kinds
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.control.rest import documents
from holdfast.control.rest.documents import EncodingCache
from holdfast.control.rest.negotiation import MediaEncoding
from tests.support.crds import kind_of
from tests.support.registry import config_map


def serialized_config_map(name: str, revision: int = 1) -> bytes:
    """Return a serialized ConfigMap of about 1 kB at this revision."""
    message = config_map(name, value="x" * 1000)
    message.metadata.uid, message.metadata.resourceVersion = name, str(revision)
    return message.SerializeToString()


def test_frequently_changing_object_does_not_evict_others() -> None:
    # Objects that were encoded once may use 1/FORMER_SHARE of the size limit. Here that is 6000
    # bytes, which is room for two of them.
    kind, cache = kinds.by_resource("configmaps"), EncodingCache(6000 * documents.FORMER_SHARE)
    states = [
        serialized_config_map("calm"),
        *(serialized_config_map("busy", revision) for revision in range(100)),
    ]
    for data in states * 2:
        cache.text(kind, data)
    assert [data for data in states if cache.has(kind, data)] == [states[0], *states[-3:]]


def test_only_objects_that_are_read_repeatedly_stay_cached() -> None:
    kind, cache = kinds.by_resource("configmaps"), EncodingCache(6000 * documents.FORMER_SHARE)
    objects = [*map(serialized_config_map, "abcdefgh")]
    for is_change in (True, False):  # a watch, and then a list
        for data in objects:
            cache.text(kind, data, is_change)
        assert [data for data in objects if cache.has(kind, data)] == objects[-2:]
    for data in objects:
        cache.text(kind, data)
    assert all(cache.has(kind, data) for data in objects)


def test_the_response_to_a_write_uses_the_cache_but_does_not_fill_it() -> None:
    kind, data = kinds.by_resource("configmaps"), serialized_config_map("written")
    text = documents.written_json(kind, data)
    assert not documents.is_cached(kind, data)
    assert documents.to_json(kind, data, is_change=True) == text
    assert documents.written_json(kind, data) is documents.to_json(kind, data)


def test_an_encoding_that_is_added_directly_stays_cached() -> None:
    kind, data = kinds.by_resource("configmaps"), serialized_config_map("a")
    cache = EncodingCache(6000)  # Its small queue has room for no object.
    cache.keep(kind, data, documents.encode_uncached(kind, data))
    assert cache.has(kind, data)


def test_least_recently_used_encoding_is_evicted() -> None:
    kind = kinds.by_resource("configmaps")
    first, second, third = map(serialized_config_map, "abc")
    cache = EncodingCache(6000)  # Room for two objects.
    for data in (first, second, third):  # The first encoding of an object is not kept.
        cache.text(kind, data)
    cached, evicted = cache.text(kind, first), cache.text(kind, second)
    assert cache.text(kind, first) is cached
    cache.text(kind, third)
    assert cache.text(kind, first) is cached
    repeated = cache.text(kind, second)
    assert (repeated == evicted, repeated is evicted) == (True, False)
    assert b'"name":"b"' in EncodingCache(0).text(kind, second)


def test_defaults_added_to_a_schema_later_are_shown() -> None:
    schema = {"type": "object", "properties": {"a": {"type": "string", "default": "A"}}}
    stored = CustomObject(json=b'{"b":1}', version="v1")
    decoded = orjson.loads(EncodingCache(0).text(kind_of(schema), stored.SerializeToString()))
    assert (decoded["a"], decoded["b"]) == ("A", 1)


@pytest.mark.parametrize("count", [0, 1, 3])
@pytest.mark.parametrize(
    ("encoding", "pretty"),
    [(MediaEncoding.JSON, False), (MediaEncoding.JSON, True), (MediaEncoding.YAML, False)],
)
def test_chunked_list_equals_the_list_encoded_whole(
    count: int, encoding: MediaEncoding, pretty: bool
) -> None:
    head = {**documents.list_head("v1", "Table", 7), "columnDefinitions": []}
    items = [orjson.dumps({"a": [{}], "text": "...\nends in empty lines\n\n"})] * count
    expected = documents.reencode(
        documents.with_items(head, items, "rows"), encoding, pretty=pretty
    )
    if pretty or encoding is MediaEncoding.YAML:
        items = [documents.indent_list_item(encoding, item) for item in items]
    pieces = documents.list_chunks(head, "rows", items, encoding, pretty=pretty)
    assert b"".join(pieces) == expected.removesuffix(b"...\n")

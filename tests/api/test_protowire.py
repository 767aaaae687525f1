"""Test the wire-format helpers for tags, varints and fields against the protobuf library."""

from __future__ import annotations

import pytest

from holdfast.api.codec import protowire
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1 import resources_pb2 as rpc

NUMBERS = [0, 1, 127, 128, 300, 2**14, 2**32, 2**63 - 1]


@pytest.mark.parametrize("number", NUMBERS)
def test_field_encoding_matches_the_protobuf_library(number: int) -> None:
    data = protowire.tag(rpc.WatchEvent, "revision") + protowire.encode_varint(number)
    assert rpc.WatchEvent.FromString(data).revision == number
    assert protowire.read_varint(data, 1) == (number, len(data))
    assert protowire.checked_field(memoryview(data), 0) == (2, None, len(data))


def test_fields_beyond_the_fifteenth_have_longer_tags() -> None:
    name, field = next(
        (name, field)
        for name, field in core.PodSpec.DESCRIPTOR.fields_by_name.items()
        if field.number > 15 and field.type == field.TYPE_STRING
    )
    data = core.PodSpec(**{name: "x"}).SerializeToString()
    assert data == protowire.tag(core.PodSpec, name) + b"\x01x"
    assert protowire.checked_field(memoryview(data), 0) == (field.number, b"x", len(data))


def test_field_boundaries() -> None:
    pod = core.Pod()
    pod.metadata.name, pod.spec.nodeName = "n" * 200, "node"
    data = pod.SerializeToString()
    end = protowire.first_field_end(data)
    assert protowire.value_span(data, 1, protowire.LENGTH) == (end - pod.metadata.ByteSize(), end)
    assert core.Pod.FromString(data[end:]) == core.Pod(spec=pod.spec)


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"\x0a\x05abc", "end within a field"),
        (b"\x0a", "not a protobuf message"),
        (b"\x09" + bytes(7), "not a protobuf message"),
        (b"\x0b", "not a protobuf message"),
        (b"\x08" + b"\xff" * 11, "not a protobuf message"),
    ],
)
def test_truncated_bytes_raise_an_error(data: bytes, why: str) -> None:
    with pytest.raises(protowire.MalformedWireError, match=why):
        protowire.checked_field(memoryview(data), 0)

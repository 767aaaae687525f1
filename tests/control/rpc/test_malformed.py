"""Tests for malformed protobuf in gRPC requests: the error explains it, and nothing is stored.

The fixture `rpc_site` is a control node's running gRPC server, with an administrator's client.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

import grpc
import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.verbs import decoding
from tests.support import grpcio
from tests.support.registry import config_map, pod
from tests.support.rpc_server import Site


def _corrupt(message: core.ConfigMap, old: bytes, new: bytes) -> bytes:
    """Return the serialized object with the bytes `old` replaced by `new`."""
    data = message.SerializeToString()
    assert old in data
    return data.replace(old, new)


CASES = [
    (_corrupt(config_map("settings"), b"settings", b"set\xffings"), "metadata.name: invalid UTF-8"),
    (_corrupt(config_map(key="value"), b"value", b"val\xc3e"), "data.value: invalid UTF-8"),
    (config_map().SerializeToString() + b"\xf8\x07\x01", "unknown field number 127"),
    (config_map().SerializeToString()[:-3], "the bytes end within a field"),
    (b"\x0f", "not a protobuf message"),
    (b"\x0a\xff", "not a protobuf message"),
    (b'{"kind": "ConfigMap"}', "ConfigMap"),
]


@pytest.mark.parametrize(("data", "text"), CASES)
def test_decode_error_explains_the_problem(data: bytes, text: str) -> None:
    with pytest.raises(ApiError) as refused:
        decoding.decode(core.ConfigMap, data)
    assert refused.value.reason is Reason.BAD_REQUEST
    assert text in str(refused.value)


def test_nested_decode_error_has_the_field_path() -> None:
    sent = pod("p")
    sent.spec.containers[0].image = "imagename"
    data = sent.SerializeToString().replace(b"imagename", b"image\xfe\xffme")
    assert decoding.describe_first(core.Pod.DESCRIPTOR, data).startswith(
        "spec.containers.image: invalid UTF-8"
    )
    assert decoding.describe_first(core.Pod.DESCRIPTOR, sent.SerializeToString()) == ""


@pytest.fixture
async def raw_channel(rpc_site: Site) -> AsyncIterator[grpc.aio.Channel]:
    """Yield a gRPC channel to the server, on which a test can send arbitrary bytes."""
    async with grpc.aio.insecure_channel(rpc_site.address) as channel:
        yield channel


async def _call_error(channel: grpc.aio.Channel, method: str, request: bytes) -> ApiError:
    call = channel.unary_unary(f"/holdfast.api.rpc.v1.Resources/{method}")
    with pytest.raises(grpc.aio.AioRpcError) as failed:
        await call(request)
    return grpcio.api_error(failed.value)


async def test_malformed_objects_are_refused_whole(
    rpc_site: Site, raw_channel: grpc.aio.Channel
) -> None:
    before = rpc_site.world.engine.revision
    for data, text in CASES:
        create = resources_pb2.CreateRequest(
            resource="configmaps", namespace="default", object=data
        )
        error = await _call_error(raw_channel, "Create", create.SerializeToString())
        assert error.reason is Reason.BAD_REQUEST
        assert text in error.message
    assert rpc_site.world.engine.revision == before


async def test_malformed_write_in_a_batch_fails_alone(
    rpc_site: Site, raw_channel: grpc.aio.Channel
) -> None:
    batch = resources_pb2.BatchRequest()
    batch.writes.add(verb=resources_pb2.CREATE, resource="configmaps", object=CASES[0][0])
    batch.writes.add(verb=resources_pb2.CREATE, resource="nonsense", object=b"")
    batch.writes.add(resource="configmaps", object=config_map().SerializeToString())
    batch.writes.add(
        verb=resources_pb2.CREATE,
        resource="configmaps",
        object=config_map("good").SerializeToString(),
    )
    call = raw_channel.unary_unary(
        "/holdfast.api.rpc.v1.Resources/Batch",
        response_deserializer=resources_pb2.BatchReply.FromString,
    )
    reply = await call(batch.SerializeToString())
    assert [bool(outcome.refusal) for outcome in reply.outcomes] == [True, True, True, False]
    batch.atomic = True
    del batch.writes[3]
    reply = await call(batch.SerializeToString())
    assert all(outcome.refusal for outcome in reply.outcomes)


async def test_a_request_that_is_too_large_is_refused(rpc_site: Site) -> None:
    with pytest.raises(ApiError) as refused:
        await rpc_site.client.create("configmaps", config_map(key="x" * (5 << 20)))
    assert refused.value.reason is Reason.TOO_LARGE
    assert rpc_site.world.get("configmaps", "settings") is None


@pytest.mark.parametrize("method", ["Get", "Create", "Batch"])
async def test_malformed_request_is_rejected(
    rpc_site: Site, raw_channel: grpc.aio.Channel, method: str
) -> None:
    error = await _call_error(raw_channel, method, b"\xff\xff\xff")
    assert error.reason is Reason.BAD_REQUEST
    assert "the request is malformed" in error.message
    await rpc_site.client.create("configmaps", config_map())


async def test_malformed_watch_request_is_rejected(raw_channel: grpc.aio.Channel) -> None:
    call = raw_channel.unary_stream("/holdfast.api.rpc.v1.Resources/Watch")
    with pytest.raises(grpc.aio.AioRpcError) as failed:
        await call(b"\xff\xff\xff").read()
    assert grpcio.api_error(failed.value).reason is Reason.BAD_REQUEST

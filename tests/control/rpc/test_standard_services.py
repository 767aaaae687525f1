"""The health and reflection services answer a grpcio client as grpcio's own servicers would."""

from __future__ import annotations

from collections.abc import AsyncIterator

import grpc
import pytest
from grpc_health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpc_health.v1.health_pb2_grpc import HealthStub
from grpc_reflection.v1alpha import reflection
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest
from grpc_reflection.v1alpha.reflection_pb2_grpc import ServerReflectionStub

from holdfast.api.core.v1 import core_pb2
from holdfast.api.meta.v1 import rules_pb2
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.rpc.server import GrpcListener, serve

SERVICE = resources_pb2.DESCRIPTOR.services_by_name["Resources"].full_name
EXTENSION = next(iter(rules_pb2.DESCRIPTOR.extensions_by_name.values()))
OPTIONS = EXTENSION.containing_type.full_name


@pytest.fixture
async def channel(tmp_path) -> AsyncIterator[grpc.aio.Channel]:
    server = await serve([GrpcListener(f"unix:{tmp_path}/s")], [], [SERVICE])
    async with grpc.aio.insecure_channel(server.addresses[0]) as opened:
        yield opened
    await server.stop(0)


@pytest.mark.parametrize(
    "fields",
    [
        {"list_services": ""},
        {"file_by_filename": core_pb2.DESCRIPTOR.name},
        {"file_by_filename": "absent.proto"},
        {"file_containing_symbol": SERVICE},
        {"file_containing_symbol": "grpc.health.v1.Health"},
        {"file_containing_symbol": "absent"},
        {
            "file_containing_extension": {
                "containing_type": OPTIONS,
                "extension_number": EXTENSION.number,
            }
        },
        {"file_containing_extension": {"containing_type": OPTIONS, "extension_number": 1}},
        {"all_extension_numbers_of_type": OPTIONS},
        {"all_extension_numbers_of_type": "absent"},
        {},
    ],
    ids=str,
)
async def test_reflection_answers_like_grpcio(channel: grpc.aio.Channel, fields: dict) -> None:
    async def requests() -> AsyncIterator[ServerReflectionRequest]:
        yield ServerReflectionRequest(**fields)

    names = SERVICE, "grpc.health.v1.Health", reflection.SERVICE_NAME
    theirs = reflection.aio.ReflectionServicer(names).ServerReflectionInfo(requests(), None)
    ours = ServerReflectionStub(channel).ServerReflectionInfo(requests())
    assert [reply async for reply in ours] == [reply async for reply in theirs]


async def test_health_of_the_server_and_of_an_unknown_service(channel: grpc.aio.Channel) -> None:
    health = HealthStub(channel)
    assert (await health.Check(HealthCheckRequest())).status == HealthCheckResponse.SERVING
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await health.Check(HealthCheckRequest(service="absent"))
    assert raised.value.code() is grpc.StatusCode.NOT_FOUND
    watch = health.Watch(HealthCheckRequest(service="absent"))
    assert (await watch.read()).status == HealthCheckResponse.SERVICE_UNKNOWN
    assert watch.cancel()

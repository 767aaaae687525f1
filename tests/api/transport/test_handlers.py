"""Status codes, handler tables, and the stubs and handlers that are derived from descriptors."""

from __future__ import annotations

import importlib
from pathlib import Path

import grpc
import pytest

import holdfast.api
from holdfast.api.rpc.v1 import resources_pb2, resources_pb2_grpc
from holdfast.api.transport import servicers
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.status import EOF, RpcError, StatusCode

API = Path(holdfast.api.__file__).parent


def test_the_status_codes_are_those_of_grpcio() -> None:
    expected = {code.name: code.value[0] for code in grpc.StatusCode}
    assert {code.name: code.value for code in StatusCode} == expected


def test_the_end_of_a_stream_is_false() -> None:
    assert not EOF


def test_an_interceptor_replaces_only_the_function() -> None:
    service = ServiceHandler("a.B", {"C": MethodHandler.unary_stream(print, bytes, repr)})
    wrapped = service.intercepted(lambda path, handler: (path, handler.function))
    assert wrapped == ("a.B", {"C": MethodHandler.unary_stream(("/a.B/C", print), bytes, repr)})


def test_a_method_cannot_have_two_handlers() -> None:
    service = ServiceHandler("a.B", {"C": MethodHandler.unary_unary(print)})
    with pytest.raises(AssertionError, match="has two handlers"):
        GrpcServer().add_services([service, service])


def test_every_stub_matches_its_descriptor() -> None:
    paths = [path for path in API.glob("*/*/*_pb2_grpc.py") if path.parts[-3] != "etcd"]
    assert paths
    for path in paths:
        name = ".".join(("holdfast.api", *path.parts[-3:-1], path.stem))
        stubs, messages = map(importlib.import_module, (name, name.removesuffix("_grpc")))
        for service in messages.DESCRIPTOR.services_by_name.values():
            stub = getattr(stubs, f"{service.name}Stub")(GrpcChannel("unix:/unused"))
            for method in service.methods:
                call, kinds = getattr(stub, method.name), ("Unary", "Stream")
                kind = kinds[method.client_streaming] + kinds[method.server_streaming]
                assert type(call).__name__ == kind
                assert call._method.path == f"/{service.full_name}/{method.name}"
                assert call._method.decode(b"").DESCRIPTOR is method.output_type


async def test_a_servicer_serves_the_methods_that_it_has(tmp_path: Path) -> None:
    class Servicer:
        async def Kinds(self, request, call):  # noqa: N802
            assert isinstance(request, resources_pb2.KindsRequest)
            return resources_pb2.KindsReply(kinds=[{"short_names": ["po"]}])

    server = GrpcServer()
    server.add_services([servicers.service_handler(resources_pb2, "Resources", Servicer())])
    async with GrpcChannel(await server.listen(f"unix:{tmp_path}/s")) as channel:
        stub = resources_pb2_grpc.ResourcesStub(channel)
        assert (await stub.Kinds(resources_pb2.KindsRequest())).kinds[0].short_names == ["po"]
        with pytest.raises(RpcError) as raised:
            await stub.Get(resources_pb2.GetRequest())
        assert raised.value.code() is StatusCode.UNIMPLEMENTED
    await server.stop()

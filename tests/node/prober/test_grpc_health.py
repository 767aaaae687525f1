"""Test gRPC probes against grpcio's health service and against servers that lack it."""

from __future__ import annotations

import asyncio

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_health.v1.health import aio as health_aio

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.transport.server import GrpcServer
from holdfast.node.prober import probes


async def run_grpc_probe(port: int, service: str = "", timeout_s: int = 5) -> probes.ProbeResult:
    probe = core.Probe(timeoutSeconds=timeout_s)
    probe.handler.grpc.port = port
    probe.handler.grpc.service = service
    return await probes.run_probe(None, "id", core.Container(), probe, "127.0.0.1")


async def test_serving_status_decides_the_result():
    server = grpc.aio.server()
    servicer = health_aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    await servicer.set("ill", health_pb2.HealthCheckResponse.NOT_SERVING)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        assert await run_grpc_probe(port) == (True, "")
        assert await run_grpc_probe(port, "ill") == (
            False,
            'service unhealthy (responded with "NOT_SERVING")',
        )
        ok, message = await run_grpc_probe(port, "unknown")
        assert ok is False
        assert "NOT_FOUND" in message
    finally:
        await server.stop(None)


async def test_a_server_without_the_service():
    server = GrpcServer()
    port = int((await server.listen("127.0.0.1:0")).rpartition(":")[2])
    try:
        ok, message = await run_grpc_probe(port)
    finally:
        await server.stop(None)
    assert ok is False
    assert "does not implement the grpc health protocol" in message


@pytest.mark.parametrize("sent", [None, b"", b"HTTP/1.1 400 Bad Request\r\n\r\n"])
async def test_non_grpc_server_fails_the_probe(sent):
    """`sent` is the server's reply. With None it stays silent. With b"" it only disconnects."""

    async def serve(reader, writer):
        if sent is not None:
            writer.write(sent)
        else:
            await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        ok, message = await run_grpc_probe(server.sockets[0].getsockname()[1], timeout_s=1)
    assert ok is False
    assert message

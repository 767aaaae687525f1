"""Which requests a real HAProxy traces, as tracing is switched on and off."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.otlp.v1.otlp_pb2 import Span
from holdfast.api.rpc.v1.traffic_pb2 import TrafficReport
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.metrics.receiver import receive_lines
from holdfast.gateway.metrics.spans import RequestSpans
from tests.integration.gateway.haproxy.harness import (
    agent,
    backend,
    echo_server,
    frontend,
    get,
    route,
)
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = pytest.mark.integration

CALLER = f"00-{'a' * 32}-{'b' * 16}"


async def test_a_ratio_of_zero_traces_only_sampled_requests(tmp_path: Path) -> None:
    port, lines = free_port(), list[bytes]()

    async def forwarded(traceparent: str, path: str = "/") -> str:
        return str(
            (await get(port, "a.test", path, {"traceparent": traceparent})).seen["traceparent"]
        )

    try:
        async with echo_server() as echo:
            async with agent(tmp_path) as plane:
                await plane.set_trace_ratio(0.0)
                await plane.put(
                    *frontend("http", port), backend("echo", echo.port), route("a.test")
                )
            sockets = set(tmp_path.glob("admin*.sock"))  # noqa: ASYNC240
            async with agent(tmp_path) as plane:
                await plane.put()
                assert set(tmp_path.glob("admin*.sock")) == sockets, "no reload"  # noqa: ASYNC240
                with receive_lines(tmp_path / LOG_SOCKET, lines.extend):
                    assert await forwarded(f"{CALLER}-00", "/a+http") == f"{CALLER}-00"
                    await get(port, "a.test")
                    child = await forwarded(f"{CALLER}-01", "/last")
                    await until(lambda: any(b" /last " in line for line in lines))
                spans, report = RequestSpans(plane.target_of), TrafficReport()
                spans.add(lines)
                spans.move_to(report)
                (span,) = map(Span.FromString, report.spans)
                assert child == f"00-{'a' * 32}-{span.span_id.hex()}-01"
                assert span.parent_span_id.hex() == "b" * 16
                await plane.set_trace_ratio(None)
                await plane.put()
                while await forwarded(f"{CALLER}-01") != f"{CALLER}-01":
                    pass  # The replaced worker may accept a few more connections.
    finally:
        await stop(tmp_path)

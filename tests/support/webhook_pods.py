"""Helpers that expose a test's server as a pod behind a Service, through a fake node agent."""

from __future__ import annotations

import asyncio
from typing import Any

from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.streams import portforward
from tests.support.registry import RegistryLab, node, pod, service


class StreamEnd:
    """One end of an in-memory stream between the control node and a node agent."""

    def __init__(self, inward: asyncio.Queue[Any], outward: asyncio.Queue[Any]) -> None:
        self._inward, self._outward = inward, outward
        self.serving: asyncio.Task[None] | None = None

    async def read(self) -> Any:
        frame = await self._inward.get()
        if isinstance(frame, ApiError):
            raise frame
        return frame

    async def write(self, frame: wire.Frame) -> None:
        await self._outward.put(frame)

    def on_finish(self, _callback: object) -> None:
        """Do nothing: these tests do not count open streams."""

    def finish(self) -> None:
        """Close the stream, and stop forwarding."""
        if self.serving is not None:
            self.serving.cancel()

    def cut(self) -> None:
        """Abort the stream, which here is the same as closing it."""
        self.finish()


class FakeAgent:
    """A fake node agent that forwards ports. All of its pods listen on loopback.

    A ticket is the control node's request for a stream to a pod. `tickets` records them.
    """

    def __init__(self) -> None:
        self.tickets: list[wire.Ticket] = []

    async def open(self, name: str, ticket: wire.Ticket) -> StreamEnd:
        """Open a port-forward stream through the node `name`, and return the control node's end."""
        assert name == "n1"
        self.tickets.append(ticket)
        upstream: asyncio.Queue[Any] = asyncio.Queue(4)
        downstream: asyncio.Queue[Any] = asyncio.Queue(4)
        local_end = StreamEnd(downstream, upstream)
        connection = await asyncio.open_connection("127.0.0.1", ticket.port_forward.port)
        local_end.serving = asyncio.create_task(
            portforward.serve(connection, StreamEnd(upstream, downstream))
        )
        return local_end


async def expose_as_service(env: RegistryLab, port: int, *, is_pod: bool = True) -> None:
    """Create a Service "hook" with one endpoint at `port`, in the test registry `env`.

    If `is_pod` is false, the endpoint has no `targetRef`.
    """
    await env.create("nodes", node("n1"))
    await env.create("pods", pod("hook-1", node="n1"))
    running = env.copy("pods", "hook-1")
    running.status.phase = "Running"
    await env.update("pods", running, "status")
    await env.create("services", service("hook", 443))
    endpoint_slice = discovery.EndpointSlice(addressType="IPv4")
    endpoint_slice.metadata.name, endpoint_slice.metadata.namespace = "hook-1", "default"
    endpoint_slice.metadata.labels["kubernetes.io/service-name"] = "hook"
    endpoint_slice.ports.add(name="", port=port, protocol="TCP")
    endpoint = endpoint_slice.endpoints.add(addresses=["10.244.0.7"])
    if is_pod:
        endpoint.targetRef.kind, endpoint.targetRef.name = "Pod", "hook-1"
    await env.create("endpointslices.discovery.k8s.io", endpoint_slice)

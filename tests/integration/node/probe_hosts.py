"""The scenario in which probes and hooks name a `host` (promise I15)."""

from __future__ import annotations

import asyncio

from tests.integration.node.harness import SLEEP, ScenarioCluster, container, pod, ready


async def probe_hosts(world: ScenarioCluster) -> None:
    """A probe or hook reaches a host as its pod, and not as the node."""
    callers: list[str] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        callers.append(writer.get_extra_info("peername")[0])
        if await reader.read(4096):
            writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
        writer.close()

    async def start(name: str, server: asyncio.Server, **spec: bool) -> str:
        host, port = server.sockets[0].getsockname()
        target = {"host": host, "port": port}
        main = container(
            script=SLEEP,
            lifecycle={"postStart": {"httpGet": target}},
            startupProbe={"tcpSocket": target},
            readinessProbe={"httpGet": target},
        )
        await world.create(pod(name, main, **spec))
        return (await world.wait_for_pod(name, ready, "ready")).status.podIP

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        await start("probe-as-node", server, hostNetwork=True)
    await world.create(pod("probe-bridge", container()))  # The first pod creates the bridge.
    first = await world.wait_for_pod("probe-bridge", ready, "ready")
    bridge_ip = first.status.podIP.rpartition(".")[0] + ".1"
    async with await asyncio.start_server(respond, bridge_ip, 0) as server:
        pod_ip = await start("probe-as-pod", server)
    assert set(callers) == {"127.0.0.1", pod_ip}, callers
    own_port = {"httpGet": {"host": "localhost", "port": 8080}}
    await world.create(pod("probe-itself", container(readinessProbe=own_port)))
    await world.wait_for_pod("probe-itself", ready, "ready on its own loopback address")


SCENARIOS = (probe_hosts,)

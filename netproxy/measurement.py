"""Measure the paths to other nodes when the node agent asks, for `holdfast check network`."""

from __future__ import annotations

import asyncio
import contextlib
import time
from functools import partial
from pathlib import Path

from google.protobuf.message import DecodeError

from holdfast.api.rpc.v1.network_paths_pb2 import MeasuredPath, NodePaths, PathQuery
from holdfast.netproxy.routes import probes
from holdfast.netproxy.routes.paths import PeerPath, PodPath, port_of
from holdfast.netproxy.routes.router import PROBE_INTERVAL_S, PodRouter
from holdfast.netproxy.wireguard import device
from holdfast.system.metrics import unix_socket
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency

PEERS_MAX = 128
QUERY_BYTES_MAX = 64 << 10
QUERIES_MAX = 4
"""The most measurements at a time. The connections of further ones are closed."""
TIMEOUT_S = 30.0
PROBES = 20
PROBE_GAP_S = 0.05
LISTEN_S = PROBE_INTERVAL_S + 1.0
"""How long to wait for packets from an unreachable peer, to learn which direction is blocked."""


async def serve(path: Path, node: str, router: PodRouter) -> None:
    """Answer queries on a Unix socket until cancelled."""
    await unix_socket.listen(path, partial(_respond, node, router, asyncio.Semaphore(QUERIES_MAX)))


async def _respond(
    node: str,
    router: PodRouter,
    seats: asyncio.Semaphore,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, DecodeError):
        if seats.locked():
            return
        async with seats, concurrency.timeout(TIMEOUT_S):
            data = b""
            while part := await reader.read(QUERY_BYTES_MAX - len(data)):
                data += part
            result = await measure(router, PathQuery.FromString(data))
            result.node = node
            writer.write(result.SerializeToString())
            await writer.drain()


async def measure(router: PodRouter, query: PathQuery) -> NodePaths:
    """Measure the paths that a query selects."""
    paths, selected = router.paths, set(query.peers)
    names = [name for name in paths if not selected or name in selected]
    names.sort(key=lambda name: not router.is_suspect(name))
    await router.mesh.refresh()
    started_at = time.monotonic()
    results = await asyncio.gather(*(_probe(router, n, paths[n]) for n in names[:PEERS_MAX]))
    if any(result.sent and not result.reachable for result in results):
        await asyncio.sleep(started_at + LISTEN_S - time.monotonic())
        await router.mesh.refresh()
    results = [result for result in results if result.peer in router.paths]
    for result in results:
        _describe(router, paths[result.peer], result, started_at)
    has_device = router.mesh.device in device.existing_names()
    return NodePaths(
        paths=results,
        omitted=len(names) - len(results),
        wireguard=device.implementation(router.mesh.device) if has_device else "",
    )


async def _probe(router: PodRouter, name: str, path: PeerPath) -> MeasuredPath:
    if not path.probes:
        return MeasuredPath(peer=name)

    async def delay_s(number: int) -> float:
        await asyncio.sleep(number * PROBE_GAP_S)
        reply = await router.prober.echo.ask(path.probes[0][1])
        return reply.delay_s if reply else 0.0

    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(probes.send_probe(*ends)) for ends in path.probes]
        delays = sorted(filter(None, await asyncio.gather(*map(delay_s, range(PROBES)))))
        first, *others = map(probes.was_answered, sockets)
    return MeasuredPath(
        peer=name,
        reachable=(first or bool(delays)) and all(others),
        sent=PROBES,
        received=len(delays),
        delay_us=round(delays[len(delays) // 2] * 1e6) if delays else 0,
        mtu=await router.prober.measure_mtu(name, path) if delays else 0,
    )


def _describe(router: PodRouter, path: PeerPath, result: MeasuredPath, since: float) -> None:
    """Add which path was measured, why it was chosen, and where its packets are lost."""
    name, links = result.peer, router.mesh.links
    result.reason = router.reason_for(name)
    if path.kind is PodPath.WIREGUARD and name in links.links:
        result.path, result.relay = "wireguard", links.relay_to(name)
        result.endpoint = links.links[result.relay or name].endpoint
    elif path.tunnel:
        result.path, result.endpoint = "vxlan", ip_families.host_port(path.address, port_of(path))
    else:
        result.path, result.endpoint = "direct", path.address
    if result.sent and (result.relay or not result.reachable) and not router.setup_problem(name):
        result.blocked.SetInParent()
        result.blocked.port = port_of(path)
        result.blocked.inbound = not router.receives_from(name, since)

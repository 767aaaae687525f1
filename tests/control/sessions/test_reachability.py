"""Test that the leader has other nodes probe the pods of an unresponsive node.

It uses real sessions and loopback sockets.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node. An `Intent` is one write request to the API server.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.identity import for_controller
from holdfast.api.objects import taints, unreachable
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions import reachability
from holdfast.node.uplink import peers
from tests.control.sessions.conftest import ADMIN, Control, hello
from tests.support.async_waiting import until


async def _serve_on_n1(control: Control, port: int, host_network: bool = False) -> None:
    """Create a Ready pod on n1 that is a Service's endpoint at this loopback port."""
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.spec.nodeName = "web", "default", "n1"
    pod.spec.containers.add(name="main", image="web:1")
    pod.spec.hostNetwork = host_network
    await control.create("pods", pod)
    pod.status.podIP = "127.0.0.1"
    pod.status.conditions.add(type="Ready", status="True")
    write = Intent(IntentVerb.UPDATE, "pods", "default", "web", pod, "status")
    (outcome,) = await control.registry.commit([write], ADMIN)
    endpoints = discovery.EndpointSlice(addressType="IPv4")
    endpoints.metadata.name, endpoints.metadata.namespace = "web", "default"
    endpoints.ports.add(name="", protocol="TCP", port=port)
    # The slice's address is a dummy: peers must probe the IP address in the pod's status.
    endpoint = endpoints.endpoints.add(addresses=["192.0.2.1"])
    endpoint.targetRef.uid = outcome.entry.message.metadata.uid
    await control.create("endpointslices.discovery.k8s.io", endpoints)


async def _run_peer_agent(stub: Any) -> None:
    """Hold n2's session, and answer probes with the agent's own code."""
    call, lock = stub.Open(), asyncio.Lock()
    greeting = hello("n2")
    greeting.hello.probes_peers = True
    await call.write(greeting)

    async def heartbeat() -> None:
        while True:
            async with lock:
                await call.write(wire.NodeMessage(beat=wire.Beat()))
            await asyncio.sleep(0.1)

    async with asyncio.TaskGroup() as group:
        group.create_task(heartbeat())
        while message := await call.read():
            if message.HasField("probe"):
                assert [target.ip for target in message.probe.targets] == ["127.0.0.1"]
                reached = await peers.is_reachable(message.probe)
                result = wire.PeerProbeResult(number=message.probe.number, reached=reached)
                async with lock:
                    await call.write(wire.NodeMessage(probe_result=result))


async def test_a_lost_node_counts_as_reached_while_its_endpoints_answer(control: Control) -> None:
    for name in ("n1", "n2"):
        await control.create("nodes", core.Node(metadata={"name": name}))
    server = await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0)
    await _serve_on_n1(control, server.sockets[0].getsockname()[1])
    async with server, control.agent("n1") as silent_agent, control.agent("n2") as other:
        peer = asyncio.create_task(_run_peer_agent(other))
        try:
            call = silent_agent.Open()
            await call.write(hello("n1"))
            await until(lambda: taints.is_dead(control.node("n1")), most_s=20)
            assert unreachable.is_reached_by_peers(control.node("n1"))
            server.close()
            await until(lambda: unreachable.is_down(control.node("n1")), most_s=20)
            await silent_agent.Open().write(hello("n1"))
            await until(lambda: not control.node("n1").spec.taints, most_s=20)
        finally:
            peer.cancel()
            await asyncio.gather(peer, return_exceptions=True)


@dataclass
class _Prober:
    """A node whose connections to the silent one take `delay_s`."""

    node: str
    delay_s: float

    async def probe(self, _targets: object, timeout_s: float) -> bool:
        return self.delay_s < timeout_s


@pytest.mark.parametrize(
    ("behind_nat", "delays_s", "host_network", "reached"),
    [
        ("n1", {"n2": 0.5}, False, True),
        ("n1", {"n2": 0.0}, True, None),
        ("n2", {"n2": 0.5}, False, True),
        ("n2", {"n2": 9.0, "n3": 0.0}, False, True),
        ("n2", {"n3": 0.5}, False, False),
    ],
)
async def test_nat_does_not_falsify_the_result(
    control: Control,
    behind_nat: str,
    delays_s: dict[str, float],
    host_network: bool,
    reached: bool | None,
) -> None:
    node, cache = core.Node(metadata={"name": behind_nat}), control.server.cache
    await control.create("nodes", node)
    node.CopyFrom(control.node(behind_nat))
    node.metadata.annotations[NAT_ADDRESS] = "192.0.2.1"
    update = Intent(IntentVerb.UPDATE, "nodes", "", behind_nat, node)
    await control.registry.commit([update], for_controller("node-sessions"))
    await _serve_on_n1(control, 80, host_network)
    results: list[bool | None] = []
    probing = reachability.PeerReachability(
        cache,
        lambda _: [entry.key for entry in cache.list("endpointslices.discovery.k8s.io")],
        lambda: [_Prober(*item) for item in delays_s.items()],
        lambda _, result: results.append(result),
    )
    probing.start("n1")
    await until(lambda: bool(results))
    probing.stop()
    assert results[0] is reached

"""Run pods on hollow nodes that have joined a real control node on loopback.

Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.rpc.v1 import (
    cluster_pb2,
    cluster_pb2_grpc,
    sessions_pb2,
    sessions_pb2_grpc,
)
from holdfast.api.transport.status import RpcError
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from holdfast.node import main
from holdfast.node.config import NodeConfig
from holdfast.runtime.hollow import HollowTimings
from tests.node.fleet_pods import pod, ready
from tests.support.async_waiting import until
from tests.support.ports import free_port

NODES = 3
PODS = 6


@pytest.fixture
async def cluster(tmp_path):
    """Yield a client for a control node that hollow nodes are joining."""
    config = tmp_path / "kubeconfig"
    stack = AsyncExitStack()
    control_config = ControlConfig(tmp_path / "control", port=free_port(), kubeconfig=config)
    node = ControlNode(control_config, stack)
    await node.start()
    client = Client.connect(kubeconfig.load((config,)))
    stub = cluster_pb2_grpc.AccessStub(client.channel)
    token = (await stub.CreateToken(cluster_pb2.CreateTokenRequest())).token
    fleet = asyncio.create_task(
        main.run(
            NodeConfig(
                name="hollow",
                directory=tmp_path,
                credentials=tmp_path / "credentials",
                join=f"{token}@127.0.0.1:{node.config.port + 1}",
                hollow=NODES,
                hollow_timings=HollowTimings().faster(100),
                seed=1,
            )
        )
    )
    yield client
    fleet.cancel()
    await asyncio.gather(fleet, return_exceptions=True)
    await client.close()
    await stack.aclose()


async def test_pod_lifecycle_on_hollow_nodes(cluster):
    async def nodes_ready():
        listing = await cluster.list("nodes")
        ready_nodes = [
            n
            for n in listing.objects
            if any(c.type == "Ready" and c.status == "True" for c in n.status.conditions)
        ]
        return len(ready_nodes) == NODES

    await until(nodes_ready, "the nodes to be ready")
    for number in range(PODS):
        await cluster.create("pods", pod(number), "default")

    async def all_ready():
        listing = await cluster.list("pods", "default")
        return listing.objects if all(map(ready, listing.objects)) else None

    pods = await until(all_ready, "the pods to be ready")
    assert {item.spec.nodeName for item in pods} == {f"hollow-{n}" for n in range(NODES)}
    addresses = {item.status.podIP for item in pods}
    assert len(addresses) == PODS
    assert all(address.startswith("100.64.") for address in addresses)
    assert pods[0].status.initContainerStatuses[0].state.terminated.reason == "Completed"

    short_lived = pod(PODS)
    short_lived.spec.restartPolicy = "Never"
    short_lived.spec.containers[0].command.append("false")
    await cluster.create("pods", short_lived, "default")

    async def has_finished():
        return (await cluster.get("pods", f"web-{PODS}", "default")).status.phase == "Failed"

    await until(has_finished, "the pod with the failing command to fail")
    await cluster.delete("pods", f"web-{PODS}", "default")

    request = sessions_pb2.LogsRequest(namespace="default", pod="web-0", container="main")
    call = sessions_pb2_grpc.PodsStub(cluster.channel).Logs(request)
    with pytest.raises(RpcError, match="have no logs"):
        await call.read()

    async def has_events():
        listing = await cluster.list("events", "default")
        return {event.reason for event in listing.objects} >= {"Scheduled", "Started"}

    await until(has_events, "the events")
    for number in range(PODS):
        await cluster.delete("pods", f"web-{number}", "default")

    async def all_gone():
        return not (await cluster.list("pods", "default")).objects

    await until(all_gone, "the pods to be gone")

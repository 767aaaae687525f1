"""A pod does not take over a port on which a program of the machine listens."""

from __future__ import annotations

import socket

import pytest

from holdfast.node.agent import host_ports
from holdfast.node.agent.host_ports import HostPortInUseError
from holdfast.runtime.specs import PortMapping
from tests.node.agent.harness import AgentHarness, pod, running

KINDS = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}


@pytest.mark.parametrize("protocol", KINDS)
@pytest.mark.parametrize(
    ("host_ip", "is_in_use"), [("", True), ("127.0.0.1", True), ("127.0.0.2", False)]
)
def test_a_port_is_in_use_on_the_addresses_that_overlap(protocol, host_ip, is_in_use):
    with socket.socket(type=KINDS[protocol]) as program:
        program.bind(("127.0.0.1", 0))
        mappings = [PortMapping(protocol, 80, program.getsockname()[1], host_ip)]
        if is_in_use:
            with pytest.raises(HostPortInUseError, match=f"/{protocol.lower()} on node-1: address"):
                host_ports.require_free(mappings, "node-1", [])
        else:
            host_ports.require_free(mappings, "node-1", [])


def test_a_dns_server_may_run_beside_the_resolvers_that_keep_their_queries():
    node_ips = ["192.0.2.1"]
    assert host_ports.addresses_of(PortMapping("UDP", 53, 53), node_ips) == node_ips
    assert host_ports.addresses_of(PortMapping("UDP", 53, 53, "::1"), node_ips) == ["::1"]


async def test_a_pod_says_that_its_port_is_in_use_and_starts_once_it_is_free(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        with socket.create_server(("127.0.0.1", 0)) as program:
            port, published = program.getsockname()[1], pod()
            published.spec.containers[0].ports.add(containerPort=80, hostPort=port, protocol="TCP")
            stage.pods.upsert(published)
            machine = stage.pods.machines["uid-1"]
            await stage.until(lambda: machine.port_error, "the failure")
            waiting = stage.status().containerStatuses[0].state.waiting
            assert waiting.reason == "CreateContainerError"
            assert f":{port}/tcp" in waiting.message and "already in use" in waiting.message
            assert not stage.hollow.sandboxes
        await stage.until(running(stage), "running")
        assert not machine.port_error

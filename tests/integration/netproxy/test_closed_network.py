"""Test who reaches what in a closed network, with a netproxy that has only its snapshot (I7)."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from google.protobuf.message import Message

from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.objects.network_access import NETWORKS
from holdfast.api.objects.node_network import REPORT, NetworkReport
from holdfast.netproxy import snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.routes import tunnel
from tests.integration.netproxy import topology
from tests.integration.netproxy.topology import PODS, Topology, serve, stream_socket
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace
from tests.netproxy.builders import cluster_network, endpoints, node, service

pytestmark = pytest.mark.integration

Target = tuple[str, int]
NODE = ("10.99.0.1", "fd99::1")
POD = (PODS["a"][1], topology.IPV6_PODS[0])
SECOND_ADDRESSES = ("10.99.0.22", "fd99::22")
"""Node 2 connects from these, which its Node does not list."""
BALANCER, EXTERNAL = ("192.0.2.1", "2001:db8::1"), ("192.0.2.2", "2001:db8::2")
WEB, EXTRA = ("10.96.1.1", "fd96::1"), ("10.97.0.1", "fd97::1")
GATEWAY_PORT, HOST_PORT = 30443, 8000


def on(addresses: tuple[str, ...], port: int) -> set[Target]:
    return {(address, port) for address in addresses}


PUBLISHED = on(NODE, 30080) | on(BALANCER, 80) | on(EXTERNAL, 80) | on(NODE, 443)
PUBLISHED |= {(NODE[0], HOST_PORT)}
PRIVATE = on(POD, 8080) | on(WEB, 80) | on(EXTRA, 80) | on(NODE, GATEWAY_PORT)
LOOPBACK = {("127.0.0.5", HOST_PORT)}
PRIVATE |= {("10.96.0.10", 53)}


def cluster_objects() -> Iterator[tuple[str, Message]]:
    for number in (1, 2):
        message = node(f"n{number}", f"10.244.{number}.0/24", f"10.99.0.{number}")
        message.spec.podCIDRs.extend([message.spec.podCIDR, f"fd44:0:0:{number}::/64"])
        message.status.addresses.add(type="InternalIP", address=f"fd99::{number}")
        if number == 2:
            report = NetworkReport(other_addresses=SECOND_ADDRESSES)
            message.metadata.annotations[REPORT] = report.encode()
        yield NODES, message
    web, extra = service("web", node_port=30080), service("extra")
    gateway = service("gateway", ports=[("", 443)], node_port=GATEWAY_PORT)
    gateway.metadata.labels[SERVICE_LABEL] = "Ingress"
    gateway.spec.externalTrafficPolicy = "Local"
    web.spec.externalIPs.extend(EXTERNAL)
    for message, addresses in ((web, BALANCER), (gateway, NODE)):
        message.spec.type = "LoadBalancer"
        for address in addresses:
            message.status.loadBalancer.ingress.add(ip=address)
    for message, cluster_ips, targets, port in (
        (web, WEB, POD, 8080),
        (extra, EXTRA, POD, 8080),
        (gateway, ("10.96.1.2", "fd96::2"), NODE, GATEWAY_PORT),
    ):
        message.spec.clusterIPs.extend(cluster_ips)
        yield SERVICES, message
        for family, target in zip(("IPv4", "IPv6"), targets, strict=True):
            members = endpoints(message.metadata.name, target, ports=[("", port)], suffix=family)
            members.addressType, members.endpoints[0].nodeName = family, "n1"
            yield ENDPOINT_SLICES, members


@pytest.fixture
def lab() -> Iterator[Topology]:
    """Yield the test network, in which the client and node 2 route everything through node 1."""
    with topology.create_topology() as places:
        topology.add_ipv6(places)
        for address, length in zip(SECOND_ADDRESSES, ("/24", "/64 nodad"), strict=True):
            places["n2"].ip("address", "add", *f"{address}{length}".split(), "dev", "eth0")
        places["n2"].ip("route", "delete", "fd44:0:0:1::/64")
        for default, hop, source in zip(("0.0.0.0/0", "::/0"), NODE, SECOND_ADDRESSES, strict=True):
            places["client"].ip("route", "add", default, "via", hop)
            places["n2"].ip("route", "add", default, "via", hop, "src", source)
        # iptables drops a packet only after the kernel has sent a redirect for it.
        for setting in ("ipv4.conf.all", "ipv4.conf.eth0", "ipv6.conf.eth0"):
            places["client"].run("sysctl", "-w", f"net.{setting}.accept_redirects=0")
        # Send packets for 127.0.0.5 over the link, as no ordinary host does.
        places["client"].run("sysctl", "-w", "net.ipv4.conf.all.route_localnet=1")
        places["client"].ip(
            "route", "delete", "local", "127.0.0.0/8", "dev", "lo", "table", "local"
        )
        # As the CNI plugin portmap and Docker do.
        host_port = f"-p tcp --dport {HOST_PORT} -j DNAT --to-destination {POD[0]}:8080"
        places["n1"].run("iptables", "-t", "nat", "-A", "PREROUTING", *host_port.split())
        places["n1"].run("iptables", "-P", "FORWARD", "DROP")
        yield places


async def reached(place: Namespace, targets: set[Target], timeout_s: float) -> set[Target]:
    """Return the targets that accept a connection. All others must stay silent."""

    async def connect(target: Target) -> Target | None:
        with stream_socket(place, target[0]) as connection:
            try:
                async with asyncio.timeout(timeout_s):
                    await asyncio.get_running_loop().sock_connect(connection, target)
            except TimeoutError:
                return None
        return target

    return set(filter(None, await asyncio.gather(*map(connect, targets))))


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(await reader.read(10))
    writer.close()


@pytest.mark.parametrize("mode", ["iptables", "nftables"])
async def test_a_neighbor_reaches_only_what_is_published(
    lab: Topology, tmp_path: Path, mode: str
) -> None:
    argv = [sys.executable, "-m", "holdfast.netproxy", "--name", "n1", "--dir", str(tmp_path)]
    argv += ["--proxy-mode", mode, "--cluster-cidr", "10.244.0.0/16,fd44::/56"]
    argv += ["--service-cidr", "10.96.0.0/16,fd96::/112"]
    proxy = Program(lab["n1"], argv, tmp_path / "netproxy.log", announces=True)
    everything, client = PUBLISHED | PRIVATE | LOOPBACK, lab["client"]

    def restart(access: str, *allowed: str) -> None:
        proxy.kill()
        objects = [*cluster_objects(), (NETWORKS, cluster_network(access, *allowed))]
        snapshot.save(tmp_path / "netproxy.snapshot", objects)
        proxy.start()
        proxy.wait_ready()

    async with AsyncExitStack() as stack:
        stack.callback(proxy.kill)
        for address in POD:
            await stack.enter_async_context(await serve(lab["a"], 8080, address))
        for address in NODE:
            await stack.enter_async_context(await serve(lab["n1"], GATEWAY_PORT, address))
        listener = stream_socket(lab["a"], POD[0])
        listener.bind((POD[0], 7))
        await stack.enter_async_context(await asyncio.start_server(echo, sock=listener))

        restart("")  # As after an upgrade.
        assert await reached(client, everything, topology.ANSWER_S) == everything
        early = stack.enter_context(stream_socket(client, POD[0]))
        await asyncio.get_running_loop().sock_connect(early, (POD[0], 7))

        restart("Closed", "198.51.100.0/24")
        assert await reached(client, PUBLISHED, topology.ANSWER_S) == PUBLISHED
        assert await reached(client, PRIVATE | LOOPBACK, 1.5) == set()
        for place in ("n1", "n2", "b"):
            assert await reached(lab[place], PRIVATE, topology.ANSWER_S) == PRIVATE, place
        early.send(b"still open")
        assert await asyncio.get_running_loop().sock_recv(early, 10) == b"still open"
        assert lab["n1"].run(*argv, "--check") == ""

        restart("Closed", "10.99.0.8/30", topology.IPV6_CLIENT)
        assert await reached(client, everything, topology.ANSWER_S) == everything


async def test_a_node_finds_the_addresses_that_it_connects_from(lab: Topology) -> None:
    found = await lab["n2"].inside(lambda: tunnel.read_outgoing_addresses(["10.99.0.2"]))
    assert set(found) == {"10.99.0.2", "fd99::2", *SECOND_ADDRESSES}

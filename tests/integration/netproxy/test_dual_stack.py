"""Test IPv6 and dual stack on the real kernel, in both proxy modes.

Each IPv4 address of `topology` gets an IPv6 twin: 10.99.0.N is fd99::N, and 10.244.M.N is
fd44:0:0:M::N. The netproxy process runs on node 1, from a snapshot.
"""

from __future__ import annotations

import asyncio
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

import dns.message
import pytest
from google.protobuf.message import Message

from holdfast.netproxy import conntrack, modes, snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.config import ProxyMode
from holdfast.netproxy.filters import ApplyResult, PortChanges
from holdfast.netproxy.forwarding import (
    Forwarding,
    PortProtocol,
    ProxySite,
    ServiceEndpoint,
    ServicePort,
)
from holdfast.netproxy.routes import sysctls
from holdfast.system.network.ip_families import FAMILIES, IPV6
from tests.integration.netproxy import topology
from tests.integration.netproxy.topology import PODS, Topology, add_ipv6, create_topology, serve
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace
from tests.netproxy.builders import (
    being_replaced,
    endpoints,
    node,
    of_application,
    service,
    stable_service,
)

pytestmark = pytest.mark.integration

TIMEOUT_S = 60.0
MODES = [ProxyMode.IPTABLES, ProxyMode.NFTABLES]
POD_A, POD_B, POD_C = topology.IPV6_PODS
NODE, CLIENT, DNS = "fd99::1", topology.IPV6_CLIENT, "fd96::a"
DUAL_STACK = (
    *("--cluster-cidr", "10.244.0.0/16,fd44::/56", "--service-cidr", "10.96.0.0/16,fd96::/112"),
    *("--dns", DNS),
)
IPV6_ONLY = ("--cluster-cidr", "fd44::/56", "--service-cidr", "fd96::/112", "--dns", DNS)

ask = partial(topology.ask, timeout_s=TIMEOUT_S)


@pytest.fixture
def lab() -> Iterator[Topology]:
    with create_topology() as places:
        yield places


def cluster_objects() -> Iterator[tuple[str, Message]]:
    """Yield three nodes and four Services with their EndpointSlices.

    Node 3 is in another subnet. The IPv6 endpoint of "far" is on node 2, that of "near" is on
    node 1, and "none" has no IPv6 endpoint. The IPv4 endpoint of all three is pod b. The stable
    address of "db" leads to pod a.
    """
    for number, subnet in ((1, 99), (2, 99), (3, 98)):
        node_message = node(f"n{number}", f"10.244.{number}.0/24", f"10.{subnet}.0.{number}")
        node_message.spec.podCIDRs.extend([node_message.spec.podCIDR, f"fd44:0:0:{number}::/64"])
        node_message.status.addresses.add(type="InternalIP", address=f"fd{subnet}::{number}")
        yield NODES, node_message
    for number, (name, targets) in enumerate(
        {"far": [POD_C], "near": [POD_A], "none": []}.items(), 1
    ):
        cluster_ips = [f"10.96.1.{number}", f"fd96::{number}"]
        web = service(name, cluster_ips[0], node_port=30080 + number)
        web.spec.clusterIPs.extend(cluster_ips)
        ipv6_slice = endpoints(name, *targets, suffix="6")
        ipv6_slice.addressType = IPV6
        if name == "near":
            web.spec.type, web.spec.externalTrafficPolicy = "LoadBalancer", "Local"
            web.spec.healthCheckNodePort = 30090
            ipv6_slice.endpoints[0].nodeName = "n1"
        yield SERVICES, web
        yield ENDPOINT_SLICES, ipv6_slice
        yield ENDPOINT_SLICES, endpoints(name, PODS["b"][1])
    yield SERVICES, stable_service("db", "10.96.1.4", "fd96::4")
    ipv6_slice = endpoints("db", POD_A, ports=())
    ipv6_slice.addressType = IPV6
    yield ENDPOINT_SLICES, ipv6_slice


def proxy(lab: Topology, directory: Path, mode: ProxyMode, *flags: str) -> Program:
    """Write a snapshot of `cluster_objects`, and return node 1's netproxy without starting it."""
    snapshot.save(directory / "netproxy.snapshot", list(cluster_objects()))
    argv = [sys.executable, "-m", "holdfast.netproxy", "--name", "n1", "--dir", str(directory)]
    argv += ["--proxy-mode", mode, *flags]
    return Program(lab["n1"], argv, directory / "netproxy.log", announces=True)


def exchange(namespace: Namespace, kind: int, address: tuple[str, int], request: bytes) -> bytes:
    """Send a request from a namespace, and return the reply. `kind` is a socket type."""
    with namespace.entered(), socket.socket(socket.AF_INET6, kind) as connection:
        connection.settimeout(TIMEOUT_S)
        connection.connect(address)
        connection.sendall(request)
        return connection.recv(4096)


def leftovers(host: Namespace) -> list[str]:
    """Return the rules, tables, routes and addresses that netproxy has left on a host."""
    script = "iptables-save; ip6tables-save; nft list tables; ip link"
    lines = [
        line for line in host.run("sh", "-ec", script).splitlines() if "holdfast" in line.lower()
    ]
    script = (
        "ip -4 route show proto 72; ip -6 route show proto 72; ip -o address show lo to fc00::/7"
    )
    return lines + host.run("sh", "-ec", script).splitlines()


@pytest.mark.parametrize(
    ("mode", "flags"),
    [(MODES[0], DUAL_STACK), (MODES[1], DUAL_STACK), (MODES[1], IPV6_ONLY)],
    ids=["iptables", "nftables", "ipv6-only"],
)
async def test_services_dns_and_cleanup(
    lab: Topology, tmp_path: Path, mode: ProxyMode, flags: tuple[str, ...]
) -> None:
    add_ipv6(lab)
    host, program = lab["n1"], proxy(lab, tmp_path, mode, *flags)
    async with AsyncExitStack() as stack:
        for place in (*PODS, "client"):
            await stack.enter_async_context(await serve(lab[place], 8080, "::"))
        stack.callback(program.kill)
        program.start()
        program.wait_ready()
        # `ask` returns the name of the server that answered and the source address that it saw.
        assert await ask(lab["a"], "fd96::1", 80) == ("c", POD_A)
        assert await ask(host, "fd96::1", 80) == ("c", NODE)
        assert await ask(lab["b"], "fd96::2", 80) == ("a", POD_B)
        assert await ask(lab["a"], "fd96::2", 80) == ("a", "fd44:0:0:1::1")
        assert await ask(lab["b"], "fd96::4", 8080) == ("a", POD_B)
        assert await ask(lab["a"], "fd96::4", 8080) == ("a", "fd44:0:0:1::1")
        assert await ask(lab["client"], NODE, 30081) == ("c", NODE)
        assert await ask(lab["client"], NODE, 30082) == ("a", CLIENT)
        assert await ask(lab["a"], CLIENT, 8080) == ("client", NODE)
        for address, port in (("fd96::3", 80), ("fd96::77", 80), (NODE, 30083), ("::1", 30081)):
            for place in (host, lab["a"]):
                with pytest.raises(ConnectionRefusedError):
                    await ask(place, address, port)
        if flags is DUAL_STACK:
            assert (await ask(lab["a"], "10.96.1.1", 80))[0] == "b"
        else:
            assert "ip holdfast" not in host.run("nft", "list", "tables")
        assert "holdfast-vxlan" in host.ip("route", "get", "fd44:0:0:3::2")
        query = dns.message.make_query("far.default.svc.cluster.local", "AAAA").to_wire()
        reply = dns.message.from_wire(exchange(lab["a"], socket.SOCK_DGRAM, (DNS, 53), query))
        assert str(reply.answer[0][0]) == "fd96::1"
        host.run("ip6tables", "-A", "INPUT", "-p", "tcp", "-j", "DROP")
        health = exchange(
            lab["client"], socket.SOCK_STREAM, (NODE, 30090), b"GET / HTTP/1.0\r\n\r\n"
        )
        assert health.startswith(b"HTTP/1.1 200")
        host.run("ip6tables", "-D", "INPUT", "-p", "tcp", "-j", "DROP")
        assert not list(program.log_entries("network setup problem"))
        assert host.run(*program.argv, "--check") == ""
        program.stop()
    host.run(*program.argv, "--cleanup")
    assert leftovers(host) == []


@pytest.mark.parametrize("mode", MODES)
async def test_an_ipv4_cluster_leaves_ipv6_alone(
    lab: Topology, tmp_path: Path, mode: ProxyMode
) -> None:
    host, program = lab["n1"], proxy(lab, tmp_path, mode)
    host.run("sysctl", "-w", "net.ipv6.conf.all.disable_ipv6=1")
    program.start()
    try:
        program.wait_ready()
    finally:
        program.kill()
    assert "ip6" not in host.run("nft", "list", "tables")
    assert "HOLDFAST" not in host.run("ip6tables-save")
    assert host.run("sysctl", "-n", "net.ipv6.conf.all.forwarding").strip() == "0"
    (problem,) = await host.inside(partial(sysctls.prepare, FAMILIES))
    assert problem.startswith("IPv6 is disabled")


@pytest.mark.parametrize("mode", MODES)
async def test_every_kind_of_rule_reads_back_as_written(lab: Topology, mode: ProxyMode) -> None:
    site = ProxySite("fd44::/56", "fd96::/64", "fd44:0:0:1::/64", DNS, (CLIENT,))
    site = replace(site, tunnel_peers=("10.98.0.3", "fd98::4"))
    targets = ServiceEndpoint(POD_A, 53), ServiceEndpoint(POD_C, 53)
    empty = ServicePort("default/empty", PortProtocol.UDP, "fd97::1", 53, 30054)
    full = ServicePort(
        *("default/full", PortProtocol.UDP, "fd96::1:2:3:4", 53, 30053, targets),
        load_balancer_ips=("2001:db8::1",),
        source_ranges=("2001:db8:1::/48",),
        external_ips=("2001:db8::2",),
        local_targets=targets[:1],
        internal_targets=targets[:1],
        affinity_s=600,
    )
    pods = tuple(target._replace(port=0) for target in targets)
    stable = ServicePort("default/stable", None, "fd97::2", 0, targets=pods)
    packet_filter = modes.filter_for(mode, [IPV6])
    apply = partial(packet_filter.apply, Forwarding(site, (empty, full, stable)))
    assert (await lab["n1"].inside(apply)).written
    packet_filter.forget()
    assert await lab["n1"].inside(apply) == ApplyResult()


async def test_stale_flows_are_deleted_in_their_own_family_only(lab: Topology) -> None:
    host = lab["n1"]
    flows = {
        6001: ("udp", CLIENT, NODE, POD_A),
        6002: ("udp", CLIENT, NODE, POD_B),
        6003: ("udp", topology.CLIENT, "10.99.0.1", "10.244.1.3"),
        6004: ("tcp --state SYN_SENT", CLIENT, NODE, POD_A),
        6005: ("tcp --state SYN_SENT", CLIENT, NODE, POD_C),
    }
    for source_port, (protocol, client, address, target) in flows.items():
        host.run(
            *f"conntrack -I -p {protocol} -t 600 -s {client} -d {address}".split(),
            *f"--sport {source_port} --dport 30053 --dst-nat".split(),
            f"[{target}]:53" if ":" in target else f"{target}:53",
        )
    targets = (ServiceEndpoint(POD_A, 53),)
    port = ServicePort("default/dns", PortProtocol.UDP, "fd96::1", 53, 30053, targets)
    cleaner = conntrack.FlowCleaner("fd96::/112")
    dead_networks = frozenset({"fd44:0:0:2::/64", "10.244.2.0/24"})
    await host.inside(partial(cleaner.clean, PortChanges(added=(port,)), dead_networks))
    listing = host.run("sh", "-ec", "conntrack -L -f ipv4; conntrack -L -f ipv6")
    assert [number for number in flows if f"sport={number} " in listing] == [6001, 6003, 6004]


async def test_forwarding_keeps_the_default_route_from_router_advertisements(lab: Topology) -> None:
    host, router = lab["n1"], lab["client"]
    router.ip("address", "add", "fe80::9/64", "dev", "eth0", "nodad")
    host.run("sysctl", "-w", "net.ipv6.conf.all.forwarding=0", "net.ipv6.conf.eth0.accept_ra=1")
    advertisement = struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0)
    with router.entered():
        sender = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
        index = socket.if_nametoindex("eth0")
    with sender:
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
        sender.bind(("fe80::9", 0, 0, index))
        async with asyncio.timeout(TIMEOUT_S):
            while "fe80::9" not in host.ip("-6", "route", "show", "default"):
                sender.sendto(advertisement, ("ff02::1", 0, 0, index))
                await asyncio.sleep(0.1)
    assert await host.inside(partial(sysctls.prepare, FAMILIES)) == []
    assert host.call(partial(sysctls.mismatches, FAMILIES)) == []
    assert "fe80::9" in host.ip("-6", "route", "show", "default")


@pytest.mark.timeout(150)
@pytest.mark.parametrize("mode", MODES)
async def test_a_hold_ends_without_a_control_plane(
    lab: Topology, tmp_path: Path, mode: ProxyMode
) -> None:
    add_ipv6(lab)
    program, addresses = proxy(lab, tmp_path, mode, *DUAL_STACK), ("10.96.1.5", "fd96::5")
    held = [(SERVICES, of_application(stable_service("held", *addresses)))]
    marked = [(ENDPOINT_SLICES, being_replaced(endpoints("held")))]
    snapshot.save(tmp_path / "netproxy.snapshot", [*cluster_objects(), *held, *marked])
    async with AsyncExitStack() as stack:
        stack.callback(program.kill)
        program.start()
        program.wait_ready()
        waiting = [
            asyncio.create_task(ask(lab[place], address, 5432, timeout_s=100))
            for place in ("n1", "a")
            for address in addresses
        ]
        await asyncio.sleep(1.5)
        done = [task for task in waiting if task.done()]
        results = await asyncio.gather(*waiting, return_exceptions=True)
    assert not done
    assert {*map(type, results)} == {ConnectionRefusedError}

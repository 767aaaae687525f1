"""Test the vxlan tunnel in the kernel, with three nodes and a router in network namespaces.

    pod1 ─ n1 ─┐
               ├─ west ─ router ─ east ─ n3 ─ pod3
    pod2 ─ n2 ─┘

The nodes filter strictly by reverse path and have the INPUT policy DROP. The router has no route to
any pod. It is also the external client, and ignores the ICMP messages of path MTU discovery.
"""

from __future__ import annotations

import asyncio
import json
import select
import socket
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.netproxy import modes
from holdfast.netproxy.config import NetproxyConfig, PodRouting, ProxyMode
from holdfast.netproxy.forwarding import (
    Forwarding,
    PortProtocol,
    ProxySite,
    ServiceEndpoint,
    ServicePort,
)
from holdfast.netproxy.host_site import build_site, node_ips
from holdfast.netproxy.routes import kernel, neighbours, probes, tunnel
from holdfast.netproxy.routes.paths import DEVICE, PROBE_PORT, TUNNEL_PORT
from holdfast.netproxy.routes.router import PodRouter
from tests.machines.bridges import Bridge
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace
from tests.netproxy.builders import node
from tests.support.async_waiting import until

pytestmark = pytest.mark.integration

ADDRESSES = {1: "10.99.0.1", 2: "10.99.0.2", 3: "10.98.0.3"}
WEB = ServicePort(
    "default/web:", PortProtocol.TCP, "10.96.1.1", 80, 30080, (ServiceEndpoint("10.244.3.2", 8080),)
)
TIMEOUT_S = 60.0
ROUND_S = 0.05
"""The interval between rounds of probes, which the tests also use for polling."""
PAYLOAD = bytes(range(256)) * 400

in_both_modes = pytest.mark.parametrize(
    "lab", [ProxyMode.IPTABLES, ProxyMode.NFTABLES], indirect=True
)


@dataclass
class RoutedLab:
    """The network namespaces by name, and each node's Node object and `PodRouter` by number.

    A `PodRouter` is the part of netproxy that manages routes. It is unrelated to the namespace
    "router".
    """

    places: dict[str, Namespace]
    config: NetproxyConfig
    nodes: dict[int, core.Node] = field(default_factory=dict)
    routers: dict[int, PodRouter] = field(default_factory=dict)

    def join(self, *numbers: int) -> None:
        for number in numbers:
            self.nodes[number] = node(f"n{number}", f"10.244.{number}.0/24", ADDRESSES[number])
            self.nodes[number].status.conditions.add(type="Ready", status="True")
            self.nodes[number].status.conditions.add(type="NetworkUnavailable", status="False")
            self.restart(number)

    def restart(self, number: int, routing: PodRouting = PodRouting.AUTO) -> None:
        """Give a node a new `PodRouter`, as a restart of its proxy would."""
        directory = self.config.directory
        self.routers[number] = PodRouter(
            NetproxyConfig(f"n{number}", directory, directory, dns_address="", pod_routing=routing)
        )

    async def sync_here(self, number: int) -> None:
        """Do the proxy's sync for a node. The caller must be in its namespace."""
        router, config = self.routers[number], self.config
        copies = [core.Node.FromString(entry.SerializeToString()) for entry in self.nodes.values()]
        await router.plan(copies, self.nodes[number].status.addresses[1].address)
        pod_cidr = f"10.244.{number}.0/24"
        peers = router.tunnel_peers
        site = ProxySite(config.cluster_cidr, config.service_cidr, pod_cidr, tunnel_peers=peers)
        packet_filter = modes.filter_for(self.config.proxy_mode)
        await packet_filter.apply(Forwarding(site, (WEB,)))
        assert await router.apply(()) == []
        packet_filter.forget()
        assert not (await packet_filter.apply(Forwarding(site, (WEB,)))).written

    async def sync(self, *numbers: int) -> None:
        for number in numbers or self.nodes:
            await self.places[f"n{number}"].inside(lambda number=number: self.sync_here(number))

    async def probe_until(self, predicate: Callable[[dict[int, list[str]]], bool]) -> None:
        """Run all nodes' probes until `predicate` accepts the latest problems by node number."""
        reports: dict[int, list[str]] = {}
        finished: list[bool] = []

        async def run(number: int) -> None:
            changed = asyncio.Event()
            probing = asyncio.create_task(
                self.routers[number].probe_forever(
                    changed.set, lambda problems: reports.update({number: problems}), ROUND_S
                )
            )
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    while not finished:
                        await asyncio.sleep(ROUND_S)
                        if changed.is_set():
                            changed.clear()
                            await self.sync_here(number)
                        if len(reports) == len(self.nodes) and predicate(reports):
                            finished.append(True)
            finally:
                probing.cancel()
                await asyncio.gather(probing, return_exceptions=True)

        await asyncio.gather(*(self.places[f"n{n}"].inside(lambda n=n: run(n)) for n in self.nodes))

    def has_device(self, number: int) -> bool:
        return DEVICE in self.places[f"n{number}"].ip("link")

    def path(self, number: int, address: str) -> str:
        """Return the interface by which a node sends to an address."""
        (route,) = json.loads(self.places[f"n{number}"].ip("-json", "route", "get", address))
        return str(route["dev"])

    async def echo(self, client: str, server: str, address: str, port: int = 8080) -> str:
        """Send 100 kB to a server and back, and return the client address that the server saw."""

        def exchange() -> str:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            with self.places[server].entered():
                listener = socket.create_server(("", 8080), family=family)
            with listener, socket.create_connection((address, port), TIMEOUT_S) as outgoing:
                listener.settimeout(TIMEOUT_S)
                accepted, source = listener.accept()
                with accepted:
                    accepted.settimeout(TIMEOUT_S)
                    for sender, receiver in ((outgoing, accepted), (accepted, outgoing)):
                        for start in range(0, len(PAYLOAD), 10240):
                            sender.sendall(PAYLOAD[start : start + 10240])
                            with receiver.makefile("rb") as stream:
                                assert stream.read(10240) == PAYLOAD[start : start + 10240]
                return str(source[0])

        return await asyncio.to_thread(self.places[client].call, exchange)


def set_sysctls(namespace: Namespace, *settings: str) -> None:
    lines = (f"echo {s.partition('=')[2]} > /proc/sys/net/{s.partition('=')[0]}" for s in settings)
    namespace.run("sh", "-ec", "\n".join(lines))


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[RoutedLab]:
    with claim() as directory:
        names = ("router", "n1", "n2", "n3", "pod1", "pod2", "pod3")
        places = {name: Namespace(directory.name, name) for name in names}
        for place in places.values():
            place.make()
        router = places["router"]
        west, east = Bridge(router, "west"), Bridge(router, "east")
        west.make("10.99.0.254/24")
        east.make("10.98.0.254/24")
        set_sysctls(router, "ipv4/ip_forward=1")
        router.run("iptables", "-A", "INPUT", "-p", "icmp", "-j", "DROP")
        for number, address in ADDRESSES.items():
            host, pod = places[f"n{number}"], places[f"pod{number}"]
            (east if number == 3 else west).plug(host, f"{address}/24")
            host.ip("route", "add", "default", "via", f"{address.rpartition('.')[0]}.254")
            # Turn off the ICMP rate limit, which the test's frequent probes would exceed.
            set_sysctls(
                host, "ipv4/ip_forward=1", "ipv4/conf/all/rp_filter=1", "ipv4/icmp_ratemask=0"
            )
            host.run("iptables", "-P", "INPUT", "DROP")
            replies = ("-m", "conntrack", "--ctstate", "ESTABLISHED")
            host.run("iptables", "-A", "INPUT", "-d", "10.96.0.0/12", *replies, "-j", "ACCEPT")
            bridge = Bridge(host, "pods")
            bridge.make(f"10.244.{number}.1/24")
            bridge.plug(pod, f"10.244.{number}.2/24")
            pod.ip("route", "add", "default", "via", f"10.244.{number}.1")
        mode = getattr(request, "param", ProxyMode.NFTABLES)
        yield RoutedLab(places, NetproxyConfig("", directory, directory, proxy_mode=mode))


async def send_until_received(
    sender: socket.socket, receiver: socket.socket, address: str, size: int
) -> None:
    """Send datagrams until one arrives. The first large one only teaches the sender the MTU."""
    receiver.bind(("", 9000))
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            sender.sendto(PAYLOAD[:size], (address, 9000))
            await asyncio.sleep(ROUND_S)
            try:
                assert receiver.recv(size + 1) == PAYLOAD[:size]
            except BlockingIOError:
                continue
            return


@in_both_modes
async def test_a_remote_node_joins_and_leaves(lab: RoutedLab) -> None:
    places, n1 = lab.places, lab.places["n1"]
    lab.join(1, 2)
    await lab.sync()
    assert not lab.has_device(1)
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"

    lab.join(3)
    await lab.sync()
    assert (lab.path(1, "10.244.2.2"), lab.path(1, "10.244.3.2")) == ("eth0", DEVICE)
    assert "mtu 1450" in n1.ip("link", "show", DEVICE)
    assert await lab.echo("router", "pod3", ADDRESSES[1], 30080) == "10.244.1.0"
    assert await lab.echo("pod1", "pod3", "10.244.3.2") == "10.244.1.2"
    assert await lab.echo("pod2", "pod3", WEB.address, 80) == "10.244.2.2"
    assert await lab.echo("n1", "pod3", "10.244.3.2") == "10.244.1.0"
    assert await lab.echo("n1", "pod3", WEB.address, 80) == "10.244.1.0"
    for size in (1472, 20000):
        with (
            places["pod1"].socket(socket.SOCK_DGRAM) as sender,
            places["pod3"].socket(socket.SOCK_DGRAM) as receiver,
        ):
            await send_until_received(sender, receiver, "10.244.3.2", size)

    def state() -> list[str]:
        return [
            n1.ip("-4", "route"),
            n1.ip("-4", "-brief", "address"),
            n1.ip("neigh", "show", "nud", "permanent"),
            n1.run("bridge", "fdb", "show", "dev", DEVICE),
        ]

    before, link = state(), n1.ip("link", "show", DEVICE)
    lab.restart(1)
    await lab.sync(1)
    assert (state(), n1.ip("link", "show", DEVICE)) == (before, link), "a restart changes nothing"
    for damage in (("set", DEVICE, "down"), ("delete", DEVICE)):
        n1.ip("link", *damage)
        lab.routers[1].forget()
        await lab.sync(1)
        assert state() == before

    del lab.nodes[3]
    await lab.sync()
    assert not lab.has_device(1)
    assert "10.244.3.0" not in n1.ip("route")
    await places["n3"].inside(lambda: kernel.remove(""))
    await places["n3"].inside(tunnel.remove)
    assert not lab.has_device(3)
    assert "10.244.3.0/32" not in places["n3"].ip("address")


def drop_in_network(lab: RoutedLab, *matches: str) -> None:
    """Make the network drop exactly the packets that these nft expressions match."""
    lab.places["router"].run(
        "nft",
        "add table bridge cloud; "
        "add chain bridge cloud ports { type filter hook prerouting priority 0; }; "
        "flush chain bridge cloud ports; "
        + "; ".join(f"add rule bridge cloud ports {match} drop" for match in matches),
    )


@pytest.mark.parametrize(
    "dropped", ["ip saddr 10.244.0.0/16", "ip saddr 10.244.1.0/24 ip protocol != icmp"]
)
async def test_a_direct_route_that_does_not_work_is_replaced(lab: RoutedLab, dropped: str) -> None:
    lab.join(1, 2)
    await lab.sync()
    drop_in_network(lab, dropped)
    await lab.probe_until(lambda _: all(router.tunnel_peers for router in lab.routers.values()))
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"


async def test_routes_get_the_mtu_of_a_network_that_silently_drops_large_packets(
    lab: RoutedLab,
) -> None:
    lab.join(1, 2, 3)
    await lab.sync()
    for number in lab.nodes:  # The network would otherwise see several segments as one packet.
        lab.places[f"pod{number}"].ip("link", "set", "eth0", "gso_max_segs", "1")
    drop_in_network(lab, "ip length > 1371")
    await lab.probe_until(lambda _: all(len(r.prober.mtus) == 2 for r in lab.routers.values()))
    await lab.sync()
    assert lab.routers[1].prober.mtus == {"n2": 1371, "n3": 1321}
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"
    assert await lab.echo("pod1", "pod3", "10.244.3.2") == "10.244.1.2"

    lab.restart(1)
    await lab.sync(1)
    assert "mtu 1321" in lab.places["n1"].ip("route"), "a restart keeps what was measured"
    drop_in_network(lab)
    await lab.probe_until(lambda _: not lab.routers[1].prober.mtus)
    await lab.sync(1)
    assert "mtu" not in lab.places["n1"].ip("route")


async def test_the_flag_chooses_the_path(lab: RoutedLab) -> None:
    lab.join(1, 2)
    lab.restart(2, PodRouting.TUNNEL)
    await lab.sync()
    await lab.probe_until(lambda _: bool(lab.routers[1].tunnel_peers))
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"

    for number in lab.nodes:
        lab.restart(number, PodRouting.DIRECT)
    await lab.sync()
    drop_in_network(lab, "ip saddr 10.244.0.0/16")
    await lab.probe_until(lambda reports: "set --pod-routing to auto" in "".join(reports[1]))
    assert not lab.has_device(1)


async def test_a_pool_address_that_the_network_drops_is_reported(lab: RoutedLab) -> None:
    n1, address = lab.places["n1"], "10.99.0.200"
    lab.join(1, 2)
    await lab.sync()
    await n1.inside(lambda: neighbours.hold(frozenset([address]), ADDRESSES[1]))

    async def check() -> str:
        result = None
        while result is None:
            checking = asyncio.ensure_future(
                n1.inside(lambda: lab.routers[1].check_pool([address], 0.3))
            )
            await lab.probe_until(lambda _, checking=checking: checking.done())
            result = checking.result()
        return result

    assert await check() == ""
    # To the node, this looks like a peer that starts to listen after the third ping.
    pings = f"ip daddr {ADDRESSES[2]} udp dport {PROBE_PORT}"
    drop_in_network(lab, f"{pings} numgen inc mod 1000 < 3")
    assert await check() == ""
    drop_in_network(lab, f"ip saddr {address}")
    assert f"reach {ADDRESSES[1]} but not {address}" in await check()


async def test_blocked_paths_are_reported_and_the_label_forces_the_tunnel(lab: RoutedLab) -> None:
    router = lab.places["router"]
    lab.join(1, 2, 3)
    await lab.sync()
    no_direct_route = "ip saddr 10.244.0.0/16", f"udp dport {PROBE_PORT}"
    drop_in_network(lab, *no_direct_route, f"ip daddr {ADDRESSES[3]} udp dport {TUNNEL_PORT}")
    problems: dict[int, list[str]] = {}

    def both_are_reported(reports: dict[int, list[str]]) -> bool:
        problems.update(reports)
        return len(reports[1]) == 2 and bool(reports[2]) and bool(reports[3])

    await lab.probe_until(both_are_reported)
    direct, tunnelled = problems[1]
    assert "pods of n2 directly" in direct and f"open UDP port {PROBE_PORT}" in direct
    assert "pods of n3 through" in tunnelled
    assert f"UDP port {TUNNEL_PORT} is blocked from this node to there" in tunnelled
    assert f"UDP port {TUNNEL_PORT} is blocked from there to this node" in problems[3][0]

    drop_in_network(lab, *no_direct_route)
    lab.nodes[2].metadata.labels[TUNNEL_LABEL] = "always"
    await lab.sync()
    await lab.probe_until(lambda reports: not any(reports.values()))
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"

    router.run("nft", "delete table bridge cloud")
    del lab.nodes[2].metadata.labels[TUNNEL_LABEL]
    await lab.sync()
    assert lab.path(1, "10.244.2.2") == "eth0"
    assert "10.244.2.0" not in lab.places["n1"].ip("neigh", "show", "dev", DEVICE)
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"


@in_both_modes
async def test_nodes_with_different_netmasks_agree_on_the_tunnel(lab: RoutedLab) -> None:
    n2 = lab.places["n2"]
    n2.ip("address", "flush", "dev", "eth0")
    n2.ip("address", "add", f"{ADDRESSES[2]}/32", "dev", "eth0")
    n2.ip("route", "add", "10.99.0.254", "dev", "eth0")
    n2.ip("route", "add", "default", "via", "10.99.0.254")
    lab.join(1, 2)
    await lab.sync()
    assert (lab.has_device(1), lab.has_device(2)) == (False, True)
    await lab.probe_until(lambda _: bool(lab.routers[1].tunnel_peers))
    assert await lab.echo("pod1", "pod2", "10.244.2.2") == "10.244.1.2"
    lab.restart(1)
    await lab.sync(1)
    assert lab.path(1, "10.244.2.2") == DEVICE


def is_answered(source: str, destination: str) -> bool:
    with probes.send_probe(source, destination) as probe:
        select.select([probe], [], [], TIMEOUT_S)
        return probes.was_answered(probe)


@in_both_modes
@pytest.mark.parametrize("underlay", ["ipv4", "ipv6"])
async def test_ipv6_pod_ranges(lab: RoutedLab, underlay: str) -> None:
    places = lab.places
    lab.join(1, 2, 3)
    set_sysctls(places["router"], "ipv6/conf/all/forwarding=1")
    for bridge, subnet in (("west", "fd99"), ("east", "fd98")):
        places["router"].ip("address", "add", f"{subnet}::fe/64", "dev", bridge, "nodad")
    for number, node_object in lab.nodes.items():
        host, pod = places[f"n{number}"], places[f"pod{number}"]
        subnet, pod_prefix = "fd98" if number == 3 else "fd99", f"fd44:{number}::"
        set_sysctls(host, "ipv6/conf/all/forwarding=1")
        host.ip("address", "add", f"{subnet}::{number}/64", "dev", "eth0", "nodad")
        host.ip("route", "add", "default", "via", f"{subnet}::fe")
        host.ip("address", "add", f"{pod_prefix}1/64", "dev", "pods", "nodad")
        pod.ip("address", "add", f"{pod_prefix}2/64", "dev", "eth0", "nodad")
        pod.ip("route", "add", "default", "via", f"{pod_prefix}1")
        node_object.spec.podCIDRs.extend([node_object.spec.podCIDR, f"{pod_prefix}/64"])
        node_object.status.addresses.add(type="InternalIP", address=f"{subnet}::{number}")

    # A router cannot resolve neighbours while its link-local address is still tentative.
    tentative = ("-6", "-oneline", "address", "show", "tentative", "-dadfailed")
    await until(lambda: not any(place.ip(*tentative) for place in places.values()))

    # List the underlay's family first, which makes it the cluster's primary family.
    step = 1 if underlay == "ipv4" else -1
    ranges = {
        "cluster_cidr": ",".join(["10.244.0.0/16", "fd44::/16"][::step]),
        "service_cidr": ",".join(["10.96.0.0/16", "fd96::/112"][::step]),
    }
    web = replace(WEB, address="fd96::1", targets=(ServiceEndpoint("fd44:3::2", 8080),))

    async def sync(number: int) -> None:
        config = replace(lab.config, name=f"n{number}", dns_address="", **ranges)
        nodes = lab.nodes.values()
        router = PodRouter(config)
        await router.plan(nodes, *node_ips(config, lab.nodes[number]))
        wanted = Forwarding(build_site(config, nodes, (), router.tunnel_peers), (WEB, web))
        await modes.filter_for(config.proxy_mode, config.families).apply(wanted)
        assert await router.apply(()) == []

    for number in lab.nodes:
        places[f"n{number}"].run("iptables", "-P", "INPUT", "ACCEPT")
        await places[f"n{number}"].inside(lambda number=number: sync(number))
    index = places["n1"].ip("link", "show", DEVICE).partition(":")[0]
    await places["n1"].inside(lambda: sync(1))
    assert places["n1"].ip("link", "show", DEVICE).partition(":")[0] == index
    assert (lab.path(1, "fd44:2::2"), lab.path(1, "fd44:3::2")) == ("eth0", DEVICE)
    assert await lab.echo("pod1", "pod3", "fd44:3::2") == "fd44:1::2"
    assert await lab.echo("n1", "pod3", "fd44:3::2") == "fd44:1::"
    assert await lab.echo("n1", "pod3", web.address, 80) == "fd44:1::"
    assert await lab.echo("router", "pod3", "fd99::1", 30080) == "fd44:1::"
    assert await lab.echo("pod1", "pod3", "10.244.3.2") == "10.244.1.2"
    for destination in ("fd44:2::", "fd44:3::"):
        assert places["n1"].call(partial(is_answered, "fd44:1::", destination))
    await places["n1"].inside(lambda: kernel.remove(""))
    await places["n1"].inside(tunnel.remove)
    assert "fd44:2::" not in places["n1"].ip("-6", "route")
    assert "fd44:1::/128" not in places["n1"].ip("address")

"""Test Services through the real kernel, in both proxy modes.

The tests cover reachability, source addresses, rejected connections, session affinity, rule repair
and conntrack cleanup. A `place` is the name of a network namespace: the nodes "n1" and "n2", the
pods "a", "b" and "c", or the external "client". `ask` connects from one, and returns the name of
the server that answered and the source address that it saw.
"""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from holdfast.netproxy import conntrack, modes
from holdfast.netproxy.config import ProxyMode
from holdfast.netproxy.filters import ApplyResult
from holdfast.netproxy.forwarding import (
    ConnectionHold,
    Forwarding,
    PortProtocol,
    ProxySite,
    ServiceEndpoint,
    ServicePort,
)
from holdfast.netproxy.iptables.backend import IptablesFilter
from holdfast.netproxy.iptables.kernel import KernelTool
from holdfast.netproxy.routes import kernel, neighbours, sysctls
from holdfast.netproxy.routes.desired import KernelRoute
from holdfast.netproxy.routes.paths import TUNNEL_PORT
from holdfast.system.process.concurrency import in_background
from tests.integration.netproxy.topology import (
    ANSWER_S,
    CLIENT,
    NODES,
    PODS,
    Topology,
    ask,
    create_topology,
    serve,
)
from tests.netproxy.iptables.examples import example_forwarding
from tests.support.async_waiting import until
from tests.support.fake_iptables import FakeIptables

pytestmark = pytest.mark.integration

SITE = ProxySite("10.244.0.0/16", "10.96.0.0/16", "10.244.1.0/24", "10.96.0.10")
SERVICE, PORT, NODE_PORT = "10.96.1.1", 80, 30080
ENDPOINTS = tuple(ServiceEndpoint(address, 8080) for _node, address in PODS.values())
EMPTY = ServicePort("default/empty", PortProtocol.TCP, "10.96.1.2", 80, 30081)


def web(*targets: ServiceEndpoint) -> ServicePort:
    return ServicePort("default/web", PortProtocol.TCP, SERVICE, PORT, NODE_PORT, targets)


class Nodes:
    """The packet filters of both nodes."""

    def __init__(self, lab: Topology, mode: ProxyMode) -> None:
        self.lab = lab
        self.restart(mode)

    def restart(self, mode: ProxyMode) -> None:
        """Replace the filters by new ones, which know nothing about the kernel's rules."""
        self.mode = mode
        self._filters = {node: modes.filter_for(mode) for node in NODES}

    async def apply(
        self, *ports: ServicePort, tunnel_peers: tuple[str, ...] = ()
    ) -> list[ApplyResult]:
        async def apply_on(node: str) -> ApplyResult:
            pooled = tuple(address for port in ports for address in port.load_balancer_ips)
            site = replace(SITE, pod_cidr=f"10.244.{node[1:]}.0/24", pooled=pooled)
            wanted = Forwarding(replace(site, tunnel_peers=tunnel_peers), ports)
            return await self.lab[node].inside(lambda: self._filters[node].apply(wanted))

        return [await apply_on(node) for node in NODES]

    def forget(self) -> None:
        """Make the next `apply` check the kernel's rules and repair them."""
        for packet_filter in self._filters.values():
            packet_filter.forget()

    async def remove(self) -> None:
        for node, packet_filter in self._filters.items():
            await self.lab[node].inside(packet_filter.remove)

    async def prepare(self) -> None:
        """Set sysctls and routes, including the external client's route to the Service range."""
        first, second = NODES.values()
        for node, own, other, cidr in (
            ("n1", first, second, "10.244.2.0/24"),
            ("n2", second, first, "10.244.1.0/24"),
        ):
            routes = frozenset({KernelRoute("10.96.0.0/16", source=own), KernelRoute(cidr, other)})
            assert await self.lab[node].inside(sysctls.prepare) == []
            assert await self.lab[node].inside(partial(kernel.apply, routes)) == []
        self.lab["client"].ip("route", "add", "10.96.0.0/16", "via", first)


@pytest.fixture(scope="module")
def lab() -> Iterator[Topology]:
    """Yield the test network: a network namespace for each node, each pod and an outside client."""
    with create_topology() as topology:
        yield topology


@pytest.fixture(params=[ProxyMode.IPTABLES, ProxyMode.NFTABLES])
async def nodes(lab: Topology, request: pytest.FixtureRequest) -> AsyncIterator[Nodes]:
    filters = Nodes(lab, request.param)
    # The tests share the network, so each starts without the others' flows and neighbours.
    lab["client"].run("sh", "-ec", "ip route flush 10.96.0.0/16; ip neigh flush all")
    lab["n1"].run("conntrack", "-F")
    await filters.prepare()
    servers = [await serve(lab[pod], 8080) for pod in PODS]
    yield filters
    for server in servers:
        server.close()
    await filters.remove()


@pytest.mark.parametrize("place", ["n1", "a", "b", "c", "client"])
async def test_the_service_address_answers_from_everywhere(nodes: Nodes, place: str) -> None:
    await nodes.apply(web(*ENDPOINTS))
    answers = [await ask(nodes.lab[place], SERVICE, PORT) for _ in range(60)]
    assert {server for server, _source in answers} == set(PODS)
    if place in PODS:
        pod_address = PODS[place][1]
        sources = {source for server, source in answers if server != place}
        assert sources == {pod_address}, "a pod keeps its address inside the cluster"
        assert {source for server, source in answers if server == place}.isdisjoint({pod_address})


@pytest.mark.parametrize(
    ("place", "node"), [("client", "n1"), ("client", "n2"), ("n1", "n1"), ("a", "n2")]
)
async def test_the_node_port_answers_on_every_node(nodes: Nodes, place: str, node: str) -> None:
    await nodes.apply(web(*ENDPOINTS))
    answers = [await ask(nodes.lab[place], NODES[node], NODE_PORT) for _ in range(60)]
    assert {server for server, _source in answers} == set(PODS)


async def test_node_port_on_localhost_is_reachable_only_from_the_node(
    nodes: Nodes, tmp_path: Path
) -> None:
    lab, marker = nodes.lab, tmp_path / "not made yet" / "marker"
    await nodes.apply(web(*ENDPOINTS))
    server = await serve(lab["n1"], 9090)
    # Make a neighbour send packets for 127.0.0.5 over the link, as a normal host never does.
    lab["client"].run("ip", "route", "del", "local", "127.0.0.0/8", "dev", "lo", "table", "local")
    lab["client"].run("ip", "route", "add", "127.0.0.5", "via", NODES["n1"])
    lab["client"].run("sysctl", "-w", "net.ipv4.conf.all.route_localnet=1")
    # Turn route_localnet off explicitly, because a new namespace inherits the host's value.
    lab["n1"].run("sysctl", "-w", "net.ipv4.conf.all.route_localnet=0")
    try:
        assert lab["n1"].call(partial(sysctls.open_localhost, marker)) == []
        answers = [await ask(lab["n1"], "127.0.0.1", NODE_PORT) for _ in range(60)]
        assert {server for server, _source in answers} == set(PODS)
        assert (await ask(lab["n1"], "127.0.0.5", 9090))[0] == "n1"
        with pytest.raises(TimeoutError):
            await ask(lab["client"], "127.0.0.5", 9090, timeout_s=3)
    finally:
        lab["client"].run("ip", "route", "del", "127.0.0.5")
        lab["client"].ip("route", "add", "local", "127.0.0.0/8", "dev", "lo", "table", "local")
        lab["n1"].call(partial(sysctls.close_localhost, marker))
        server.close()
    assert lab["n1"].run("sysctl", "-n", "net.ipv4.conf.all.route_localnet").strip() == "0"


async def test_one_node_answers_for_a_load_balancer_and_another_takes_over(nodes: Nodes) -> None:
    lab, address = nodes.lab, "10.99.0.200"
    balanced = replace(web(*ENDPOINTS), load_balancer_ips=(address,))
    await nodes.apply(balanced)

    async def hold(node: str, *held: str) -> None:
        """Make a node answer for exactly these load balancer addresses."""
        await lab[node].inside(lambda: neighbours.hold(frozenset(held), NODES[node]))

    def cached_mac() -> str:
        """Return the MAC address that the external client has for the load balancer."""
        return lab["client"].run("ip", "neigh", "show", address).split()[4]

    with pytest.raises(OSError):  # No node holds the address yet: no route, or a timeout.
        await ask(lab["client"], address, PORT)
    await hold("n1", address)
    answers = {(await ask(lab["client"], address, PORT))[0] for _ in range(60)}
    assert answers == set(PODS)
    before = cached_mac()
    await hold("n1")
    await hold("n2", address)
    await until(lambda: cached_mac() != before)
    answers = {(await ask(lab["client"], address, PORT))[0] for _ in range(60)}
    assert answers == set(PODS)
    assert (await ask(lab["n1"], address, PORT))[0] in PODS, "it is also reachable from a node"
    with pytest.raises(ConnectionRefusedError):
        await ask(lab["client"], address, 22)
    await hold("n2")
    assert address not in lab["n2"].run("ip", "addr")


async def test_local_traffic_policy_preserves_the_client_address(nodes: Nodes) -> None:
    await nodes.apply(replace(web(*ENDPOINTS), local_targets=ENDPOINTS[:2]))
    answers = {await ask(nodes.lab["client"], NODES["n1"], NODE_PORT) for _ in range(60)}
    assert answers == {("a", CLIENT), ("b", CLIENT)}
    answers = {await ask(nodes.lab["a"], NODES["n1"], NODE_PORT) for _ in range(60)}
    assert {server for server, _source in answers} == set(PODS)


async def test_connections_are_spread_evenly(nodes: Nodes) -> None:
    await nodes.apply(web(*ENDPOINTS))
    counts = Counter([(await ask(nodes.lab["n2"], SERVICE, PORT))[0] for _ in range(1200)])
    # 1200 draws of 1/3: seven standard deviations are 114.
    assert all(280 < counts[pod] < 520 for pod in PODS), counts


@pytest.mark.parametrize("place", ["n1", "a", "client"])
async def test_connection_without_ready_endpoints_is_refused_immediately(
    nodes: Nodes, place: str
) -> None:
    def resent_syns() -> int:
        text = nodes.lab[place].run("cat", "/proc/net/netstat")
        names, values = (line.split() for line in text.splitlines() if line.startswith("TcpExt:"))
        return int(values[names.index("TCPSynRetrans")])

    await nodes.apply(web(), EMPTY)
    before = resent_syns()
    for address, port in (
        (SERVICE, PORT),
        ("10.96.1.2", 80),
        ("10.96.77.7", 80),  # No such Service.
        (NODES["n1"], 30081),
    ):
        with pytest.raises(ConnectionRefusedError):
            await ask(nodes.lab[place], address, port)
        assert resent_syns() == before, "the first SYN must be refused"


async def test_pods_reach_pods_of_other_nodes_directly(nodes: Nodes) -> None:
    await nodes.apply()
    assert await ask(nodes.lab["a"], PODS["c"][1], 8080) == ("c", PODS["a"][1])
    assert await ask(nodes.lab["c"], PODS["b"][1], 8080) == ("b", PODS["c"][1])


async def test_pod_egress_is_masqueraded_to_the_node_address(nodes: Nodes) -> None:
    await nodes.apply()
    server = await serve(nodes.lab["client"], 9090)
    assert await ask(nodes.lab["a"], CLIENT, 9090) == ("client", NODES["n1"])
    server.close()


async def test_forwarding_works_when_the_chain_policy_is_drop(nodes: Nodes) -> None:
    for node in NODES:
        nodes.lab[node].run("iptables", "-P", "FORWARD", "DROP")
    try:
        await nodes.apply(web(*ENDPOINTS))
        answers = {(await ask(nodes.lab["a"], SERVICE, PORT))[0] for _ in range(60)}
        assert answers == set(PODS)
        assert (await ask(nodes.lab["client"], NODES["n1"], NODE_PORT))[0] in PODS
    finally:
        for node in NODES:
            nodes.lab[node].run("iptables", "-P", "FORWARD", "ACCEPT")


async def test_a_rolling_change_loses_no_connection(nodes: Nodes) -> None:
    """No connection to a Service fails while its endpoints are added and removed.

    This is invariant I6 in docs/ARCHITECTURE.md.
    """
    await nodes.apply(web(*ENDPOINTS))
    stop = asyncio.Event()
    answered: Counter[str] = Counter()

    async def connect(place: str) -> None:
        while not stop.is_set():
            answered[(await ask(nodes.lab[place], SERVICE, PORT))[0]] += 1

    clients = [asyncio.create_task(connect(place)) for place in ("n1", "a", "client")]
    for step in range(120):
        remaining = tuple(target for index, target in enumerate(ENDPOINTS) if index != step % 3)
        await nodes.apply(web(*remaining))
        # On a busy machine, the clients need more than 12 changes to make enough connections.
        if step >= 11 and answered.total() > 50 and set(answered) == set(PODS):
            break
    stop.set()
    await asyncio.gather(*clients)
    assert sum(answered.values()) > 50
    assert set(answered) == set(PODS)


async def test_a_removed_endpoint_gets_no_new_connections(nodes: Nodes) -> None:
    await nodes.apply(web(*ENDPOINTS))
    first, second = await nodes.apply(web(*ENDPOINTS[:2]))
    # iptables counts chains. nftables counts elements, for the cluster IP and for the node port.
    count = 1 if nodes.mode is ProxyMode.IPTABLES else 2
    assert first == ApplyResult(written=count, deleted=count)
    assert second.written == count
    answers = {(await ask(nodes.lab["n1"], SERVICE, PORT))[0] for _ in range(60)}
    assert answers == {"a", "b"}


@pytest.mark.parametrize("flavour", ["iptables-nft", "iptables-legacy"])
async def test_kernel_output_matches_the_fake(lab: Topology, flavour: str) -> None:
    """The same transactions give the same rules in the fake and in both iptables variants."""

    class Flavour(KernelTool):
        async def _run(self, command: list[str], stdin: str) -> str:
            return await super()._run(
                [command[0].replace("iptables", flavour), *command[1:]], stdin
            )

    fake, real = FakeIptables(), Flavour()
    filters = IptablesFilter(fake), IptablesFilter(real)
    fewer_ports = replace(example_forwarding(), ports=example_forwarding().ports[1:])
    for wanted in (example_forwarding(), fewer_ports, example_forwarding(), Forwarding(SITE)):
        await filters[0].apply(wanted)
        await lab["lan"].inside(partial(filters[1].apply, wanted))
        for table in ("nat", "filter"):
            saved = await lab["lan"].inside(partial(real.save, table))
            assert rules(saved) == rules(fake.print(table))
    filters[1].forget()
    assert await lab["lan"].inside(lambda: filters[1].apply(Forwarding(SITE))) == ApplyResult()
    await lab["lan"].inside(filters[1].remove)
    for table in ("nat", "filter"):
        assert "HOLDFAST" not in await lab["lan"].inside(partial(real.save, table))


def rules(saved: str) -> dict[str, list[str]]:
    """Return the rules of each chain in order. The order of the chains is irrelevant."""
    chains: dict[str, list[str]] = {}
    for line in saved.splitlines():
        if line.startswith("-A "):
            _, chain, rule = line.split(" ", 2)
            chains.setdefault(chain, []).append(rule)
    return chains


@pytest.mark.parametrize("command", ["iptables -t nat -F; iptables -F", "nft flush ruleset"])
async def test_flushed_rules_are_restored(nodes: Nodes, command: str) -> None:
    await nodes.apply(web(*ENDPOINTS))
    nodes.lab["n1"].run("sh", "-c", command)
    nodes.forget()
    await nodes.apply(web(*ENDPOINTS))
    assert (await ask(nodes.lab["n1"], SERVICE, PORT))[0] in PODS
    assert "-j HOLDFAST-FORWARD" in nodes.lab["n1"].run("iptables-save")
    nodes.forget()
    assert await nodes.apply(web(*ENDPOINTS)) == [ApplyResult()] * 2, "intact rules are left alone"


async def test_restarts_and_switches_of_mode_lose_no_connection(nodes: Nodes) -> None:
    lab, loop, first = nodes.lab, asyncio.get_running_loop(), nodes.mode
    (other,) = {ProxyMode.IPTABLES, ProxyMode.NFTABLES} - {first}
    long_lived = ServicePort("default/kept", PortProtocol.TCP, "10.96.1.4", 80)
    ports = web(*ENDPOINTS), replace(long_lived, targets=(ServiceEndpoint(PODS["c"][1], 9091),))
    await nodes.apply(*ports)
    stop = asyncio.Event()

    async def connect(place: str, address: str, port: int) -> None:
        while not stop.is_set():
            await ask(lab[place], address, port)

    with lab["c"].socket() as listening, lab["n1"].socket() as client:
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listening.bind(("0.0.0.0", 9091))
        listening.listen()
        await loop.sock_connect(client, (long_lived.address, long_lived.port))
        with (await loop.sock_accept(listening))[0] as server:
            async with asyncio.TaskGroup() as group:
                group.create_task(connect("a", SERVICE, PORT))
                group.create_task(connect("client", NODES["n1"], NODE_PORT))
                for mode in (first, other, first):
                    nodes.restart(mode)
                    await nodes.apply(*ports)
                    for sender, receiver in ((client, server), (server, client)):
                        await loop.sock_sendall(sender, b"x")
                        assert await loop.sock_recv(receiver, 1) == b"x"
                    tables = await asyncio.to_thread(lab["n1"].run, "nft", "list", "tables")
                    rules = await asyncio.to_thread(lab["n1"].run, "iptables-save")
                    assert tables.count("holdfast-services") == (mode is ProxyMode.NFTABLES)
                    assert ("DNAT" in rules) == (mode is ProxyMode.IPTABLES)
                stop.set()


@pytest.mark.parametrize(
    ("place", "address", "port"), [("a", SERVICE, PORT), ("client", NODES["n1"], NODE_PORT)]
)
async def test_session_affinity_lasts_until_the_endpoint_is_removed(
    nodes: Nodes, place: str, address: str, port: int
) -> None:
    async def servers(*targets: ServiceEndpoint) -> set[str]:
        await nodes.apply(replace(web(*targets), affinity_s=600))
        return {(await ask(nodes.lab[place], address, port))[0] for _ in range(15)}

    (first,) = await servers(*ENDPOINTS)
    nodes.restart(nodes.mode)
    assert await servers(*ENDPOINTS) == {first}
    (second,) = await servers(*(target for target in ENDPOINTS if target.address != PODS[first][1]))
    assert second != first
    assert await servers(*ENDPOINTS) == {second}


async def test_source_ranges_and_additional_service_cidrs(nodes: Nodes) -> None:
    client, balancer, extra = nodes.lab["client"], "10.97.0.1", "10.97.0.2"
    client.ip("route", "replace", "10.97.0.0/24", "via", NODES["n1"])
    nodes.lab["n1"].ip("route", "replace", "10.97.0.0/24", "via", NODES["n2"])
    port = replace(web(*ENDPOINTS), address=extra, load_balancer_ips=(balancer,))
    await nodes.apply(replace(port, source_ranges=("10.99.0.0/24", "10.99.0.8/30")))
    assert (await ask(client, balancer, PORT))[0] in PODS
    await nodes.apply(replace(port, source_ranges=("10.99.0.0/29",)))
    assert {(await ask(client, extra, PORT))[0] for _ in range(60)} == set(PODS)
    for address, port_number in ((balancer, PORT), (extra, 81)):
        with pytest.raises(ConnectionRefusedError):
            await ask(client, address, port_number)


async def test_cleanup_removes_our_rules_and_keeps_foreign_ones(nodes: Nodes) -> None:
    nodes.lab["n1"].run("iptables", "-N", "FOREIGN")
    nodes.lab["n1"].run("iptables", "-I", "FORWARD", "-j", "FOREIGN")
    await nodes.apply(web(*ENDPOINTS), EMPTY)
    await nodes.remove()
    saved = nodes.lab["n1"].run("iptables-save")
    assert "HOLDFAST" not in saved
    assert "holdfast" not in nodes.lab["n1"].run("nft", "list", "tables")
    assert "-A FORWARD -j FOREIGN" in saved
    nodes.lab["n1"].run("iptables", "-D", "FORWARD", "-j", "FOREIGN")
    nodes.lab["n1"].run("iptables", "-X", "FOREIGN")


async def test_a_connection_opened_during_a_node_failure_reaches_a_live_pod(nodes: Nodes) -> None:
    lab, (living, _, dying) = nodes.lab, ENDPOINTS
    await nodes.apply(web(dying))
    lab["c"].run("iptables", "-A", "INPUT", "-j", "DROP")
    try:
        connecting = asyncio.create_task(ask(lab["n1"], SERVICE, PORT))
        await until(lambda: "SYN_SENT" in lab["n1"].run("conntrack", "-L", "-p", "tcp"))
        await nodes.apply(web(living))
        networks = conntrack.networks_to_flush([web(dying)], [web(living)], (), ("10.244.2.0/24",))
        await lab["n1"].inside(lambda: conntrack.forget_networks(networks))
        assert (await connecting)[0] == "a"
    finally:
        lab["c"].run("iptables", "-F", "INPUT")


async def test_a_source_port_reused_after_a_reset_reaches_a_live_pod(nodes: Nodes) -> None:
    """A pod that exits resets its connections, and clients soon reuse the same source ports."""
    lab, loop = nodes.lab, asyncio.get_running_loop()

    def client() -> socket.socket:
        connection = lab["n1"].socket()
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        connection.bind(("0.0.0.0", 5556))
        return connection

    await nodes.apply(web(ServiceEndpoint(PODS["b"][1], 9090)))
    with lab["b"].socket() as listening, client() as first:
        listening.bind(("0.0.0.0", 9090))
        listening.listen()
        await loop.sock_connect(first, (SERVICE, PORT))
        accepted, _ = await loop.sock_accept(listening)
        await loop.sock_sendall(first, b"unread")
        # Wait until the 6 bytes are queued. Closing a socket with unread data sends a reset.
        await until(lambda: "ESTAB 6" in " ".join(lab["b"].run("ss", "-tnH").split()))
        accepted.close()
        with pytest.raises(ConnectionResetError):
            await loop.sock_recv(first, 1)
    await nodes.apply(web(ENDPOINTS[0]))
    with client() as second:
        async with asyncio.timeout(ANSWER_S):
            await loop.sock_connect(second, (SERVICE, PORT))
            assert (await loop.sock_recv(second, 100)).startswith(b"a ")


async def test_repeated_endpoints_get_more_and_the_cluster_ip_rejects(nodes: Nodes) -> None:
    """Weighted backends rely on both."""
    await nodes.apply(web(*[ENDPOINTS[0]] * 6, ENDPOINTS[2], ServiceEndpoint(SERVICE, PORT)))
    answers: Counter[str] = Counter()
    for _ in range(150):
        try:
            answers[(await ask(nodes.lab["client"], NODES["n1"], NODE_PORT))[0]] += 1
        except ConnectionRefusedError:
            answers["refused"] += 1
    assert answers.keys() == {"a", "c", "refused"}
    assert answers["a"] > answers["c"] + answers["refused"]


async def test_udp_flows_to_a_removed_endpoint_are_cleared(nodes: Nodes) -> None:
    def dns(*targets: ServiceEndpoint) -> ServicePort:
        return ServicePort("default/dns", PortProtocol.UDP, "10.96.1.3", 53, 0, targets)

    loop = asyncio.get_running_loop()
    received: asyncio.Queue[str] = asyncio.Queue()

    class Pod(asyncio.DatagramProtocol):
        def __init__(self, name: str) -> None:
            self.name = name

        def datagram_received(self, data: bytes, _addr: object) -> None:
            received.put_nowait(self.name)

    transports = []
    for pod in ("a", "b"):
        listening = nodes.lab[pod].socket(socket.SOCK_DGRAM)
        listening.bind(("0.0.0.0", 53))
        transport, _ = await loop.create_datagram_endpoint(partial(Pod, pod), sock=listening)
        transports.append(transport)
    client = nodes.lab["n1"].socket(socket.SOCK_DGRAM)
    client.bind(("0.0.0.0", 5555))
    both = ServiceEndpoint(PODS["a"][1], 53), ServiceEndpoint(PODS["b"][1], 53)
    await nodes.apply(dns(*both))
    client.sendto(b"x", ("10.96.1.3", 53))
    first = await asyncio.wait_for(received.get(), ANSWER_S)
    remaining = both[1] if first == "a" else both[0]
    await nodes.apply(dns(remaining))
    flows = conntrack.stale_udp_flows([dns(*both)], [dns(remaining)])
    await nodes.lab["n1"].inside(lambda: conntrack.delete_flows(flows, "10.96.0.0/16"))
    client.sendto(b"x", ("10.96.1.3", 53))
    assert await asyncio.wait_for(received.get(), ANSWER_S) != first
    client.close()
    for transport in transports:
        transport.close()
    await asyncio.sleep(0)


async def test_internal_policy_external_ip_and_sctp_rules(nodes: Nodes) -> None:
    lab, address = nodes.lab, NODES["n1"]
    port = replace(web(ENDPOINTS[2]), internal_targets=(ENDPOINTS[0],), external_ips=(address,))
    sctp = replace(port, name="default/sctp", protocol=PortProtocol.SCTP, internal_targets=())
    sctp = replace(sctp, load_balancer_ips=("10.99.0.200",))
    await nodes.apply(port, sctp)
    assert (await ask(lab["b"], SERVICE, PORT))[0] == "a"
    assert (await ask(lab["client"], address, PORT))[0] == "c"
    if nodes.mode is ProxyMode.IPTABLES:
        assert f"-m sctp --dport {NODE_PORT}" in lab["n1"].run("iptables-save", "-t", "nat")
    else:
        assert f"sctp . {NODE_PORT} : jump" in lab["n1"].run("nft", "list", "ruleset")
    nodes.forget()
    assert await nodes.apply(port, sctp) == [ApplyResult()] * 2, "the rules read back as written"
    close_wait = "net.netfilter.nf_conntrack_tcp_timeout_close_wait"
    assert lab["n1"].run("sysctl", "-n", close_wait).strip() == "3600"
    syn_sent = "net.netfilter.nf_conntrack_tcp_timeout_syn_sent"
    assert lab["n1"].run("sysctl", "-n", syn_sent).strip() == "5"


async def test_the_first_service_with_endpoints_gets_a_shared_external_ip(nodes: Nodes) -> None:
    client, address = nodes.lab["client"], NODES["n1"]
    first = replace(web(ENDPOINTS[0]), name="a/first", external_ips=(address,))
    second = replace(
        first, name="b/second", address="10.96.1.5", node_port=0, targets=ENDPOINTS[2:]
    )
    await nodes.apply(second, first)
    assert (await ask(client, address, PORT))[0] == "a"
    await nodes.apply(second, replace(first, targets=()))
    assert (await ask(client, address, PORT))[0] == "c"
    await nodes.apply(replace(second, local_targets=ENDPOINTS[1:2]))
    assert await ask(client, address, PORT) == ("b", CLIENT)


async def test_the_tunnel_port_is_open_only_to_peers(nodes: Nodes) -> None:
    lab, loop = nodes.lab, asyncio.get_running_loop()
    await nodes.apply(tunnel_peers=tuple(NODES.values()))
    if nodes.mode is ProxyMode.NFTABLES:  # The table must suffice on a host without iptables.
        for node in NODES:
            lab[node].run("iptables", "-F")
    with lab["n2"].socket(socket.SOCK_DGRAM) as receiver:
        receiver.bind(("0.0.0.0", TUNNEL_PORT))
        for place in ("client", "a", "n1"):
            with lab[place].socket(socket.SOCK_DGRAM) as sender:
                sender.sendto(place.encode(), (NODES["n2"], TUNNEL_PORT))
        assert await asyncio.wait_for(loop.sock_recv(receiver, 100), 60) == b"n1"
    nodes.forget()
    await nodes.apply()
    with (
        lab["n2"].socket(socket.SOCK_DGRAM) as receiver,
        lab["a"].socket(socket.SOCK_DGRAM) as sender,
    ):
        receiver.bind(("0.0.0.0", TUNNEL_PORT))
        sender.sendto(b"no tunnel", (NODES["n2"], TUNNEL_PORT))
        assert await asyncio.wait_for(loop.sock_recv(receiver, 100), 60) == b"no tunnel"


async def test_a_new_udp_port_clears_only_flows_that_miss_its_endpoints(nodes: Nodes) -> None:
    node, serving = nodes.lab["n1"], ServiceEndpoint(PODS["a"][1], 53)
    port = ServicePort("default/dns", PortProtocol.UDP, "10.96.1.4", 53, 0, (serving,))
    for source_port, target in (("6001", serving.address), ("6002", port.address)):
        node.run(
            *f"conntrack -I -p udp -t 600 -s {CLIENT} -d {port.address} -r {target}".split(),
            *f"-q {CLIENT} --sport {source_port} --dport 53 --reply-port-src 53".split(),
            *("--reply-port-dst", source_port),
        )
    flows = conntrack.stale_udp_flows([], [port])
    await node.inside(lambda: conntrack.delete_flows(flows, SITE.service_cidr))
    (entry,) = node.run("conntrack", "-L", "-p", "udp", "-d", port.address).splitlines()
    assert "sport=6001" in entry


def all_ports(*pods: str) -> ServicePort:
    """Return a stable address that leads to these pods."""
    targets = tuple(ServiceEndpoint(PODS[pod][1], 0) for pod in pods)
    return ServicePort("default/db", None, SERVICE, 0, targets=targets)


@pytest.mark.parametrize("place", ["n1", "a", "c"])
async def test_a_stable_address_answers_on_every_port(nodes: Nodes, place: str) -> None:
    client = nodes.lab[place]
    await nodes.apply(all_ports(*PODS))
    answers = {await ask(client, SERVICE, 8080) for _ in range(60)}
    assert {server for server, _source in answers} == set(PODS)
    if place in PODS:
        assert {source for server, source in answers if server != place} == {PODS[place][1]}
    await nodes.apply(all_ports("b"))
    async with await serve(nodes.lab["b"], 5432):
        assert (await ask(client, SERVICE, 5432))[0] == "b"
    with client.call(
        lambda: socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP)
    ) as ping:
        ping.settimeout(ANSWER_S)
        ping.sendto(bytes.fromhex("0800f7ff00000000"), (SERVICE, 0))
        reply, (source, _) = ping.recvfrom(100)
        assert (source, reply[20]) == (SERVICE, 0), "an echo reply comes from the stable address"
    await nodes.apply(all_ports())
    with pytest.raises(ConnectionRefusedError):
        await ask(client, SERVICE, 8080)


async def test_udp_flows_to_a_stable_address_follow_its_pods(nodes: Nodes) -> None:
    lab, before = nodes.lab, all_ports()
    with lab["n1"].socket(socket.SOCK_DGRAM) as client:
        for pod in ("a", "b"):
            await nodes.apply(all_ports(pod))
            flows = conntrack.stale_udp_flows([before], [all_ports(pod)])
            await lab["n1"].inside(partial(conntrack.delete_flows, flows, SITE.service_cidr))
            with lab[pod].socket(socket.SOCK_DGRAM) as server:
                server.bind(("0.0.0.0", 8125))
                server.settimeout(ANSWER_S)
                client.sendto(b"x", (SERVICE, 8125))
                assert server.recv(1) == b"x"
            before = all_ports(pod)


@pytest.mark.parametrize("is_replaced", [True, False], ids=["replaced", "stopped"])
async def test_held_connections_wait_for_the_next_rules(nodes: Nodes, is_replaced: bool) -> None:
    async def apply(hold: ConnectionHold, *pods: str) -> None:
        stable = replace(all_ports(*pods), address="10.96.1.9", hold=hold)
        targets = [ServiceEndpoint(PODS[pod][1], 8080) for pod in pods if hold is not holding]
        await nodes.apply(stable, replace(web(*targets), hold=hold))

    holding, lab = ConnectionHold.HOLDING, nodes.lab
    frontends = ("10.96.1.9", 8080), (SERVICE, PORT), (NODES["n1"], NODE_PORT)
    routes = [(lab[place], *each) for place in ("n1", "a", "c", "client") for each in frontends]
    await apply(ConnectionHold.ARMED, "a")
    assert {(await ask(*route))[0] for route in routes} == {"a"}
    await apply(holding, "a")
    nodes.forget()
    await apply(holding, "a")
    waiting = [asyncio.create_task(ask(*route)) for route in routes]
    await asyncio.sleep(0.5)
    done = [task for task in waiting if task.done()]
    await (apply(ConnectionHold.ARMED, "b") if is_replaced else apply(ConnectionHold.OFF))
    results = await asyncio.gather(*waiting, return_exceptions=True)
    assert not done
    outcomes = {each[0] if isinstance(each, tuple) else type(each) for each in results}
    assert outcomes == {"b" if is_replaced else ConnectionRefusedError}


async def test_no_connection_is_refused_while_holds_begin_and_end(nodes: Nodes) -> None:
    async def connect() -> None:
        while True:
            attempts.append(asyncio.create_task(ask(nodes.lab["a"], SERVICE, 8080)))
            await asyncio.sleep(0.005)

    attempts: list[asyncio.Task[tuple[str, str]]] = []
    armed = replace(all_ports("b"), hold=ConnectionHold.ARMED)
    await nodes.apply(armed)
    async with in_background(connect()):
        for _ in range(3):
            await nodes.apply(replace(all_ports(), hold=ConnectionHold.HOLDING))
            await nodes.apply(armed)
    assert {server for server, _ in await asyncio.gather(*attempts)} == {"b"}

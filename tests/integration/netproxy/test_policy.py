"""Test NetworkPolicy enforcement on the real kernel, in both address families.

`A`, `B` and `C` are the (IPv4, IPv6) addresses of the node's pods. `REMOTE` and `OTHER_REMOTE` are
such pairs for pods of other nodes, and `SERVER` and `OTHER_SERVER` for external hosts.
"""

from __future__ import annotations

import asyncio
import random
import socket
import struct
import sys
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import product
from pathlib import Path
from subprocess import PIPE
from typing import Any

import pytest

from holdfast.api.rpc.v1 import policies_pb2
from holdfast.api.rpc.v1.policies_pb2 import (
    DeniedConnection,
    NodePolicyRule,
    PolicyPort,
    PolicyReport,
    PolicyUpdate,
)
from holdfast.api.tls import credentials
from holdfast.api.transport import servicers
from holdfast.api.transport.server import GrpcServer
from holdfast.control.access.ca import open_ca
from holdfast.control.access.listeners import ServerCertificate
from holdfast.netproxy.config import NetproxyConfig
from holdfast.netproxy.policy import checkpoint, netlink, rules
from holdfast.netproxy.policy.agent import PolicyAgent, remove_policies
from holdfast.netproxy.policy.enforcer import PolicyEnforcer
from holdfast.netproxy.policy.ruleset import TABLES
from holdfast.netproxy.policy.state import PolicyState
from tests.integration.netproxy.policy_lab import (
    DNS,
    EXTERNAL,
    GATEWAY,
    NODE,
    OTHER_NODE,
    REMOTE_PODS,
    SITE,
    PolicyLab,
    Probe,
    create_policy_lab,
    pod_addresses,
)
from tests.netproxy.policy.updates import egress, group, ingress, pod, update
from tests.support.async_waiting import until

pytestmark = pytest.mark.integration

A, B, C = map(pod_addresses, range(3))
REMOTE, OTHER_REMOTE = REMOTE_PODS[:2], REMOTE_PODS[2:]
SERVER, OTHER_SERVER = EXTERNAL[:2], EXTERNAL[2:]
SERVICE = ("10.96.1.1", "fd00:96::1:1")
TCP_80 = PolicyPort(protocol="TCP", port=80)
ALL_PORTS = tuple(product(("TCP", "UDP"), (53, 80, 81)))
WAIT_S = 30.0


@pytest.fixture
def lab() -> Iterator[PolicyLab]:
    with create_policy_lab() as policy_lab:
        yield policy_lab


def probes(
    sources: Sequence[str], destinations: Sequence[str], *ports: tuple[str, int]
) -> set[Probe]:
    """Return the probes between addresses of the same family, by default to TCP port 80."""
    return {
        Probe(source, destination, *port)
        for source, destination, port in product(sources, destinations, ports or [("TCP", 80)])
        if (":" in source) == (":" in destination)
    }


async def test_ingress_rules(lab: PolicyLab) -> None:
    policy = ingress(
        "default/b",
        NodePolicyRule(groups=["clients"], ports=[PolicyPort(protocol="TCP", name="http")]),
        NodePolicyRule(
            cidrs=["192.0.2.0/25", "192.0.2.0/26", "2001:db8::/48"],
            ports=[PolicyPort(protocol="UDP", port=80, end_port=81)],
        ),
    )
    pods = [pod("a", A), pod("b", B, "default/b", http=81), pod("c", C, http=80)]
    await lab.apply(update(policies=[policy], pods=pods, groups=[group("clients", A + REMOTE)]))
    everything = probes((*A, *C, *NODE, *GATEWAY, *REMOTE_PODS, *EXTERNAL), B, *ALL_PORTS)
    always = probes(NODE + GATEWAY, B, *ALL_PORTS) | probes(SERVER, B, ("UDP", 80), ("UDP", 81))
    assert await lab.allowed(everything) == always | probes(A + REMOTE, B, ("TCP", 81))
    replies = probes(B, A + SERVER + NODE, *ALL_PORTS)
    assert await lab.allowed(replies) == replies

    await lab.apply(update(groups=[group("clients", C, A)]))
    assert await lab.allowed(everything) == always | probes(C + REMOTE, B, ("TCP", 81))
    any_udp = NodePolicyRule(any_peer=True, ports=[PolicyPort(protocol="UDP")])
    await lab.apply(update(policies=[ingress("default/b", any_udp)], removed_groups=["clients"]))
    assert await lab.allowed(probes(A, B, ("TCP", 81), ("UDP", 53))) == probes(A, B, ("UDP", 53))
    await lab.apply(update(removed_policies=["default/b"], pods=[pod("b", B)]))
    assert await lab.allowed(everything) == everything


async def test_an_ip_block_matches_a_router_address_like_its_node(lab: PolicyLab) -> None:
    """A node's router address, which is in its pod range, is its source address in the tunnel."""
    router, other_pod = REMOTE, OTHER_REMOTE
    policies = [
        ingress("default/nodes", NodePolicyRule(cidrs=["10.99.0.0/24", "fd00:99::/64"])),
        ingress("default/pods", NodePolicyRule(cidrs=["10.244.0.0/16", "fd00:2::/64"])),
    ]
    pods = [pod("a", A, "default/nodes"), pod("b", B, "default/pods")]
    await lab.apply(update(policies=policies, pods=pods))
    everything = probes((*router, *other_pod, *OTHER_NODE), A + B)
    always = probes(OTHER_NODE, A) | probes(other_pod, B)
    assert await lab.allowed(everything) == always | probes(router, B)

    lab.state.set_site(replace(SITE, routers=frozenset(zip(router, OTHER_NODE, strict=True))))
    await lab.apply(update())
    assert await lab.allowed(everything) == always | probes(router, A)


async def test_egress_rules_cover_the_node_and_apply_after_dnat(lab: PolicyLab) -> None:
    lab.node.run(
        "nft",
        "add table inet services; "
        "add chain inet services pre { type nat hook prerouting priority -100; }; "
        "add chain inet services post { type nat hook postrouting priority 100; }; "
        + "".join(
            f"add rule inet services pre {ip} daddr {service} tcp dport {port} "
            f"dnat {ip} to {f'[{target[1]}]' if index else target[0]}:80; "
            f"add rule inet services post {ip} saddr {A[index]} {ip} daddr {A[index]} masquerade; "
            for index, (ip, service) in enumerate(zip(("ip", "ip6"), SERVICE, strict=True))
            for port, target in ((53, A), (80, B), (81, C), (82, OTHER_REMOTE))
        ),
    )
    policy = egress(
        "default/a",
        NodePolicyRule(groups=["servers"], ports=[TCP_80]),
        NodePolicyRule(endpoint_groups=["http"]),
        NodePolicyRule(cluster_dns=True),
    )
    await lab.apply(
        update(
            policies=[policy, ingress("default/closed")],
            pods=[pod("a", A, "default/a", "default/closed"), pod("b", B), pod("c", C)],
            groups=[group("servers", B), group("http", REMOTE, tcp_port=81)],
        )
    )
    everything = probes(A, (*B, *C, *NODE, *GATEWAY, *DNS, *REMOTE_PODS, *EXTERNAL), *ALL_PORTS)
    everything |= probes(A, SERVICE, ("TCP", 53), ("TCP", 80), ("TCP", 81), ("TCP", 82))
    assert await lab.allowed(everything) == (
        probes(A, B)
        | probes(A, REMOTE, ("TCP", 81))
        | probes(A, DNS, ("TCP", 53), ("UDP", 53))
        | probes(A, SERVICE, ("TCP", 53), ("TCP", 80))
    )


async def test_an_unlisted_pod_address_is_denied_until_no_policy_is_left(lab: PolicyLab) -> None:
    """The addresses of pod C are in the node's pod range, but no update lists them."""
    await lab.apply(update(pods=[pod("a", A), pod("b", B)]))
    unlisted = probes(C, A + NODE + SERVER) | probes(A + REMOTE, C)
    others = probes(A, B + GATEWAY + DNS + SERVER) | probes(GATEWAY, A + C + GATEWAY + REMOTE)
    assert await lab.allowed(unlisted | others) == others
    await lab.apply(PolicyUpdate())
    assert await lab.allowed(unlisted) == unlisted
    assert lab.node.run("nft", "list", "tables") == ""


async def delivered(
    lab: PolicyLab, sources: Sequence[str], destination: str, port: int
) -> set[str]:
    """Send a datagram from pod A with each source, and return the sources of those that arrive.

    A datagram from A's own address to another port of the destination is sent first and last. The
    arrival of the last one shows that the others have been delivered or dropped.
    """
    loop, own = asyncio.get_running_loop(), A[":" in destination]
    with lab.socket(destination, "UDP") as server, lab.socket(destination, "UDP") as marker:
        server.bind((destination, port))
        marker.bind((destination, 9999))
        for source, target in [(own, marker), *((text, server) for text in sources), (own, marker)]:
            with lab.socket(own, "UDP") as client:
                client.bind((source, 0))
                client.sendto(b"?", target.getsockname())
            if target is marker:
                await asyncio.wait_for(loop.sock_recv(marker, 1), WAIT_S)
        arrived = set()
        try:
            while True:
                arrived.add(server.recvfrom(1)[1][0])
        except BlockingIOError:
            return arrived


@pytest.mark.parametrize("family", [0, 1], ids=["ipv4", "ipv6"])
async def test_a_pod_cannot_spoof_cluster_addresses(lab: PolicyLab, family: int) -> None:
    foreign = ("198.51.100.1", "2001:db8:2::1")[family]
    spoofed = [addresses[family] for addresses in (C, REMOTE, OTHER_NODE, DNS)]
    sources = [*spoofed, foreign, A[family]]
    for address in sources[:-1]:
        lab.homes[A[0]].ip("addr", "add", address, "dev", "lo", *(["nodad"] if family else []))
    assert await delivered(lab, sources, B[family], 9000) == set(sources)
    await lab.apply(update(pods=[pod("a", A), pod("b", B), pod("c", C)]))
    assert lab.state.veths == {"a": "p0", "b": "p1", "c": "p2"}
    assert await delivered(lab, sources, B[family], 9001) == {foreign, A[family]}
    assert await delivered(lab, [A[family]], NODE[family], SITE.tunnel_port) == set()

    policy = egress("default/a", NodePolicyRule(groups=["b"]))
    await lab.apply(
        update(policies=[policy], pods=[pod("a", A, "default/a")], groups=[group("b", B)])
    )
    assert await delivered(lab, sources, B[family], 9002) == {A[family]}


async def test_tagged_frames_and_arp_for_other_addresses_are_dropped(lab: PolicyLab) -> None:
    await lab.apply(update(pods=[pod("a", A), pod("b", B), pod("c", C)]))
    assert await lab.allowed(probes(A, B)) == probes(A, B)
    sender_mac, loop = b"\x02\x00\x00\x00\x00\x99", asyncio.get_running_loop()

    def arp_request(sender: str, tag: bytes = b"") -> bytes:
        header = struct.pack("!HHHBBH", 0x0806, 1, 0x0800, 6, 4, 1)
        addresses = sender_mac + socket.inet_aton(sender) + bytes(6) + socket.inet_aton("192.0.2.7")
        return b"\xff" * 6 + sender_mac + tag + header + addresses

    def packet_socket() -> socket.socket:
        raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        raw.bind(("eth0", 0x0806))
        return raw

    with lab.homes[A[0]].call(packet_socket) as sender, lab.homes[B[0]].call(packet_socket) as peer:
        sender.send(arp_request(C[0]))
        sender.send(arp_request("192.0.2.8", tag=b"\x81\x00\x00\x00"))
        sender.send(arp_request(A[0]))
        frame = b""
        while sender_mac not in frame:
            frame = await asyncio.wait_for(loop.sock_recv(peer, 100), WAIT_S)
        assert frame == arp_request(A[0])


async def test_link_addresses_do_not_reach_an_isolated_pod(lab: PolicyLab) -> None:
    pods = [pod("a", A), pod("b", B, "default/closed"), pod("c", C)]
    await lab.apply(update(policies=[ingress("default/closed")], pods=pods))
    assert await lab.allowed(probes(A, B + C)) == probes(A, C)
    loop = asyncio.get_running_loop()
    for family, destination in ((0, "10.244.1.255"), (1, "ff02::1")):
        with (
            lab.socket(A[family], "UDP") as client,
            lab.socket(B[family], "UDP") as isolated,
            lab.socket(C[family], "UDP") as reachable,
        ):
            isolated.bind(("", 9000 + family))
            reachable.bind(("", 9000 + family))
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
            client.bind((A[family], 0))
            client.sendto(b"?", (destination, 9000 + family))
            assert await asyncio.wait_for(loop.sock_recv(reachable, 1), WAIT_S) == b"?"
            with pytest.raises(BlockingIOError):
                isolated.recv(1)


async def test_rules_and_admitted_names_survive_restarts_and_flushes(
    lab: PolicyLab, tmp_path: Path
) -> None:
    policy = egress("default/a", NodePolicyRule(domain_names=["*.example.com"], ports=[TCP_80]))
    complete = update(complete=True, policies=[policy], pods=[pod("a", A, "default/a")])
    everything, admitted = probes(A, EXTERNAL, ("TCP", 80), ("TCP", 81)), probes(A, SERVER)
    await lab.apply(complete)
    assert await lab.allowed(everything) == set()
    await lab.node.inside(lambda: lab.enforcer.admit("WWW.example.com.", SERVER, 5))
    await lab.node.inside(lambda: lab.enforcer.admit("www.example.com.", SERVER, 500))
    await lab.node.inside(lambda: lab.enforcer.admit("example.com.", OTHER_SERVER, 5))
    assert await lab.allowed(everything) == admitted
    checkpoint.save(tmp_path, checkpoint.encode(lab.state))
    await lab.apply(update(pods=[pod("b", B)]))

    lab.state = PolicyState()
    checkpoint.restore(tmp_path, lab.state)
    lab.state.set_site(SITE)
    lab.enforcer = PolicyEnforcer(lab.state)
    await lab.node.inside(lambda: lab.enforcer.admit("new.example.com", OTHER_SERVER[:1], 500))
    admitted |= probes(A, OTHER_SERVER[:1])
    await lab.node.inside(lambda: lab.enforcer.sync(verify=True))
    newer = probes(B, SERVER)
    # The checkpoint predates pod B, so it must not replace the newer rules in the kernel.
    assert await lab.allowed(everything | newer) == admitted | newer, "pod B must stay allowed"
    for flush in (
        "flush ruleset",
        f"flush table bridge {TABLES[0]}",
        f"flush table inet {TABLES[1]}",
    ):
        lab.node.run("nft", flush)
        await lab.node.inside(lambda: lab.enforcer.sync(verify=True))
        assert await lab.allowed(everything) == admitted
    tables = lab.node.run("nft", "list", "tables")
    await lab.node.inside(lambda: lab.enforcer.sync(verify=True))
    assert lab.node.run("nft", "list", "tables") == tables, "intact tables stay"
    await lab.node.inside(lambda: remove_policies(tmp_path))
    assert lab.node.run("nft", "list", "tables") == ""
    assert not (tmp_path / checkpoint.FILE_NAME).exists()


async def replace_large_tables(lab: PolicyLab) -> None:
    """Write the tables as a restarted agent does. They let A and 12,000 others reach B."""
    other_clients = [f"10.244.{100 + index // 250}.{index % 250}" for index in range(12_000)]
    complete = update(
        complete=True,
        policies=[ingress("default/b", NodePolicyRule(groups=["clients"]))],
        pods=[pod("a", A), pod("b", B, "default/b"), pod("c", C)],
        groups=[group("clients", [*other_clients, *A])],
    )
    lab.state = PolicyState()
    lab.state.set_site(SITE)
    lab.enforcer = PolicyEnforcer(lab.state)
    await lab.apply(complete)


async def test_policies_stay_in_effect_while_large_tables_are_replaced(lab: PolicyLab) -> None:
    await replace_large_tables(lab)
    async with asyncio.TaskGroup() as tasks:
        replacement = tasks.create_task(replace_large_tables(lab))
        while not replacement.done():
            assert await lab.allowed(probes(A + C, B)) == probes(A, B)
    assert lab.node.call(lambda: [bool(netlink.count_rules(name)) for name in TABLES]) == [0, 1]


COUNT_REJECTIONS = """
import select, socket, sys
print(flush=True)
rejected = 0
while not select.select([0], [], [], 0)[0]:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.connect((sys.argv[1], 80))
        client.send(b"?")
        rejected += bool(client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
print(rejected)
"""


async def test_replacing_tables_rejects_no_allowed_connection(lab: PolicyLab) -> None:
    await replace_large_tables(lab)
    argv = "ip", "netns", "exec", lab.homes[A[0]].name, sys.executable, "-c", COUNT_REJECTIONS, B[0]
    client = await asyncio.create_subprocess_exec(*argv, stdin=PIPE, stdout=PIPE)
    try:
        await client.stdout.readline()
        for _ in range(6):
            await replace_large_tables(lab)
    finally:
        rejected, _ = await client.communicate(b"stop")
    assert int(rejected) == 0


class FakePoliciesService:
    """A leader that sends what the test puts into `updates`, where None ends the stream."""

    def __init__(self) -> None:
        self.updates: asyncio.Queue[PolicyUpdate | None] = asyncio.Queue()
        self.reports: list[PolicyReport] = []

    async def Enforce(self, reports: Any, context: Any) -> AsyncIterator[PolicyUpdate]:  # noqa: N802
        async def record() -> None:
            async for report in reports:
                self.reports.append(report)

        recorder = asyncio.create_task(record())
        try:
            while (message := await self.updates.get()) is not None:
                yield message
        finally:
            recorder.cancel()

    async def send(self, *parts: PolicyUpdate) -> None:
        """Send an update, and wait until it is reported as applied."""
        for part in parts:
            self.updates.put_nowait(part)
        revision = parts[-1].revision
        await until(lambda: revision in [r.applied_revision for r in self.reports], most_s=WAIT_S)


@asynccontextmanager
async def running_agent(directory: Path, resync_s: float = 0.1) -> AsyncIterator[PolicyAgent]:
    agent = PolicyAgent(NetproxyConfig("n1", directory, directory / "credentials"), resync_s)
    agent.set_site(SITE)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(agent.run())
        yield agent
        task.cancel()


def is_enforced() -> bool:
    """Return whether the caller's network namespace has policy tables that are in force."""
    return any(netlink.count_rules(table, rules.INGRESS_CHAIN) for table in TABLES)


async def follow_a_leader(lab: PolicyLab, directory: Path) -> None:
    """Run a policy agent against a fake leader, and then restart it without one.

    The caller must be in the node's network namespace.
    """
    leader, server = FakePoliciesService(), GrpcServer()
    ca = open_ca(directory / "control", time.time, random.SystemRandom())
    server.add_services([servicers.service_handler(policies_pb2, "Policies", leader)])
    address = await server.listen("127.0.0.1:0", ServerCertificate(ca, ()).mutual_tls())
    credentials.save(directory / "credentials", ca.admin([address]))
    pods = [pod("a", A), pod("b", B, "default/closed")]
    try:
        async with running_agent(directory):
            await leader.send(PolicyUpdate(revision=1, complete=True))
            assert not is_enforced()
            await leader.send(
                update(revision=2, continued=True, pods=pods),
                update(revision=2, policies=[ingress("default/closed")]),
            )
            async with asyncio.timeout(WAIT_S):
                while len(denied := [d for r in leader.reports for d in r.denied]) < 2:
                    assert await lab.allowed(probes(A, B)) == set()
                    await asyncio.sleep(0.2)
            assert sorted(denied, key=lambda connection: connection.source) == [
                DeniedConnection(source=source, destination=destination, protocol="TCP", port=80)
                for source, destination in zip(A, B, strict=True)
            ]

            lab.node.run("sysctl", "-qw", "net.bridge.bridge-nf-call-iptables=0")
            await until(
                lambda: "bridge-nf-call-iptables" in leader.reports[-1].problem, most_s=WAIT_S
            )
            lab.node.run("sysctl", "-qw", "net.bridge.bridge-nf-call-iptables=1")
            await until(lambda: not leader.reports[-1].problem, most_s=WAIT_S)

            leader.updates.put_nowait(None)
            policies = [ingress("default/closed")]
            await leader.send(update(revision=3, complete=True, policies=policies, pods=pods))
    finally:
        await server.stop(None)

    lab.node.run("nft", "flush ruleset")
    async with running_agent(directory):
        await until(is_enforced, most_s=WAIT_S)
        assert await lab.allowed(probes(A, B) | probes(B, A)) == probes(B, A)


async def test_the_agent_follows_a_leader_and_restarts_without_one(
    lab: PolicyLab, tmp_path: Path
) -> None:
    await lab.node.inside(lambda: follow_a_leader(lab, tmp_path))


async def test_a_failed_admission_is_repaired_without_waiting_for_a_resync(
    lab: PolicyLab, tmp_path: Path
) -> None:
    policy = egress("default/a", NodePolicyRule(domain_names=["example.com"]))
    lab.state.apply(update(complete=True, policies=[policy], pods=[pod("a", A, "default/a")]))
    checkpoint.save(tmp_path, checkpoint.encode(lab.state))

    async def admit_after_a_flush() -> None:
        async with running_agent(tmp_path, resync_s=3600) as agent:
            await until(is_enforced, most_s=WAIT_S)
            await agent.admit("example.com", SERVER[:1], 30)
            lab.node.run("nft", "flush ruleset")
            await agent.admit("example.com", SERVER[1:], 30)
            await until(is_enforced, most_s=WAIT_S)
            assert await lab.allowed(probes(A, EXTERNAL)) == probes(A, SERVER)

    await lab.node.inside(admit_after_a_flush)


async def test_each_answer_is_written_to_inherited_tables(lab: PolicyLab) -> None:
    """Such tables are not rewritten without a leader, so only the next answer can repair them."""
    policy = egress("default/a", NodePolicyRule(domain_names=["example.com"]))
    await lab.apply(update(complete=True, policies=[policy], pods=[pod("a", A, "default/a")]))
    restarted = PolicyEnforcer(lab.state)
    address_set = rules.domain_set("example.com", rules.family_of(SERVER[0]))
    for _ in range(2):
        lab.node.run("nft", f"flush set inet {TABLES[0]} {address_set.name}")
        await lab.node.inside(lambda: restarted.admit("example.com", SERVER, 30))
        assert await lab.allowed(probes(A, EXTERNAL)) == probes(A, SERVER)

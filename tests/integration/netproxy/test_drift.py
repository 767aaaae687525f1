"""Test that netproxy restores and reports what other programs remove, without a control plane."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shlex
import shutil
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from holdfast.api.objects.node_network import STAGE, EncryptionStage
from holdfast.api.tls.credentials import proxies_socket
from holdfast.netproxy import snapshot
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.policy import checkpoint
from holdfast.netproxy.policy.state import PolicyState
from holdfast.netproxy.wireguard import device
from holdfast.node.agent.proxy_listener import ProxyListener
from holdfast.system.process.concurrency import in_background
from tests.integration.netproxy import topology
from tests.machines.light.programs import Program
from tests.netproxy.builders import endpoints, node, service
from tests.netproxy.policy import updates
from tests.support.waiting import until

pytestmark = pytest.mark.integration

STATE = """
ip -4 route show table all proto 72; ip rule; ip -4 -brief address | cut -c1-16,32-
ip neighbour show nud permanent; bridge fdb | grep dst
iptables-save | grep HOLDFAST; nft list chains | grep holdfast
sysctl net.ipv4.ip_forward net.ipv4.conf.all.route_localnet net.bridge.bridge-nf-call-iptables
"""
FILTER, NAT = (f"iptables rules in the {table} table" for table in ("filter", "nat"))
SERVICE_RULES, POLICY_RULES, WIREGUARD_RULES = (
    f"nftables rules of {part}" for part in ("Services", "NetworkPolicies", "WireGuard")
)
DIRECT, TUNNELLED, SERVICE_RANGE = (
    f"route to {cidr}" for cidr in ("10.244.2.0/24", "10.244.3.0/24", "10.96.0.0/16")
)


@dataclass
class WatchedProxy:
    """A netproxy process, and what it has reported to the node agent."""

    program: Program
    path: str
    reports: asyncio.Queue[str]

    def shell(self, script: str) -> str:
        return self.program.home.run("env", self.path, "sh", "-c", script)

    def state(self) -> list[str]:
        text = re.sub(r"(services|policy)-\w+", r"\1", self.shell(STATE))
        return sorted(" ".join(sorted(line.split())) for line in text.splitlines())

    def objects(self, prefix: str) -> list[dict]:
        """Return what the tables named holdfast-PREFIX contain, in nft's JSON."""
        return [
            item
            for item in json.loads(self.shell("nft --json --stateless list ruleset"))["nftables"]
            if any(f"holdfast-{prefix}" in fields.get("table", "") for fields in item.values())
        ]

    async def restores(self, script: str, *names: str) -> None:
        """Run a script, and expect reports of exactly `names`, and then the earlier state."""
        before, reported = self.state(), set()
        self.shell(script)
        async with asyncio.timeout(60):
            while reported < set(names):
                reported.update((await self.reports.get()).split(", "))
        assert reported == set(names), script
        assert self.state() == before, script


@asynccontextmanager
async def watched(directory: Path, mode: str, stage: str = "") -> AsyncIterator[WatchedProxy]:
    """Run node 1's proxy with a Service, a policy, a direct peer and a peer behind a router."""
    nodes = [
        node(name, f"10.244.{name[1:]}.0/24", address)
        for name, address in (topology.NODES | {"n3": "10.98.0.3"}).items()
    ]
    if stage:
        nodes[0].metadata.annotations[STAGE] = stage
    web = (SERVICES, service("web", "10.96.1.1")), (ENDPOINT_SLICES, endpoints("web", "10.244.1.2"))
    snapshot.save(directory / "netproxy.snapshot", [*web, *((NODES, entry) for entry in nodes)])
    policies, pods = PolicyState(), [updates.pod("b", ["10.244.1.3"], "deny")]
    policies.apply(updates.update(policies=[updates.ingress("deny")], pods=pods))
    checkpoint.save(directory, checkpoint.encode(policies))
    (directory / "credentials").mkdir()
    reports: asyncio.Queue[str] = asyncio.Queue()
    socket = proxies_socket(directory / "credentials")
    agent = ProxyListener(socket, lambda _: None, on_restored=reports.put_nowait)
    path = f"PATH={directory}:{os.environ['PATH']}"
    argv = ["env", path, sys.executable, "-m", "holdfast.netproxy", "--name", "n1"]
    argv += ["--dir", str(directory), "--proxy-mode", mode]
    with topology.create_topology() as lab:
        program = Program(lab["n1"], argv, directory / "netproxy.log", announces=True)
        async with in_background(agent.listen()):
            try:
                program.start()
                await asyncio.to_thread(program.wait_ready)
                until(lambda: "policy" in lab["n1"].run("nft", "list", "tables"), "policies apply")
                yield WatchedProxy(program, path, reports)
                assert reports.empty()
            finally:
                program.kill()
                await lab["n1"].inside(device.remove)


async def test_routes_addresses_links_and_sysctls_return(tmp_path: Path) -> None:
    neighbours = [f"neighbour {ip} on holdfast-vxlan" for ip in ("10.244.3.0", "10.98.0.3")]
    tunnel = "link holdfast-vxlan", "address 10.244.1.0 on holdfast-vxlan", TUNNELLED, *neighbours
    async with watched(tmp_path, "nftables") as proxy:
        await proxy.restores("ip route flush proto 72", DIRECT, TUNNELLED, SERVICE_RANGE)
        await proxy.restores("ip link set eth0 down; ip link set eth0 up", DIRECT, SERVICE_RANGE)
        renewal = "ip -4 address flush dev eth0; sleep 1; ip address add 10.99.0.1/24 dev eth0"
        await proxy.restores(renewal, DIRECT, SERVICE_RANGE)
        await proxy.restores("ip address del 10.96.0.10/32 dev lo", "address 10.96.0.10 on lo")
        await proxy.restores("ip neighbour del 10.244.3.0 dev holdfast-vxlan", neighbours[0])
        await proxy.restores("ip link del holdfast-vxlan", *tunnel)
        for name in (
            "ipv4.ip_forward",
            "ipv4.conf.all.route_localnet",
            "bridge.bridge-nf-call-iptables",
        ):
            await proxy.restores(f"sysctl net.{name}=0", f"sysctl net.{name}")


@pytest.mark.parametrize(("mode", "services"), [("nftables", SERVICE_RULES), ("iptables", NAT)])
async def test_packet_rules_return(tmp_path: Path, mode: str, services: str) -> None:
    async with watched(tmp_path, mode) as proxy:
        proxy.shell("iptables -t nat -N OTHER; iptables -t nat -X OTHER")  # This needs no report.
        await proxy.restores("iptables -F", FILTER)
        await proxy.restores("nft flush ruleset", FILTER, services, POLICY_RULES)
        await proxy.restores("iptables -F FORWARD", FILTER)
        table = "$(nft list tables inet | grep -o 'holdfast-policy-.')"
        await proxy.restores(f"nft flush map inet {table} ingress-ip", POLICY_RULES)


async def test_single_elements_and_rules_that_nft_has_changed_return(tmp_path: Path) -> None:
    async with watched(tmp_path, "nftables", EncryptionStage.PREPARING.text) as proxy:
        for prefix, name in (
            ("services", SERVICE_RULES),
            ("policy", POLICY_RULES),
            ("wireguard", WIREGUARD_RULES),
        ):
            for edit in (replace_a_rule, exchange_an_element):
                before = proxy.objects(prefix)
                command = json.dumps({"nftables": edit(before)})
                await proxy.restores(f"nft --json {shlex.quote(command)}", name)
                assert contents(proxy.objects(prefix)) == contents(before), command


def replace_a_rule(objects: list[dict]) -> list[dict]:
    rule = next(item["rule"] for item in objects if "rule" in item)
    return [{"replace": {"rule": rule | {"expr": [{"continue": None}]}}}]


def exchange_an_element(objects: list[dict]) -> list[dict]:
    """Exchange an address for another, so that the set is not left empty."""
    sets = (item.get("set") or item.get("map") or {} for item in objects)
    found = next(item for item in sets if re.search(r"10\.244\.\d", str(item.get("elem"))))
    place = {key: found[key] for key in ("family", "table", "name")}
    old = found["elem"][:1]
    new = json.loads(re.sub(r"10\.244\.\d", "10.245.9", json.dumps(old)))
    return [
        {"delete": {"element": place | {"elem": old}}},
        {"add": {"element": place | {"elem": new}}},
    ]


def contents(objects: list[dict]) -> list[str]:
    """Return the rules and the elements, without what differs between two equal tables."""
    parts = (fields for item in objects for fields in item.values())
    return sorted(
        str(part.get("expr") or sorted(map(str, part.get("elem", ()))))
        for part in parts
        if part.get("name") != "revision"
    )


async def test_rules_of_iptables_legacy_return(tmp_path: Path) -> None:
    for name in ("iptables", "iptables-save", "iptables-restore"):
        (tmp_path / name).symlink_to(shutil.which("xtables-legacy-multi"))
    async with watched(tmp_path, "iptables") as proxy:
        await proxy.restores("iptables -t nat -F", NAT)
        await proxy.restores("iptables -t nat -F", NAT)


async def test_the_settings_of_wireguard_return(tmp_path: Path) -> None:
    name = device.name_for(tmp_path)
    async with watched(tmp_path, "nftables", EncryptionStage.PREPARING.text) as proxy:
        await proxy.restores("nft flush table inet holdfast-wireguard", WIREGUARD_RULES)
        await proxy.restores("nft flush set inet holdfast-wireguard preparing-ip", WIREGUARD_RULES)
        await proxy.restores("ip rule del priority 72", "IPv4 routing rule 72")
        await proxy.restores("ip route flush table 72", "route to 0.0.0.0/0 in table 72")
        setting = f"sysctl net.ipv4.conf.{name}.rp_filter"
        await proxy.restores(f"{setting}=1", setting)

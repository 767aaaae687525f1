"""Test `holdfast up --node-cidr`, with which several clusters share a machine."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.cluster import conflicts, network, plan
from holdfast.cli.cluster.conflicts import HostInterface, HostRoute, HostState, NodeProcess
from holdfast.cli.cluster.settings import LocalClusterSettings, with_node_cidr

PLAIN = LocalClusterSettings(Path("/data/plain"))
EAST = LocalClusterSettings(
    Path("/data/east"),
    pod_cidr="10.241.0.0/16",
    service_cidr="10.101.0.0/16",
    node_cidr="10.89.1.0/24",
)
EAST_BRIDGE = HostInterface(network.bridge_name(EAST), (IPv4Address("10.89.1.1"),))


@pytest.mark.parametrize("nodes", [1, 3])
def test_only_control_nodes_run_on_the_host(nodes: int) -> None:
    specs = plan.processes(replace(EAST, nodes=nodes))
    (control,) = [spec for spec in specs if not spec.namespace]
    assert "10.89.1.1" in control.arguments
    assert network.node_ips(EAST, "node-1") == "10.89.1.11"


def test_each_cluster_has_its_own_ipv6_network() -> None:
    cidrs = {network.node_network(text, "IPv6").cidr for text in ("", "10.89.0.0/24", "0.0.0.0/24")}
    assert len(cidrs) == 3


@pytest.mark.parametrize(
    ("settings", "stored", "text", "message"),
    [
        (PLAIN, None, "10.89.0.0/16", "one IPv4 /24"),
        (PLAIN, None, "fd00::/64", "one IPv4 /24"),
        (PLAIN, None, "nonsense", "--node-cidr"),
        (PLAIN, None, "10.244.3.0/24", "overlap"),
        (PLAIN, PLAIN, "10.89.1.0/24", "cannot change"),
        (EAST, EAST, "10.89.2.0/24", "cannot change"),
        (replace(PLAIN, runtime="hollow"), None, "10.89.1.0/24", "needs --runtime containerd"),
    ],
)
def test_invalid_values_are_refused(settings, stored, text: str, message: str) -> None:
    with pytest.raises(ApiError, match=message):
        with_node_cidr(settings, stored, text)


def test_clusters_leave_each_other_alone() -> None:
    host = HostState(
        (NodeProcess("netproxy", PLAIN.data_dir, True), NodeProcess("node", EAST.data_dir, False)),
        (EAST_BRIDGE, HostInterface(plan.BRIDGE, (IPv4Address("10.244.0.1"),))),
    )
    for settings in (PLAIN, EAST):
        assert conflicts.conflict_messages(settings, host) == []
        assert conflicts.stale_bridges(settings, host) == []


def test_ranges_of_another_cluster_conflict() -> None:
    route = HostRoute(IPv4Network(EAST.pod_cidr), EAST_BRIDGE.name)
    host = HostState(links=(EAST_BRIDGE,), routes=(route,))
    pods, nodes = conflicts.conflict_messages(replace(EAST, data_dir=Path("/data/west")), host)
    assert "--pod-cidr" in pods
    assert "--node-cidr" in nodes

"""With encryption on, no pod traffic is visible between machines, whatever restarts or changes."""

from __future__ import annotations

import contextlib
import itertools
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.netproxy.wireguard import device
from tests.integration.networks import endpoint, flows
from tests.integration.networks.flows import TrafficFlows, marker_capture, staying_encrypted
from tests.integration.networks.workloads import (
    pod_ip,
    pod_log,
    serving_cluster,
    start_servers,
    wait_for_output,
)
from tests.machines.light.federations import federated_pair
from tests.machines.networks.captures import capturing
from tests.machines.networks.clusters import TIMEOUT, MachineNode, NetworkCluster
from tests.machines.networks.internet import blocked
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

ENCRYPT = ("network", "encryption", "wireguard", TIMEOUT)
LATE_S = 15.0
"""How long a restarted node runs without its netproxy."""


def wg_show(node: MachineNode, field: str) -> set[str]:
    """Return a field of the node's device. `wg show all` would list other namespaces' too."""
    name = device.name_for(node.directory)
    return set(node.machine.namespace.run("wg", "show", name, field).split())


def assert_all_visible(cluster: NetworkCluster, marked: TrafficFlows) -> None:
    with marker_capture(cluster) as capture:
        marked.wait()
    assert capture.matches.keys() >= marked.names


@pytest.mark.parametrize("topology", ["lan", "vpc"])
def test_connections_survive_switching_on_rotation_and_switching_off(
    topology: str, tmp_path: Path
) -> None:
    with serving_cluster(topology, tmp_path) as cluster:
        flows.start_database(cluster)
        writers = flows.start_writers(cluster, "plain")
        with flows.marked_flows(cluster) as marked:
            assert_all_visible(cluster, marked)
            cluster.holdfast(*ENCRYPT)
            with staying_encrypted(cluster, marked):
                writers.wait()
                old_keys = {key for node in cluster.nodes for key in wg_show(node, "public-key")}
                cluster.holdfast("network", "rotate-keys", TIMEOUT)
                until(
                    lambda: not any(old_keys & wg_show(node, "peers") for node in cluster.nodes),
                    "no node accepts an old key",
                )
                writers.wait()
                later_writers = flows.start_writers(cluster, "encrypted")
            cluster.holdfast("network", "encryption", "none", TIMEOUT)
            assert_all_visible(cluster, marked)
            writers.wait()
            later_writers.wait()


class TestFaults:
    """These run on the LAN, which would carry pod traffic in the clear."""

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NetworkCluster]:
        with serving_cluster("lan", tmp_path_factory.mktemp("faults")) as cluster:
            cluster.holdfast(*ENCRYPT)
            yield cluster

    @pytest.fixture(scope="class")
    @classmethod
    def marked(cls, cluster: NetworkCluster) -> Iterator[TrafficFlows]:
        with flows.marked_flows(cluster) as marked:
            yield marked

    def test_netproxy_restarts(self, cluster: NetworkCluster, marked: TrafficFlows) -> None:
        _, second, third = cluster.nodes
        with staying_encrypted(cluster, marked):
            second.netproxy.stop()
            third.netproxy.kill()
            marked.wait()
            cluster.start(second.netproxy, third.netproxy)

    def test_wireguard_go_is_killed(self, cluster: NetworkCluster, marked: TrafficFlows) -> None:
        node = cluster.nodes[2]
        if device.implementation(device.name_for(node.directory)) == "kernel":
            pytest.skip("this kernel has WireGuard")
        with staying_encrypted(cluster, marked):
            node.netproxy.pause()
            for process in node.processes():
                with contextlib.suppress(psutil.NoSuchProcess):
                    if process.name() == "wireguard-go":
                        process.kill()
            marked.wait("failed", "node-")
            node.netproxy.resume()

    def test_a_node_restarts(self, cluster: NetworkCluster, marked: TrafficFlows) -> None:
        node = cluster.nodes[2]
        with staying_encrypted(cluster, marked):
            node.power_off()
            marked.wait("failed", "node-2")
            cluster.start(node.containerd, node.agent)
            time.sleep(LATE_S)  # The agent may start the pods or wait, but nothing may leak.
            cluster.start(node.netproxy)

    def test_the_control_plane_stops(self, cluster: NetworkCluster, marked: TrafficFlows) -> None:
        netproxy = cluster.nodes[2].netproxy
        with staying_encrypted(cluster, marked):
            cluster.control.kill()
            try:
                marked.wait()
                netproxy.kill()
                cluster.start(netproxy)
                marked.wait()
            finally:
                cluster.start(cluster.control)

    def test_a_blocked_port_is_named(self, cluster: NetworkCluster, marked: TrafficFlows) -> None:
        relay, receiver, sender = cluster.network.machines
        text = f"UDP port {WIREGUARD_PORT} is blocked from {sender.name} to {receiver.name}"
        with staying_encrypted(cluster, marked), blocked(sender, receiver, "udp", WIREGUARD_PORT):
            marked.wait()  # The first node relays.
            wait_for_output(cluster, "check network", text)
            with blocked(relay, receiver, "udp", WIREGUARD_PORT):
                wait_for_output(cluster, f"why node {receiver.name}", text)
                assert text in cluster.refused("check", "network")


def test_a_removed_node_is_locked_out(tmp_path: Path) -> None:
    with serving_cluster("lan", tmp_path) as cluster, flows.marked_flows(cluster) as marked:
        cluster.holdfast(*ENCRYPT)
        marked.wait()
        *others, removed = cluster.nodes
        key = wg_show(removed, "public-key")
        assert all(key <= wg_show(node, "peers") for node in others)
        # It never learns of its removal, so it keeps its key, its peers and its pods.
        removed.agent.pause()
        removed.netproxy.pause()
        with marker_capture(cluster) as capture:
            cluster.holdfast("delete", "node", removed.name)
            until(lambda: not any(key & wg_show(node, "peers") for node in others), "no such peer")
            marked.wait("failed", "node-3")
            before = marked.count("answered")
            marked.wait("failed", "node-3")
            marked.wait("answered", "visitor")
        assert all(name.startswith("visitor") for name in marked.count("answered") - before)
        assert not capture.matches


def test_one_federated_cluster_turns_on_encryption_between_both() -> None:
    with federated_pair(grace_period_s=60) as pair:
        names: list[str] = []
        for member in pair.clusters:
            start_servers(member, [1])
        for member, other in itertools.permutations(pair.clusters):
            target = f"{pod_ip(other, 'web-1')}:{endpoint.PORT}"
            targets = flows.over_tcp_and_udp({member.name: target})
            flows.start_sender(member, "node-1", targets)
            names += targets
        marked = TrafficFlows(
            names, lambda: "".join(pod_log(member, "sender-node-1") for member in pair.clusters)
        )

        def visible_flows() -> set[str]:
            links = [(pair.wan, member.name) for member in pair.clusters]
            with capturing(links, flows.MARKED_FLOW) as capture:
                marked.wait()
            return set(capture.matches)

        assert visible_flows() == marked.names
        pair.west.holdfast(*ENCRYPT)
        assert not visible_flows()
        pair.west.holdfast("network", "rotate-keys", TIMEOUT)
        assert not visible_flows()

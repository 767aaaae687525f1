"""A cluster without network settings works on each of the five networks."""

from __future__ import annotations

import itertools
import json
import operator
from collections.abc import Iterator

import pytest

from tests.integration.networks import endpoint, flows
from tests.integration.networks.workloads import (
    NODE_PORT_BASE,
    POLL_S,
    SECURE_HOST,
    pod_ip,
    serving_cluster,
    wait_for_answers,
    wait_for_output,
)
from tests.integration.upgrades.database import cluster_ip
from tests.machines.light import journals
from tests.machines.networks import nat, topologies
from tests.machines.networks.clusters import NetworkCluster
from tests.support.ingress_world import key_pair
from tests.support.waiting import eventually, until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

SERVERS = ("web-1", "web-2", "web-3")
VXLAN_BYTES, WIREGUARD_BYTES = 50, 80
TRANSFER_BYTES = 100_000_000


def wait_for_all_pairs(cluster: NetworkCluster) -> None:
    expected = {f"{pod_ip(cluster, name)}:{endpoint.PORT}": name for name in SERVERS}
    for client in SERVERS:
        wait_for_answers(cluster, client, expected)


class OnEveryNetwork:
    """The tests for all networks. Each subclass has one cluster."""

    topology: str
    path: str
    mtu: int
    relayed: frozenset[str] = frozenset()
    """The pair of nodes between which the first node relays."""

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NetworkCluster]:
        with serving_cluster(cls.topology, tmp_path_factory.mktemp(cls.topology)) as cluster:
            wait_for_all_pairs(cluster)
            yield cluster

    def test_services_and_dns(self, cluster: NetworkCluster) -> None:
        expected = {cluster_ip(cluster, name): name for name in SERVERS}
        expected |= {f"{name}.default.svc.cluster.local": name for name in SERVERS}
        for machine in cluster.network.machines:
            expected[f"{machine.address}:{NODE_PORT_BASE + 2}"] = "web-2"
        for client in SERVERS:
            wait_for_answers(cluster, client, expected)

    def test_a_policy_tells_the_pods_of_other_nodes_apart(self, cluster: NetworkCluster) -> None:
        admitted = {"podSelector": {"matchLabels": {"app": "web-2"}}}
        spec = {"podSelector": {"matchLabels": {"app": "web-3"}}, "ingress": [{"from": [admitted]}]}
        kind = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
        targets = ("web-3", f"{pod_ip(cluster, 'web-3')}:{endpoint.PORT}")
        cluster.apply({**kind, "metadata": {"name": "web-3"}, "spec": spec})
        try:
            wait_for_answers(cluster, "web-1", dict.fromkeys(targets, "failed"))
            wait_for_answers(cluster, "web-2", dict.fromkeys(targets, "web-3"))
        finally:
            cluster.holdfast("delete", "networkpolicy", "web-3")
        wait_for_answers(cluster, "web-1", dict.fromkeys(targets, "web-3"))

    def test_100_mb_arrive_whole(self, cluster: NetworkCluster) -> None:
        write = f"head -c {TRANSFER_BYTES} /dev/urandom | tee /www/large | md5sum; wc -c /www/large"
        digest, _, size, _ = cluster.holdfast("exec", "web-2", "--", "sh", "-c", write).split()
        assert int(size) == TRANSFER_BYTES
        wait_for_answers(cluster, "web-3", {"web-2": "web-2"})
        read = "wget -qO- http://web-2/large | md5sum"
        assert cluster.holdfast("exec", "web-3", "--", "sh", "-c", read).split()[0] == digest

    def test_exec_and_logs(self, cluster: NetworkCluster) -> None:
        text = "more than one packet\n" * 10_000
        for name in SERVERS[1:]:
            assert cluster.holdfast("exec", "-i", name, "--", "cat", stdin=text) == text
            assert cluster.holdfast("logs", name) == "started\n"

    def test_https_on_the_public_address(self, cluster: NetworkCluster) -> None:
        ca, address = cluster.data_dir / "shop.crt", cluster.server.public_address
        ca.write_bytes(key_pair(SECURE_HOST)["tls.crt"])
        curl = ("curl", "-sf", "-m5", "--noproxy", "*", "--cacert", str(ca))
        target = ("--resolve", f"{SECURE_HOST}:443:{address}", f"https://{SECURE_HOST}/")
        visitor = cluster.network.visitor
        until(lambda: visitor.attempt(*curl, *target).stdout == "web-2\n", "HTTPS", poll_s=POLL_S)
        wait_for_output(cluster, "get ingress secure -o jsonpath={.status}", f'"{address}"')

    def test_check_network_shows_each_path(self, cluster: NetworkCluster) -> None:
        pairs = itertools.permutations((node.name for node in cluster.nodes), 2)
        expected = [
            (*pair, self.path, "node-1" if set(pair) == self.relayed else None, self.mtu, 0)
            for pair in pairs
        ]
        columns = operator.itemgetter("from", "to", "path", "relay", "mtu", "lossPercent")
        eventually(
            lambda: json.loads(cluster.holdfast("check", "network", "-o", "json"))["paths"],
            lambda paths: list(map(columns, paths)) == expected,
            f"the paths are {expected}",
        )


class TestLan(OnEveryNetwork):
    topology, path, mtu = "lan", "direct", 1500


class TestVpc(OnEveryNetwork):
    topology, path, mtu = "vpc", "vxlan", topologies.VPC_MTU - VXLAN_BYTES


class TestRented(OnEveryNetwork):
    topology, path, mtu = "rented", "vxlan", topologies.PRIVATE_MTU - VXLAN_BYTES


class TestVpn(OnEveryNetwork):
    topology, path, mtu = "vpn", "vxlan", topologies.VPN_MTU - VXLAN_BYTES


class TestHomes(OnEveryNetwork):
    topology, path, mtu = "homes", "wireguard", 1500 - WIREGUARD_BYTES
    relayed = frozenset({"node-2", "node-3"})

    def test_traffic_is_encrypted_by_default(self, cluster: NetworkCluster) -> None:
        with flows.marked_flows(cluster) as marked, flows.staying_encrypted(cluster, marked):
            cluster.holdfast("network", "rotate-keys")

    def test_metrics(self, cluster: NetworkCluster) -> None:
        for number in (2, 3):
            wait_for_output(cluster, "top pods", f"web-{number}")
            path = f"/api/v1/nodes/node-{number}/proxy/metrics/resource"
            assert f'pod="web-{number}"' in cluster.run("kubectl", "get", "--raw", path)

    def test_a_volume_moves_from_one_home_to_the_other(self, cluster: NetworkCluster) -> None:
        cluster.holdfast("cordon", "node-1", "node-3")
        journals.deploy(cluster)
        cluster.holdfast("uncordon", "node-1", "node-3")
        cluster.holdfast("volume", "move", journals.CLAIM, "--to=node-3")
        assert journals.ready_pod(cluster)["spec"]["nodeName"] == "node-3"
        (directory,) = journals.volume_directories(cluster)
        events = [event for event, _ in journals.starts_and_stops(directory)]
        assert events == ["start", "stop", "start"]
        cluster.holdfast("delete", "statefulset", "journal")

    def test_changed_public_addresses_heal(self, cluster: NetworkCluster) -> None:
        for number, machine in enumerate(cluster.network.machines[1:], 52):
            nat.change_public_address(cluster.network, machine, f"11.0.{number}.1")
        wait_for_all_pairs(cluster)

    def test_a_changed_lan_address_heals(self, cluster: NetworkCluster) -> None:
        machine = cluster.network.machines[1]
        nat.change_lan_address(machine, "192.168.1.52")
        wait_for_output(cluster, f"get node {machine.name} -o wide", machine.address)
        wait_for_all_pairs(cluster)
        wait_for_answers(cluster, "web-3", {f"{machine.address}:{NODE_PORT_BASE + 1}": "web-1"})

"""Measure pod-to-pod throughput over Holdfast's WireGuard, and over the same one set up by hand.

Each side has two machines on a LAN. By hand, a "pod" is a network namespace behind a bridge, and
the machines have no packet rules and run nothing else. The sides take turns with one TCP stream.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from typing import NamedTuple

from bench.results import emit
from tests.integration.networks import workloads
from tests.machines.bridges import Bridge
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace, command
from tests.machines.networks import nat, topologies, wireguard
from tests.machines.networks.clusters import cluster_on
from tests.machines.networks.internet import MachineNetwork
from tests.support.waiting import until

RUNS = 8
RUN_S = 4
MTU = 1420
"""What wg-quick chooses on a network with an MTU of 1500."""


class PodPair(NamedTuple):
    """Two pods on different machines."""

    client: Namespace
    server: Namespace
    server_address: str


@contextlib.contextmanager
def with_holdfast(network: MachineNetwork) -> Iterator[PodPair]:
    """Yield two pods of an encrypted cluster."""
    with cluster_on(network) as cluster:
        cluster.holdfast("network", "encryption", "wireguard")
        workloads.start_servers(cluster, (1, 2))
        address = workloads.pod_ip(cluster, "web-2")
        workloads.wait_for_answers(cluster, "web-1", {"web-2": "web-2"})
        client, server = (Namespace(network.directory.name, name) for name in ("web-1", "web-2"))
        for pod in (client, server):
            uid = cluster.holdfast("get", "pod", pod.place, "-o", "jsonpath={.metadata.uid}")
            command("ip", "netns", "attach", pod.name, str(cluster.processes_of(uid, b"pause")[0]))
        yield PodPair(client, server, address)


@contextlib.contextmanager
def by_hand(network: MachineNetwork) -> Iterator[PodPair]:
    """Yield two network namespaces whose machines route between them over WireGuard."""
    members, pods = [], []
    for number, machine in enumerate(network.machines):
        host, subnet = machine.namespace, f"10.244.{number}"
        host.run("sysctl", "net.ipv4.ip_forward=1")
        bridge, pod = Bridge(host, "pods"), network.add_namespace(f"pod-{number}")
        bridge.make(f"{subnet}.1/24")
        host.run("nft", "flush", "ruleset")
        nat.plug(bridge, pod, f"{subnet}.2")
        pod.ip("link", "set", "eth0", "mtu", str(MTU))
        pods.append(pod)
        members.append(wireguard.MeshMember(host, machine.address, f"{subnet}.0/24"))
    with wireguard.mesh(network.directory, members, MTU) as devices:
        for member, device in zip(members, devices, strict=True):
            member.namespace.ip("route", "add", "10.244.0.0/16", "dev", device)
        yield PodPair(pods[0], pods[1], "10.244.1.2")


def throughput(network: MachineNetwork, pair: PodPair) -> float:
    """Return the Mbit/s that arrive, without the first second."""
    server = Program(pair.server, ("iperf3", "--server"), network.directory / "iperf3.log")
    server.start()
    try:
        until(lambda: pair.server.run("ss", "-Hltn", "sport", "5201"), "iperf3 listens")
        flags = ("--json", "--omit=1", f"--time={RUN_S}", f"--client={pair.server_address}")
        report = json.loads(pair.client.run("iperf3", *flags))
    finally:
        server.kill()
    return float(report["end"]["sum_received"]["bits_per_second"]) / 1e6


def main() -> None:
    """Run the benchmark."""
    ours: list[float] = []
    theirs: list[float] = []
    with (
        topologies.lan(2) as first,
        topologies.lan(2) as second,
        with_holdfast(first) as holdfast_pods,
        by_hand(second) as manual_pods,
    ):
        sides = [(ours, first, holdfast_pods), (theirs, second, manual_pods)]
        for _ in range(RUNS):
            for results, network, pair in sides:
                results.append(throughput(network, pair))
            sides.reverse()
    emit("wireguard.holdfast", ours, "Mbit/s")
    emit("wireguard.by_hand", theirs, "Mbit/s")
    emit("wireguard.ratio", [a / b for a, b in zip(ours, theirs, strict=True)], "x")


if __name__ == "__main__":
    main()

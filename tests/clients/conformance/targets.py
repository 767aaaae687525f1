"""Create the clusters for the conformance tests: with `up`, on a test network, or with Ansible."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import DEFAULT_CLASS
from holdfast.cli.cluster import network, settings
from holdfast.node import cgroups
from tests.clients.conformance.groups import ZONES, E2eGroup
from tests.integration.ansible.playbooks import bundle, run_playbook
from tests.machines import sets
from tests.machines.namespaces import Namespace
from tests.machines.networks import topologies
from tests.machines.networks.clusters import cluster_on
from tests.machines.networks.topologies import TOPOLOGIES
from tests.support.cluster import Cluster, cluster

LOOP_DEVICES = 16
"""How many loop devices a test machine has, for the 12 tests of local volumes that each use one."""
POD_CPU_SHARES = 8 * 1024
OUTSIDE_ADDRESS = "198.51.100.2"
"""The address of the client outside the cluster. One test requires it to differ from the nodes'
addresses within the first 16 bits."""
_NOTRACK = f"""table ip client {{
    chain prerouting {{
        type filter hook prerouting priority raw
        ip saddr {OUTSIDE_ADDRESS} notrack
        ip daddr {OUTSIDE_ADDRESS} notrack
    }}
}}"""
"""Keeps the bridge's host from translating the client's packets, which br_netfilter shows to it."""


class ClusterUnderTest(NamedTuple):
    """A running cluster."""

    entering: Sequence[str]
    """The command prefix that runs a program on the cluster's network."""
    entering_outside: Sequence[str]
    """The same for a host that runs no netproxy. Only groups with a load balancer pool need one."""
    kubeconfig: Path
    nodes: Sequence[Namespace]
    """The network namespaces in which a containerd runs."""


ClusterFactory = Callable[[Path], contextlib.AbstractContextManager[ClusterUnderTest]]
"""Creates a cluster. When it ends, its logs are saved in the given directory, which must be new."""


def by_up(group: E2eGroup, nodes: int, flags: Sequence[str]) -> ClusterFactory:
    """Return a factory of local clusters for a group of tests. `flags` go to `holdfast up`."""

    @contextlib.contextmanager
    def local_cluster(logs: Path) -> Iterator[ClusterUnderTest]:
        with cluster() as instance, contextlib.ExitStack() as stack:
            instance.holdfast("up", "--detach", "--nodes", str(nodes), *group.up_flags, *flags)
            _raise_cpu_shares_of_pods()
            if group.annotations:
                instance.holdfast("annotate", "namespace", "kube-system", *group.annotations)
            _unmark_default_ingress_class(instance)
            if group.zoned:
                _label_zones(instance)
            kubeconfig = instance.data_dir / "admin.kubeconfig"
            home = instance.home
            outside = stack.enter_context(_outside_client(instance)) if group.outside else home
            try:
                yield ClusterUnderTest(
                    home.entering, outside.entering, kubeconfig, node_namespaces(instance)
                )
            finally:
                shutil.copytree(instance.data_dir / "logs", logs)

    return local_cluster


def on_network(topology: str, runtime: str = "") -> ClusterFactory:
    """Return a factory of clusters of three nodes on one of `TOPOLOGIES`.

    With `runtime`, one of `runtimes.NAMES`, a cluster is instead one node with that runtime.
    """

    @contextlib.contextmanager
    def networked(logs: Path) -> Iterator[ClusterUnderTest]:
        new_network = topologies.lan(1) if runtime else TOPOLOGIES[topology]()
        with new_network as machines, cluster_on(machines, logs, runtime) as instance:
            _unmark_default_ingress_class(instance)
            yield ClusterUnderTest(
                instance.home.entering,
                machines.visitor.entering,
                instance.data_dir / "admin.kubeconfig",
                [machine.namespace for machine in machines.machines],
            )

    return networked


def by_ansible(nodes: int, *, colocated: bool) -> ClusterFactory:
    """Return a factory of clusters on test machines, with one control node and `nodes` nodes.

    With `colocated`, the control node is one of those nodes, which saves a machine.
    """
    bundle()  # build the release archive once, before several threads need it

    @contextlib.contextmanager
    def installed(logs: Path) -> Iterator[ClusterUnderTest]:
        with sets.booted(control=1, nodes=nodes - colocated, same=colocated) as machines:
            installation = run_playbook(machines, "site")
            assert not installation.broken, installation.output
            lan, members = machines.lan, machines.members
            node_names = [member.name for member in members if "nodes" in member.groups]
            for name in node_names:
                machines.add_loop_devices(name, LOOP_DEVICES)
            namespaces = [lan.namespace(name) for name in node_names]
            kubeconfig = machines.directory / "admin.kubeconfig"
            try:
                yield ClusterUnderTest(lan.entering, lan.entering, kubeconfig, namespaces)
            finally:
                logs.mkdir()
                for member in members:
                    journal = machines.run(member.name, "journalctl", "--no-pager")
                    (logs / f"{member.name}.log").write_text(journal)

    return installed


def _raise_cpu_shares_of_pods() -> None:
    """Keep the suite's processes from starving the pods, whose probes would time out.

    Without systemd's slices, the kernel gives each session as much CPU time as the pods of all
    clusters get together. The last `down --purge` removes the cgroup.
    """
    pods = cgroups.MOUNT / "cpu" / "holdfast"
    if pods.parent.is_dir():
        pods.mkdir(exist_ok=True)
        (pods / "cpu.shares").write_text(str(POD_CPU_SHARES))


def _unmark_default_ingress_class(instance: Cluster) -> None:
    """Kubernetes' IngressClass tests assume that the cluster has no default class."""
    target = f"ingressclass/{gateway.CLASS_NAME}"
    instance.holdfast("wait", "--for=create", target)
    instance.holdfast("annotate", target, f"{DEFAULT_CLASS}-")


@contextlib.contextmanager
def _outside_client(instance: Cluster) -> Iterator[Namespace]:
    """Yield a host on the nodes' bridge that runs no netproxy.

    It finds a load balancer's address by ARP. The cluster's own host cannot stand in for it,
    because its netproxy sends such connections straight to a pod.
    """
    loaded = settings.load(instance.data_dir)
    assert loaded
    home, bridge = instance.home, network.bridge_name(loaded)
    client = Namespace(home.name, "client")
    client.make()
    try:
        home.ip("link", "add", "client", "type", "veth", "peer", "eth0", "netns", client.name)
        home.ip("link", "set", "client", "master", bridge, "up")
        home.ip("route", "add", OUTSIDE_ADDRESS, "dev", bridge)
        home.run("nft", _NOTRACK)
        client.ip("address", "add", OUTSIDE_ADDRESS, "dev", "eth0")
        client.ip("link", "set", "eth0", "up")
        client.ip("route", "add", f"{network.LAN}.0/24", "dev", "eth0")
        for node in node_namespaces(instance) if loaded.multi_node else ():
            node.ip("route", "add", OUTSIDE_ADDRESS, "dev", "eth0")
        yield client
    finally:
        home.attempt("ip", "link", "delete", "client")  # The kernel would do so only later.
        client.remove()


def _label_zones(instance: Cluster) -> None:
    for index, node in enumerate(instance.holdfast("get", "nodes", "-o", "name").split()):
        instance.holdfast("label", node, f"topology.kubernetes.io/zone=zone-{index % ZONES}")


def node_namespaces(instance: Cluster) -> list[Namespace]:
    """Return the network namespaces of a local cluster's nodes."""
    loaded = settings.load(instance.data_dir)
    assert loaded
    if not loaded.multi_node:
        return [instance.home]
    return [
        Namespace(*network.namespace_name(loaded, node).split("-", 1)) for node in loaded.node_names
    ]

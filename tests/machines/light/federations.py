"""Run two federated clusters with real containers, on two hosts with a router between them.

    east (10.89.1.0/24) --- wan --- west (10.89.2.0/24)

Each host is a network namespace in which `holdfast up --node-cidr` runs. The router's namespace
reaches both APIs, all pods and all Services, also while the clusters are cut off from each other.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace, command
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

UP_S = 600.0
_UPLINK = "hf-wan"
"""Its prefix makes a host forward the nodes' traffic unchanged, as it does between clusters."""
_CUTS = """
table ip cuts {
    set senders { type ifname; }
    chain forward {
        type filter hook forward priority 0
        iifname @senders drop
    }
}
"""


class MemberHost(Cluster):
    """The cluster `name` on its own host. `number` selects its address ranges."""

    def __init__(self, directory: Path, name: str, number: int) -> None:
        super().__init__(Namespace(directory.name, name), directory / name)
        self.name = name
        self.number = number
        self.node_cidr = f"10.89.{number}.0/24"
        self.pod_cidr = f"10.{240 + number}.0.0/16"
        self.service_cidr = f"10.{100 + number}.0.0/16"

    def node(self, name: str = "node-1") -> Namespace:
        """Return the network namespace of a node."""
        settings = LocalClusterSettings(self.data_dir)
        return Namespace(network.namespace_name(settings, name).removesuffix(f"-{name}"), name)

    def up(self, *flags: str) -> None:
        """Start the cluster, or resume it."""
        ranges = ("--pod-cidr", self.pod_cidr, "--service-cidr", self.service_cidr)
        argv = (HOLDFAST, "up", "--detach", "--node-cidr", self.node_cidr, *ranges, *flags)
        self.run(*argv, timeout_s=UP_S)


class ClusterPair:
    """Two clusters, of which `east` coordinates, and the router `wan` between them."""

    def __init__(self, directory: Path) -> None:
        self.wan = Namespace(directory.name, "wan")
        self.east = MemberHost(directory, "east", 1)
        self.west = MemberHost(directory, "west", 2)
        self.clusters = self.east, self.west

    def connect(self) -> None:
        """Create the hosts and the router."""
        self.wan.make()
        self.wan.run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
        self._nft(_CUTS)
        for member in self.clusters:
            host, link = member.home, f"198.18.{member.number}"
            host.make()
            peer = ("peer", "name", _UPLINK, "netns", host.name)
            self.wan.ip("link", "add", member.name, "type", "veth", *peer)
            for namespace, device, last in ((self.wan, member.name, 1), (host, _UPLINK, 2)):
                namespace.ip("address", "add", f"{link}.{last}/24", "dev", device)
                namespace.ip("link", "set", device, "up")
            host.ip("route", "add", "default", "via", f"{link}.1")
            for cidr in (member.node_cidr, member.pod_cidr, member.service_cidr):
                self.wan.ip("route", "add", cidr, "via", f"{link}.2")

    def federate(self, grace_period_s: int) -> None:
        """Make both clusters members, and wait until each node has routes to the other's pods."""
        self.east.holdfast("federation", "init", "east", "--grace-period", str(grace_period_s))
        target = self.east.holdfast("federation", "token")
        self.west.holdfast("federation", "join", "west", stdin=target)
        self.wait_for_routes()

    def wait_for_routes(self) -> None:
        """Wait until each node has a route to each node of the other cluster."""

        def has_routes(member: MemberHost, other: MemberHost) -> bool:
            count = len(list((other.data_dir / "nodes").iterdir()))
            return all(
                member.node(node.name).ip("route", "show", "root", other.pod_cidr).count("\n")
                == count
                for node in (member.data_dir / "nodes").iterdir()
            )

        until(
            lambda: has_routes(self.east, self.west) and has_routes(self.west, self.east),
            "routes between the clusters",
        )

    def cut(self, *senders: MemberHost) -> None:
        """Drop what these clusters send to the other one. Without arguments, drop both ways."""
        for member in senders or self.clusters:
            self._nft(f'add element ip cuts senders {{ "{member.name}" }}')

    def heal(self) -> None:
        """Remove all cuts."""
        self._nft("flush set ip cuts senders")

    def _nft(self, rules: str) -> None:
        command(*self.wan.entering, "nft", "-f", "-", stdin=rules)


@contextlib.contextmanager
def cluster_pair(
    east_flags: Sequence[str] = (), west_flags: Sequence[str] = ()
) -> Iterator[ClusterPair]:
    """Yield two running clusters that are not federated yet. The flags are passed to `up`."""
    with claim() as directory, ThreadPoolExecutor() as pool:
        pair = ClusterPair(directory)
        pair.connect()
        try:
            starts = pool.submit(pair.east.up, *east_flags), pool.submit(pair.west.up, *west_flags)
            wait(starts)
            for start in starts:
                start.result()
            yield pair
        finally:
            down = (HOLDFAST, "down", "--purge", "--grace-period", "0")
            list(pool.map(lambda member: member.attempt(*down, timeout_s=UP_S), pair.clusters))


@contextlib.contextmanager
def federated_pair(
    east_flags: Sequence[str] = (), west_flags: Sequence[str] = (), *, grace_period_s: int = 3
) -> Iterator[ClusterPair]:
    """Yield two federated clusters whose pods reach each other.

    A cluster counts as silent after `grace_period_s`. Raise it unless the test cuts one off.
    """
    with cluster_pair(east_flags, west_flags) as pair:
        pair.federate(grace_period_s)
        yield pair

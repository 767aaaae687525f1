"""The policies, pods and address groups of one node, and which of them changed since the last sync.

Addresses are checked and put into canonical form on the way in, because they end up in nft
commands. An invalid one is left out.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.rpc.v1.policies_pb2 import (
    AddressGroupChange,
    AddressGroupMember,
    NodePolicy,
    PolicyPod,
    PolicyUpdate,
)
from holdfast.api.values import node_addresses
from holdfast.netproxy.routes.desired import is_ipv6, pod_cidrs, router_address
from holdfast.system.network.ip_families import canonical_address

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.netproxy.config import NetproxyConfig

PROTOCOLS = ("TCP", "UDP", "SCTP")
PORT_MAX = 65535


@dataclass(frozen=True, slots=True)
class PolicySite:
    """The addresses of this node and its cluster, in either family."""

    pod_cidrs: tuple[str, ...] = ()
    """This node's pod ranges. An address in them is denied until the leader has sent its pod."""
    cluster_cidrs: tuple[str, ...] = ()
    """The cluster's pod and Service ranges, of which a pod may use only its own addresses."""
    dns_addresses: tuple[str, ...] = ()
    node_addresses: frozenset[str] = frozenset()
    """The addresses of all nodes. No pod may use one as its source address."""
    tunnel_port: int = 0
    """The UDP port on which nodes accept tunnelled pod traffic, or 0 if there is none."""
    routers: frozenset[tuple[str, str]] = frozenset()
    """A pair for each node and family: its router address and its InternalIP.

    The router address is the source of the node's own traffic through the tunnel.
    """


def site_of(
    config: NetproxyConfig,
    nodes: Collection[core.Node],
    tunnel_port: int,
    peer_ranges: Collection[str] = (),
) -> PolicySite:
    """Return the site of the proxy with this configuration, given all nodes of its cluster.

    `peer_ranges` are the pod ranges of other federated clusters, which no pod may send from.
    """
    own_nodes = [node for node in nodes if node.metadata.name == config.name]
    return PolicySite(
        pod_cidrs=tuple(
            cidr
            for node in own_nodes
            for family in config.families
            for cidr in pod_cidrs(node, family)
        ),
        cluster_cidrs=(*config.ranges, *peer_ranges),
        dns_addresses=(config.dns_address,) if config.dns_address else (),
        node_addresses=frozenset(
            address.address
            for node in nodes
            for address in node.status.addresses
            if address.type in ("InternalIP", "ExternalIP")
        ),
        tunnel_port=tunnel_port,
        routers=frozenset(pair for node in nodes for pair in _routers(node)),
    )


def _routers(node: core.Node) -> Iterator[tuple[str, str]]:
    addresses = node_addresses.internal_ips(node)
    for cidr in filter(None, node.spec.podCIDRs or [node.spec.podCIDR]):
        if in_family := [address for address in addresses if is_ipv6(address) == is_ipv6(cidr)]:
            yield router_address(cidr), in_family[0]


class GroupMember(NamedTuple):
    """A member of an address group. It has a protocol and a port only in a group of endpoints."""

    address: str
    protocol: str = ""
    port: int = 0


@dataclass(slots=True)
class PolicyChanges:
    """The keys of everything that was added, changed or removed."""

    site: bool = False
    policies: set[str] = field(default_factory=set)
    pods: set[str] = field(default_factory=set)
    members: dict[str, set[GroupMember]] = field(default_factory=lambda: defaultdict(set))
    """For each group, the members that either joined or left it."""


class PolicyState:
    """The desired state of one node. Read its attributes, and change them only through methods."""

    def __init__(self) -> None:
        self.active = False
        """Whether the cluster has any NetworkPolicy. If not, nothing is filtered."""
        self.site = PolicySite()
        self.policies: dict[str, NodePolicy] = {}
        self.pods: dict[str, PolicyPod] = {}
        self.groups: dict[str, set[GroupMember]] = {}
        self.veths: dict[str, str] = {}
        """The name of each pod's bridge port, by UID. A pod is missing until its port is found."""
        self._changes = PolicyChanges()

    def apply(self, update: PolicyUpdate) -> None:
        """Apply an update. One that was split into several messages must be merged first."""
        self.active = update.active
        replaces = update.complete or not update.active
        policies = {policy.name: policy for policy in update.policies}
        for name in self.policies.keys() - policies if replaces else update.removed_policies:
            self._set_policy(name, None)
        for name, policy in policies.items():
            self._set_policy(name, policy)

        uids = {pod.uid for pod in update.pods}
        for uid in self.pods.keys() - uids if replaces else update.removed_pods:
            self._set_pod(uid, None)
        for pod in update.pods:
            self._add_pod(pod)

        for group in list(self.groups) if replaces else update.removed_groups:
            self._changes.members[group] ^= self.groups.pop(group, set())
        for change in update.groups:
            self._change_group(change)

    def set_site(self, site: PolicySite) -> None:
        """Replace the addresses of the node and the cluster."""
        if site.dns_addresses != self.site.dns_addresses:
            self._changes.policies.update(self.policies)
        elif site.routers != self.site.routers:
            self._changes.policies.update(
                name
                for name, policy in self.policies.items()
                if any(rule.cidrs for rule in policy.ingress)
            )
        self._changes.site |= site != self.site
        self.site = site

    def bind_veths(self, ports: Mapping[str, Collection[str]]) -> None:
        """Match pods to bridge ports by their addresses.

        `ports` has all bridge ports, and for each unbound one the addresses behind it.

        A port belongs to its first pod for as long as both exist. A pod that may configure its own
        interface therefore gains nothing by adding another pod's address to it.
        """
        for uid in [uid for uid, veth in self.veths.items() if veth not in ports]:
            del self.veths[uid]
            self._changes.pods.add(uid)
        claimants = defaultdict(set)
        for veth, addresses in ports.items():
            for address in addresses:
                claimants[address].add(veth)
        candidates = {
            uid: {veth for address in pod.addresses for veth in claimants[address]}
            for uid, pod in self.pods.items()
            if uid not in self.veths
        }
        taken = set(self.veths.values())
        # Pods with a single candidate go first, so that fewer ports remain for pods with several.
        for uid in sorted(candidates, key=lambda uid: (len(candidates[uid]), uid)):
            if len(free := candidates[uid] - taken) == 1:
                taken |= free
                self.veths[uid] = free.pop()
                self._changes.pods.add(uid)

    def take_changes(self) -> PolicyChanges:
        """Return what changed since the previous call."""
        changes, self._changes = self._changes, PolicyChanges()
        if changes.policies:
            changes.pods.update(
                uid for uid, pod in self.pods.items() if changes.policies.intersection(pod.policies)
            )
        return changes

    def as_update(self) -> PolicyUpdate:
        """Return a complete update that reproduces the policies, pods and groups."""
        update = PolicyUpdate(
            complete=True,
            active=self.active,
            policies=self.policies.values(),
            pods=self.pods.values(),
        )
        for group, members in self.groups.items():
            added = update.groups.add(id=group).added
            for address, protocol, port in members:
                added.add(address=address, protocol=protocol, port=port)
        return update

    def _set_policy(self, name: str, policy: NodePolicy | None) -> None:
        if self.policies.get(name) == policy:
            return
        self._changes.policies.add(name)
        if policy is None:
            del self.policies[name]
        else:
            # Copy it, because a reference to a submessage would keep the whole update in memory.
            self.policies[name] = NodePolicy.FromString(policy.SerializeToString())

    def _add_pod(self, pod: PolicyPod) -> None:
        """Add or replace a pod, and take its addresses away from any other pod."""
        addresses = canonical_addresses(pod.addresses)
        for other in list(self.pods.values()):
            remaining = [address for address in other.addresses if address not in addresses]
            if other.uid != pod.uid and len(remaining) < len(other.addresses):
                self._set_pod(other.uid, _with_addresses(other, remaining))
        self._set_pod(pod.uid, _with_addresses(pod, addresses))

    def _set_pod(self, uid: str, pod: PolicyPod | None) -> None:
        before = self.pods.get(uid)
        if before == pod:
            return
        self._changes.pods.add(uid)
        if pod is None or before is None or pod.addresses != before.addresses:
            self.veths.pop(uid, None)  # Changed addresses mean that the pod has a new sandbox.
        if pod is None:
            del self.pods[uid]
        else:
            self.pods[uid] = pod

    def _change_group(self, change: AddressGroupChange) -> None:
        members = self.groups.setdefault(change.id, set())
        removed = _members(change.removed) & members
        members -= removed
        added = _members(change.added) - members
        members |= added
        self._changes.members[change.id] ^= removed ^ added


def canonical_addresses(texts: Iterable[str]) -> list[str]:
    """Return the valid addresses in canonical form, each once."""
    return list(dict.fromkeys(filter(None, map(canonical_address, texts))))


def _with_addresses(pod: PolicyPod, addresses: list[str]) -> PolicyPod:
    return PolicyPod(
        uid=pod.uid, addresses=addresses, policies=pod.policies, named_ports=pod.named_ports
    )


def _members(messages: Iterable[AddressGroupMember]) -> set[GroupMember]:
    members = set()
    for message in messages:
        if not (address := canonical_address(message.address)):
            continue
        if not message.protocol and not message.port:
            members.add(GroupMember(address))
        elif message.protocol in PROTOCOLS and 0 < message.port <= PORT_MAX:
            members.add(GroupMember(address, message.protocol, message.port))
    return members

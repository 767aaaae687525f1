"""Matches NetworkPolicies with pods, and maintains the members of the address groups.

The work is proportional to the size of a change. Selectors are indexed by namespace, and are
matched once for each distinct set of labels instead of once for each pod. Every change is recorded
in `changes`, from which `feeds` builds the nodes' updates.

The methods that change the index are generators that yield after each small piece of work, so that
the caller can pause. It must exhaust one before it starts the next.

A selector that requires a label value is filed under that value. Only the others, such as the empty
selector, are tried for every set of labels.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.objects import network_policy
from holdfast.api.selectors.labels import LabelSelector, Operator
from holdfast.control.features.networkpolicy import inputs
from holdfast.control.features.networkpolicy.inputs import (
    CompiledPolicy,
    GroupMember,
    GroupSelector,
    NetworkPod,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.networking.v1 import networking_pb2 as networking
    from holdfast.control.cache import CacheEntry
    from holdfast.control.store.commands import Key
    from holdfast.system.network.ip_families import IpRange

_Label = tuple[str, str]
RESOURCES = ("namespaces", "nodes", network_policy.RESOURCE, "pods")
"""The resources on which the rules depend, in the order in which they load fastest."""

MemberChanges = dict[GroupMember, bool]
"""The members that a group gained (True) or lost (False)."""


class SelectorIndex:
    """A set of named label selectors."""

    def __init__(self) -> None:
        self.selectors: dict[str, LabelSelector] = {}
        self._by_label: dict[_Label | None, set[str]] = {}
        self._filed_under: dict[str, list[_Label | None]] = {}

    def add(self, name: str, selector: LabelSelector) -> None:
        """Add a selector whose name is not in the index."""
        choices: list[list[_Label | None]] = [
            [(requirement.key, value) for value in requirement.values]
            for requirement in selector.requirements
            if requirement.operator is Operator.IN
        ] or [[None]]
        # Many selectors share a label such as app.kubernetes.io/instance, so use the requirement
        # under whose labels the fewest selectors are filed.
        labels = min(choices, key=self._filed_count)
        self.selectors[name], self._filed_under[name] = selector, labels
        for label in labels:
            self._by_label.setdefault(label, set()).add(name)

    def remove(self, name: str) -> None:
        """Remove a selector that is in the index."""
        del self.selectors[name]
        for label in self._filed_under.pop(name):
            multimaps.discard(self._by_label, label, name)

    def matching(self, labels: Mapping[str, str]) -> set[str]:
        """Return the names of the selectors that match the labels."""
        return {
            name
            for label in (None, *labels.items())
            for name in self._by_label.get(label, ())
            if self.selectors[name].matches(labels)
        }

    def _filed_count(self, labels: list[_Label | None]) -> int:
        return sum(len(self._by_label.get(label, ())) for label in labels)


def record_member_change(changes: MemberChanges, member: GroupMember, added: bool) -> None:
    """Record that a member was added or removed. Opposite changes cancel each other."""
    if changes.pop(member, None) is None:
        changes[member] = added


@dataclass(slots=True)
class PolicyIndexChanges:
    """What has changed in a `PolicyIndex`."""

    pods: dict[str, set[str]] = field(default_factory=dict)
    """The UIDs of the pods whose addresses, ports or policies may have changed, by node."""
    policies: set[str] = field(default_factory=set)
    """The names of the policies whose rules have changed."""
    groups: dict[str, MemberChanges] = field(default_factory=dict)
    """The changes of members, by group ID."""


@dataclass(slots=True, eq=False)
class _LabelSet:
    """The pods of a namespace that have the same labels, and the selectors that match them."""

    labels: dict[str, str]
    selected_by: set[str]
    policies: set[str]
    """Those of `selected_by` that are in force."""
    groups: set[str]
    pods: dict[str, IndexedPod] = field(default_factory=dict)  # by UID


@dataclass(slots=True, weakref_slot=True, eq=False)
class IndexedPod:
    """A pod in the index. A change of its addresses, labels or ports replaces this object."""

    pod: NetworkPod
    label_set: _LabelSet
    addresses: tuple[str, ...] = ()
    """The pod's addresses, except those that another pod of its node has taken over."""

    @property
    def policies(self) -> set[str]:
        """The names of the policies in force for the pod. Do not modify the set."""
        return self.label_set.policies


@dataclass(slots=True)
class _Namespace:
    """A namespace that exists, or that still has pods or policies."""

    labels: dict[str, str] = field(default_factory=dict)
    exists: bool = False
    label_sets: dict[frozenset[tuple[str, str]], _LabelSet] = field(default_factory=dict)
    policies: SelectorIndex = field(default_factory=SelectorIndex)
    groups: SelectorIndex = field(default_factory=SelectorIndex)
    """The pod selectors of the groups that cover this namespace."""


@dataclass(slots=True)
class _Group:
    """An address group: the addresses of the pods that a peer's selectors match."""

    selector: GroupSelector
    references: int = 0
    """The number of policies that refer to it."""
    members: Counter[GroupMember] = field(default_factory=Counter)
    """How many pods contribute each member. Pods of different nodes can report one address."""


def _scope(policy: CompiledPolicy) -> tuple[LabelSelector, bool, bool]:
    """Return the parts of a policy that decide which policies are in force for a pod."""
    return policy.pods, policy.is_baseline, policy.message.isolates_ingress


class PolicyIndex:
    """The cluster's policies, pods and address groups."""

    def __init__(self, pod_ranges: Sequence[IpRange] = ()) -> None:
        """Baseline policies admit every address outside the cluster's `pod_ranges`."""
        self._pod_ranges = pod_ranges
        self.policies: dict[str, CompiledPolicy] = {}
        """The policies by "namespace/name"."""
        self.changes = PolicyIndexChanges()
        """The changes since the caller last replaced this attribute."""
        self._sources: dict[str, networking.NetworkPolicy] = {}  # has the keys of `policies`
        self._namespaces: dict[str, _Namespace] = {}
        self._groups: dict[str, _Group] = {}
        self._gateway_addresses: dict[tuple[str, str], list[str]] = {}  # by group ID and node
        # The namespace selectors of the groups that select namespaces by label, by group ID.
        self._group_namespaces = SelectorIndex()
        self._pods: dict[tuple[str, str], IndexedPod] = {}  # by namespace and name
        self._nodes: dict[str, dict[str, IndexedPod]] = {}  # by node and UID
        self._claims: dict[str, list[IndexedPod]] = {}  # the pods that report each address

    def pod(self, namespace: str, name: str) -> IndexedPod | None:
        """Return a pod, or None if it does not exist or has no address on the pod network."""
        return self._pods.get((namespace, name))

    def pods_on(self, node: str) -> Mapping[str, IndexedPod]:
        """Return a node's pods by UID."""
        return self._nodes.get(node, {})

    def pods_at(self, address: str) -> list[IndexedPod]:
        """Return the pods that have this address. A node has at most one of them."""
        return [claim for claim in self._claims.get(address, ()) if address in claim.addresses]

    def isolates_pods_on(self, node: str) -> bool:
        """Return whether any policy selects a pod of the node."""
        return any(indexed.policies for indexed in self.pods_on(node).values())

    def members(self, group_id: str) -> Mapping[GroupMember, int]:
        """Return the members of a group that some policy refers to, as the keys of a mapping."""
        return self._groups[group_id].members

    def apply(self, key: Key, entry: CacheEntry | None) -> Iterator[None]:
        """Apply the new state of an object of one of `RESOURCES`. None means it was deleted."""
        if key.resource == "pods":
            pod = inputs.network_pod(entry.message, entry.created) if entry else None
            self._set_pod(key.namespace, key.name, pod)
        elif key.resource == "nodes":
            for group_id, addresses_of in inputs.NODE_GROUPS.items():
                self._set_gateway(group_id, key.name, addresses_of(entry.message) if entry else [])
        elif key.resource == "namespaces":
            labels = dict(entry.message.metadata.labels) if entry else None
            yield from self._set_namespace(key.name, labels)
        else:
            policy = entry.message if entry else None
            yield from self._set_policy(f"{key.namespace}/{key.name}", policy)
        self._prune_namespace(key.namespace or key.name)
        yield

    def _set_gateway(self, group_id: str, node: str, addresses: list[str]) -> None:
        old = self._gateway_addresses.pop((group_id, node), [])
        if addresses:
            self._gateway_addresses[group_id, node] = addresses
        if addresses != old and group_id in self._groups:
            self._count_gateway(group_id, addresses, True)
            self._count_gateway(group_id, old, False)

    def _count_gateway(self, group_id: str, addresses: list[str], added: bool) -> None:
        self._count(group_id, ((address, "", 0) for address in addresses), added)

    def _set_pod(self, namespace: str, name: str, pod: NetworkPod | None) -> None:
        old = self._pods.get((namespace, name))
        if old is not None and old.pod == pod:
            return
        if old is not None:
            self._remove_pod(old)
        if pod is not None:
            self._add_pod(pod)

    def _add_pod(self, pod: NetworkPod) -> None:
        namespace = self._namespace(pod.namespace)
        label_set = namespace.label_sets.get(pod.labels)
        if label_set is None:
            labels = dict(pod.labels)
            policies, groups = (
                namespace.policies.matching(labels),
                namespace.groups.matching(labels),
            )
            label_set = _LabelSet(labels, policies, self._in_force(policies), groups)
            namespace.label_sets[pod.labels] = label_set
        indexed = self._pods[pod.namespace, pod.name] = IndexedPod(pod, label_set)
        label_set.pods[pod.uid] = self._nodes.setdefault(pod.node, {})[pod.uid] = indexed
        for address in pod.addresses:
            self._claims.setdefault(address, []).append(indexed)
            self._assign(address, pod.node)

    def _remove_pod(self, indexed: IndexedPod) -> None:
        pod, label_set = indexed.pod, indexed.label_set
        for address in pod.addresses:
            self._set_ownership(indexed, address, False)
            self._claims[address].remove(indexed)
            self._assign(address, pod.node)
            if not self._claims[address]:
                del self._claims[address]
        del self._pods[pod.namespace, pod.name], label_set.pods[pod.uid]
        multimaps.discard(self._nodes, pod.node, pod.uid)
        if not label_set.pods:
            del self._namespaces[pod.namespace].label_sets[pod.labels]

    def _assign(self, address: str, node: str) -> None:
        """Give an address to one of the node's pods that report it.

        Pods of other nodes do not compete, or a node could take addresses away from them, which
        would violate invariant I9 in docs/ARCHITECTURE.md.
        """
        claims = [claim for claim in self._claims[address] if claim.pod.node == node]
        owner = max(claims, key=lambda claim: claim.pod.precedence, default=None)
        for claim in claims:
            self._set_ownership(claim, address, claim is owner)

    def _set_ownership(self, indexed: IndexedPod, address: str, owns: bool) -> None:
        if owns == (address in indexed.addresses):
            return
        others = tuple(other for other in indexed.addresses if other != address)
        indexed.addresses = tuple(sorted((*others, address))) if owns else others
        self._mark_changed(indexed.pod)
        for group_id in indexed.label_set.groups:
            self._count_members(group_id, indexed.pod, address, owns)

    def _mark_changed(self, pod: NetworkPod) -> None:
        self.changes.pods.setdefault(pod.node, set()).add(pod.uid)

    def _count_members(self, group_id: str, pod: NetworkPod, address: str, added: bool) -> None:
        self._count(group_id, self._groups[group_id].selector.members(pod, address), added)

    def _count(self, group_id: str, members: Iterable[GroupMember], added: bool) -> None:
        group = self._groups[group_id]
        for member in members:
            before = group.members[member]
            group.members[member] = after = before + (1 if added else -1)
            if not after:
                del group.members[member]
            if not before or not after:
                record_member_change(self.changes.groups.setdefault(group_id, {}), member, added)

    def _namespace(self, name: str) -> _Namespace:
        namespace = self._namespaces.get(name)
        if namespace is None:
            namespace = self._namespaces[name] = _Namespace()
            for group_id in self._group_namespaces.matching({}):
                namespace.groups.add(group_id, self._groups[group_id].selector.pods)
        return namespace

    def _prune_namespace(self, name: str) -> None:
        namespace = self._namespaces.get(name)
        if namespace and not (
            namespace.exists or namespace.label_sets or namespace.policies.selectors
        ):
            del self._namespaces[name]

    def _set_namespace(self, name: str, labels: dict[str, str] | None) -> Iterator[None]:
        namespace = self._namespace(name)
        before = namespace.labels
        namespace.exists, namespace.labels = labels is not None, labels or {}
        if namespace.labels == before:
            return
        groups_before = self._group_namespaces.matching(before)
        groups_after = self._group_namespaces.matching(namespace.labels)
        for group_id in groups_before ^ groups_after:
            yield from self._set_coverage(group_id, namespace, group_id in groups_after)
        if name == network_policy.DNS_NAMESPACE:
            for policy_name, policy in list(self._sources.items()):
                yield from self._set_policy(policy_name, policy)
                yield

    def _set_policy(self, name: str, policy: networking.NetworkPolicy | None) -> Iterator[None]:
        old, new = self.policies.pop(name, None), None
        self._sources.pop(name, None)
        if policy is not None:
            dns_namespace = self._namespaces.get(network_policy.DNS_NAMESPACE)
            dns_labels = dns_namespace.labels if dns_namespace else {}
            new = inputs.compile_policy(policy, dns_labels, self._pod_ranges)
            self.policies[name], self._sources[name] = new, policy
        if old == new:
            return
        self.changes.policies.add(name)
        # Acquire first, so that a group that both versions refer to is not built again.
        if new:
            for group_id, selector in new.groups.items():
                yield from self._acquire_group(group_id, selector)
        if old:
            for group_id in old.groups:
                yield from self._release_group(group_id)
        if old is None or new is None or _scope(old) != _scope(new):
            yield from self._select_pods(name, new)

    def _select_pods(self, name: str, policy: CompiledPolicy | None) -> Iterator[None]:
        namespace = self._namespace(name.partition("/")[0])
        if name in namespace.policies.selectors:
            namespace.policies.remove(name)
        if policy is not None:
            namespace.policies.add(name, policy.pods)
        for label_set in namespace.label_sets.values():
            selected = policy is not None and policy.pods.matches(label_set.labels)
            if selected != (name in label_set.selected_by):
                label_set.selected_by ^= {name}
            elif not selected:
                yield
                continue
            if (policies := self._in_force(label_set.selected_by)) != label_set.policies:
                label_set.policies = policies
                for indexed in label_set.pods.values():
                    self._mark_changed(indexed.pod)
                    yield
            yield

    def _in_force(self, names: set[str]) -> set[str]:
        """Return a pod's policies, without the baseline ones if another isolates its ingress."""
        ordinary = {name for name in names if not self.policies[name].is_baseline}
        is_isolated = any(self.policies[name].message.isolates_ingress for name in ordinary)
        return ordinary if is_isolated else set(names)

    def _acquire_group(self, group_id: str, selector: GroupSelector) -> Iterator[None]:
        group = self._groups.setdefault(group_id, _Group(selector))
        group.references += 1
        if group.references == 1:
            if not isinstance(selector.namespaces, str):
                self._group_namespaces.add(group_id, selector.namespaces)
            yield from self._set_coverage_everywhere(group_id, True)

    def _release_group(self, group_id: str) -> Iterator[None]:
        group = self._groups[group_id]
        group.references -= 1
        if not group.references:
            # The removals are recorded, because the group can return before a slow node drops it.
            yield from self._set_coverage_everywhere(group_id, False)
            if not isinstance(group.selector.namespaces, str):
                self._group_namespaces.remove(group_id)
            del self._groups[group_id]

    def _set_coverage_everywhere(self, group_id: str, covers: bool) -> Iterator[None]:
        """Add a group to all namespaces that it selects, or remove it from them."""
        if group_id in inputs.NODE_GROUPS:
            for (owner, _), addresses in self._gateway_addresses.items():
                if owner == group_id:
                    self._count_gateway(group_id, addresses, covers)
                    yield
            return
        namespaces = self._groups[group_id].selector.namespaces
        if isinstance(namespaces, str):
            yield from self._set_coverage(group_id, self._namespace(namespaces), covers)
            return
        for namespace in self._namespaces.values():
            if namespaces.matches(namespace.labels):
                yield from self._set_coverage(group_id, namespace, covers)
            yield

    def _set_coverage(self, group_id: str, namespace: _Namespace, covers: bool) -> Iterator[None]:
        """Add the matching pods of a namespace to a group, or remove them from it."""
        selector = self._groups[group_id].selector.pods
        if covers:
            namespace.groups.add(group_id, selector)
        else:
            namespace.groups.remove(group_id)
        for label_set in namespace.label_sets.values():
            if selector.matches(label_set.labels):
                label_set.groups ^= {group_id}
                for indexed in label_set.pods.values():
                    for address in indexed.addresses:
                        self._count_members(group_id, indexed.pod, address, covers)
                    yield
            yield
        yield

"""Turns the changes of the policy index into PolicyUpdates for each connected node.

A node's feed remembers what the node has received, and what has changed since. Changes are merged
until the next update is built, so a feed is never larger than the node's old and new rules
together, however slow its proxy is. A node receives only its own pods, the policies that select
them and the addresses in those policies' groups (invariant I9 in docs/ARCHITECTURE.md).

Call `distribute` after changing the index and before `update`. The generators yield after each
small piece of work. Until one is exhausted, neither the index nor the feeds may change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from holdfast.api.rpc.v1 import policies_pb2 as wire
from holdfast.control.features.networkpolicy.index import (
    MemberChanges,
    PolicyIndex,
    PolicyIndexChanges,
    record_member_change,
)
from holdfast.control.features.networkpolicy.inputs import CompiledPolicy, GroupMember
from holdfast.system.structures import multimaps

MESSAGE_BYTES = 64 << 10
"""An update continues in another message once it has about this size."""
ITEM_BYTES = 64
"""The estimated size of a group member, a name or a UID."""
MEMBERS_PER_STEP = 128


@dataclass(slots=True)
class _Feed:
    """What one node has received, and what has changed since."""

    is_new: bool = True
    pods: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The names of the policies that select each pod, by UID."""
    policies: dict[str, CompiledPolicy] = field(default_factory=dict)
    policy_references: Counter[str] = field(default_factory=Counter)
    """How many of `pods` each policy selects."""
    groups: set[str] = field(default_factory=set)
    group_references: Counter[str] = field(default_factory=Counter)
    """How many of `policies` refer to each group."""
    changed_pods: set[str] = field(default_factory=set)
    changed_policies: set[str] = field(default_factory=set)
    changed_groups: dict[str, MemberChanges] = field(default_factory=dict)


class _UpdateBuilder:
    """Spreads one update over messages of limited size."""

    def __init__(self, revision: int, complete: bool) -> None:
        self.messages = [wire.PolicyUpdate(revision=revision, complete=complete, active=True)]
        self._size_bytes = 0

    def reserve(self, size_bytes: int = ITEM_BYTES) -> wire.PolicyUpdate:
        """Return the message to which to add an item of this size."""
        last = self.messages[-1]
        if self._size_bytes >= MESSAGE_BYTES:
            last.continued = True
            last = wire.PolicyUpdate(revision=last.revision, complete=last.complete, active=True)
            self.messages.append(last)
            self._size_bytes = 0
        self._size_bytes += size_bytes
        return last

    def change_group(
        self, group_id: str, changes: list[GroupMember], added: bool
    ) -> Iterator[None]:
        """Add the members in `changes` to a group, or remove them unless `added` is true.

        An empty change is sent too, because it creates the group.
        """
        change = None
        for start in range(0, len(changes) or 1, MEMBERS_PER_STEP):
            members = changes[start : start + MEMBERS_PER_STEP]
            message = self.reserve(ITEM_BYTES * (1 + len(members)))
            if change is None or not message.groups:
                change = message.groups.add(id=group_id)
            add = change.added.add if added else change.removed.add
            for address, protocol, port in members:
                add(address=address, protocol=protocol, port=port)
            yield


class PolicyFeeds:
    """The feeds of the connected nodes."""

    def __init__(self, index: PolicyIndex) -> None:
        self.index = index
        self._feeds: dict[str, _Feed] = {}
        self._policy_nodes: dict[str, set[str]] = {}  # the nodes that have received each policy
        self._group_nodes: dict[str, set[str]] = {}  # the nodes that have received each group

    def open(self, node: str) -> None:
        """Start a node's feed, or start it over. Its next update holds all of the node's rules."""
        self.close(node)
        self._feeds[node] = _Feed()

    def close(self, node: str) -> None:
        """End a node's feed, if it has one."""
        feed = self._feeds.pop(node, None)
        if feed is not None:
            for name in feed.policies:
                multimaps.discard(self._policy_nodes, name, node)
            for group_id in feed.groups:
                multimaps.discard(self._group_nodes, group_id, node)

    def distribute(self, affected: set[str]) -> Iterator[None]:
        """Move the index's changes to the feeds, and add the nodes they concern to `affected`."""
        changes, self.index.changes = self.index.changes, PolicyIndexChanges()
        for node, uids in changes.pods.items():
            if (feed := self._feeds.get(node)) is not None:
                pods = self.index.pods_on(node)
                for uid in uids:
                    if uid in pods or uid in feed.pods:
                        feed.changed_pods.add(uid)
                    else:
                        feed.changed_pods.discard(uid)
                affected.add(node)
            yield
        for name in changes.policies:
            for node in self._policy_nodes.get(name, ()):
                self._feeds[node].changed_policies.add(name)
                affected.add(node)
                yield
        for group_id, members in changes.groups.items():
            if not members:
                continue
            for node in self._group_nodes.get(group_id, ()):
                unsent = self._feeds[node].changed_groups.setdefault(group_id, {})
                for count, (member, added) in enumerate(members.items()):
                    record_member_change(unsent, member, added)
                    if not count % MEMBERS_PER_STEP:
                        yield
                affected.add(node)

    def update(self, node: str, revision: int) -> Iterator[wire.PolicyUpdate | None]:
        """Yield None while building a node's next update, and then the update's messages.

        `revision` is the store revision that the index reflects.
        """
        feed = self._feeds[node]
        builder = _UpdateBuilder(revision, feed.is_new)
        if feed.is_new:
            feed.is_new, feed.changed_pods = False, set(self.index.pods_on(node))
        yield from self._add_pods(node, feed, builder)
        yield from self._add_policies(node, feed, builder)
        yield from self._add_groups(node, feed, builder)
        yield from builder.messages

    def _add_pods(self, node: str, feed: _Feed, builder: _UpdateBuilder) -> Iterator[None]:
        uids, feed.changed_pods = feed.changed_pods, set()
        pods = self.index.pods_on(node)
        for uid in sorted(uids):
            indexed, before = pods.get(uid), feed.pods.pop(uid, None)
            if indexed is not None and indexed.addresses:
                policies = feed.pods[uid] = tuple(sorted(indexed.policies))
                pod = wire.PolicyPod(uid=uid, addresses=indexed.addresses, policies=policies)
                for name, protocol, port in indexed.pod.named_ports:
                    pod.named_ports.add(name=name, protocol=protocol, port=port)
                builder.reserve(pod.ByteSize()).pods.append(pod)
            elif before is not None:
                builder.reserve().removed_pods.append(uid)
            feed.changed_policies.update(
                _move_references(feed.policy_references, before or (), feed.pods.get(uid, ()))
            )
            yield

    def _add_policies(self, node: str, feed: _Feed, builder: _UpdateBuilder) -> Iterator[None]:
        names, feed.changed_policies = feed.changed_policies, set()
        for name in sorted(names):
            old = feed.policies.pop(name, None)
            new = self.index.policies[name] if name in feed.policy_references else None
            if new is not None:
                feed.policies[name] = new
                self._policy_nodes.setdefault(name, set()).add(node)
                if new != old:
                    builder.reserve(new.message.ByteSize()).policies.append(new.message)
            elif old is not None:
                multimaps.discard(self._policy_nodes, name, node)
                builder.reserve().removed_policies.append(name)
            before, after = old.groups if old else (), new.groups if new else ()
            for group_id in _move_references(feed.group_references, before, after):
                feed.changed_groups.setdefault(group_id, {})
            yield

    def _add_groups(self, node: str, feed: _Feed, builder: _UpdateBuilder) -> Iterator[None]:
        groups, feed.changed_groups = feed.changed_groups, {}
        for group_id, changes in sorted(groups.items()):
            if group_id not in feed.group_references:
                if group_id in feed.groups:
                    feed.groups.remove(group_id)
                    multimaps.discard(self._group_nodes, group_id, node)
                    builder.reserve().removed_groups.append(group_id)
            elif group_id not in feed.groups:
                feed.groups.add(group_id)
                self._group_nodes.setdefault(group_id, set()).add(node)
                yield from builder.change_group(group_id, [*self.index.members(group_id)], True)
            else:
                for added in (False, True):
                    if members := [member for member, gained in changes.items() if gained is added]:
                        yield from builder.change_group(group_id, members, added)
            yield


def _move_references(
    references: Counter[str], before: Collection[str], after: Collection[str]
) -> list[str]:
    """Decrement the counts of the names in `before`, and increment those in `after`.

    Return the names that gained their first reference or lost their last.
    """
    changed = [name for name in after if name not in references]
    for name in after:
        references[name] += 1
    for name in before:
        references[name] -= 1
        if not references[name]:
            del references[name]
            changed.append(name)
    return changed

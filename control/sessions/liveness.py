"""The node failure detector: decides from heartbeats which nodes are lost.

A node that has sent no heartbeat for its limit (2 s, or more with a longer heartbeat interval) is
lost until it sends one again. A node that closed its session is treated differently. A dead or
partitioned machine cannot close a session, so a closed one means that only the agent has stopped,
and that the pods keep running. Such a node is absent (it gets no new pods) for `AGENT_GONE_S`, and
lost after that. A node that announced a shutdown is lost at once. A node that stays lost until its
fencing lease has certainly run out is expired, and its self-fencing pods (those that must never run
twice) may then start elsewhere.

A node is quiet once it has missed one heartbeat, and silent once it is over its limit. If all nodes
are quiet at once, or more than 30 % of them (at least three), the leader's own link is the more
likely cause, and failure detection is suspended. The silent nodes are then only suspected, which
makes them NotReady without affecting their pods. A suspension lasts at most `SUSPENDED_S_MAX`, but
has no limit while all nodes are quiet. A node that other nodes cannot reach either is lost
regardless. After a suspension, or a stall of the leader's own event loop, every node gets time for
another heartbeat.

A heartbeat costs two dictionary writes. All nodes share one heap of deadlines. When an entry is
due and the node has sent a heartbeat meanwhile, the entry is pushed again with the new deadline.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections import deque
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.objects import unreachable
from holdfast.api.objects.storage import fencing

SILENT_S = float(unreachable.GRACE_PERIOD_S)
"""The default for how long a node may send no heartbeat before it is lost."""
INTERVAL_S_MIN = 0.5
HEARTBEATS_PER_S_MAX = 1000
INTERVALS_SILENT = 2.5
"""A node's limit is at least this many heartbeat intervals."""
INTERVALS_QUIET = 1.5
"""After this many intervals without a heartbeat, one is missing and the node counts as quiet."""
QUIET_SHARE_MAX = 0.3
"""Failure detection is suspended if more than this fraction of the nodes are quiet."""
QUIET_MIN = 3
"""The fewest quiet nodes that suspend failure detection, unless all nodes are quiet."""
SUSPENDED_S_MAX = 30.0
SMALL_CLUSTER_NODES = 50
"""Up to this cluster size, silent nodes are suspected at once during a suspension."""
AGENT_GONE_S = 30.0
"""How long an agent that stopped on a live machine has to restart and adopt its pods."""
STALL_S = 1.0
"""A longer gap between two evaluations means that the leader's own event loop stalled."""
GRACE_S = 10.0
"""How long a node that has had no session in this term has to find the leader."""
GRACE_INTERVALS = 5
"""The grace period is at least this many heartbeat intervals, so it grows with the cluster.

A new leader needs a few milliseconds for each node that reconnects.
"""


def interval_s(nodes: int) -> float:
    """Return the heartbeat interval that keeps this many nodes within 1,000 heartbeats a second.

    It grows by doubling so that it rarely changes, because every agent must be notified.
    """
    interval = INTERVAL_S_MIN
    while nodes > interval * HEARTBEATS_PER_S_MAX:
        interval *= 2
    return interval


def limit_s(assigned_interval_s: float, silent_s: float = SILENT_S) -> float:
    """Return how long a node with this heartbeat interval may be silent."""
    return max(silent_s, assigned_interval_s * INTERVALS_SILENT)


class NodeLiveness(StrEnum):
    """The leader's assessment of a node."""

    EXPECTED = "expected"  # no heartbeat yet in this term, so nothing is known
    PRESENT = "present"
    ABSENT = "absent"  # its agent is gone but its machine is not; pods keep running
    SUSPECTED = "suspected"  # silent, but perhaps because of the leader; pods are left alone
    LOST = "lost"
    EXPIRED = "expired"  # lost, and its fencing lease has run out


AWAY = (NodeLiveness.ABSENT, NodeLiveness.SUSPECTED, NodeLiveness.LOST, NodeLiveness.EXPIRED)
"""The states of a node whose heartbeats have stopped."""
GIVEN_UP = (NodeLiveness.LOST, NodeLiveness.EXPIRED)
"""The states of a node that has been declared lost."""


class LivenessChanges(NamedTuple):
    """The nodes whose state changed in one evaluation, in the order of their deadlines."""

    lost: tuple[str, ...]
    absent: tuple[str, ...]
    suspended: bool
    """Whether failure detection is suspended because many nodes are quiet."""
    expired: tuple[str, ...] = ()
    suspected: tuple[str, ...] = ()
    """The nodes that became suspected."""
    held: tuple[str, ...] = ()
    """The nodes that have just exceeded their limit, but are spared by the suspension."""


@dataclass(slots=True)
class _Node:
    """The monitor's state for one node."""

    heartbeat_at: float
    limit_s: float
    """How long after its last heartbeat the node is lost."""
    quiet_s: float
    """How long after its last heartbeat the node counts as quiet."""
    due: float = 0.0
    """The time of the node's only valid entry in the heap or, if it is lost, in `_expiring`."""
    state: NodeLiveness = NodeLiveness.EXPECTED
    closed: bool = False
    """Whether the node closed its session, which shows that its machine was still alive."""
    held: bool = False
    """Whether it exceeded its limit during a suspension."""
    certain: bool = False
    """Whether there is evidence besides its silence, so that a suspension does not protect it."""


@dataclass(slots=True)
class LivenessMonitor:
    """Tracks the last heartbeat of every known node. All times come from one monotonic clock."""

    silent_s: float = SILENT_S
    """How long a node may send no heartbeat, unless its heartbeat interval requires more."""
    _nodes: dict[str, _Node] = field(default_factory=dict)
    _deadlines: list[tuple[float, str]] = field(default_factory=list)
    _postponed: list[str] = field(default_factory=list)
    """The nodes that are over their limit during a suspension, in deadline order."""
    _expiring: deque[tuple[float, str]] = field(default_factory=deque)
    """When the lease of each lost node runs out, in that order."""
    _evaluated_at: float | None = None
    _suspended_since: float | None = None

    def expect(self, name: str, now: float, nodes: int = 0) -> None:
        """Start tracking a Node, which is lost unless it sends a heartbeat in its grace period.

        `nodes` is the number of nodes that have to find the leader at the same time.
        """
        if name not in self._nodes:
            connecting_s = max(GRACE_S, GRACE_INTERVALS * interval_s(nodes))
            grace_s = max(connecting_s, self.silent_s)
            node = self._nodes[name] = _Node(now, grace_s, connecting_s / 2)
            self._set_deadline(name, node, now + grace_s)

    def forget(self, name: str) -> None:
        """Stop tracking a deleted Node. Its heap entry is dropped when it is due."""
        self._nodes.pop(name, None)

    def record_heartbeat(self, name: str, assigned_interval_s: float, now: float) -> bool:
        """Record a heartbeat or a new session, and return whether the node had been away."""
        node = self._nodes.get(name)
        if node is None:
            self.expect(name, now)
            node = self._nodes[name]
        node.heartbeat_at = now
        node.limit_s = limit_s(assigned_interval_s, self.silent_s)
        node.quiet_s = assigned_interval_s * INTERVALS_QUIET
        was_away = node.state in AWAY
        node.state = NodeLiveness.PRESENT
        node.closed = node.held = node.certain = False
        if was_away or node.due > now + node.limit_s:
            self._set_deadline(name, node, now + node.limit_s)
        return was_away

    def closed(self, name: str) -> None:
        """Record that the node closed its session."""
        node = self._nodes.get(name)
        if node is not None:
            node.closed = True

    def left(self, name: str, now: float) -> None:
        """Record that the node announced the shutdown of its machine."""
        node = self._nodes.get(name)
        if node is not None:
            node.limit_s, node.certain = 0.0, True
            self._set_deadline(name, node, now)

    def confirm(self, name: str) -> None:
        """Confirm a silent node's failure, because other nodes cannot reach it either.

        The next evaluation declares it lost even if failure detection is suspended.
        """
        node = self._nodes.get(name)
        if node is not None and node.held:
            node.certain = True

    def state_of(self, name: str) -> NodeLiveness:
        """Return the node's current state. An unknown node is EXPECTED."""
        node = self._nodes.get(name)
        return NodeLiveness.EXPECTED if node is None else node.state

    def is_responsive(self, name: str, now: float) -> bool:
        """Return whether the node is present and none of its heartbeats is overdue."""
        node = self._nodes.get(name)
        if node is None or node.state is not NodeLiveness.PRESENT:
            return False
        return now - node.heartbeat_at <= node.quiet_s

    def deadline(self) -> float | None:
        """Return the earliest time at which a node can exceed its limit, or None."""
        return self._deadlines[0][0] if self._deadlines else None

    def evaluate(self, now: float) -> LivenessChanges:
        """Evaluate the nodes whose deadline has passed, and return the changes.

        Call this at each deadline and more often than every `STALL_S`. A longer gap is treated as a
        stall of the leader, which gives all nodes more time.
        """
        if self._evaluated_at is not None and now - self._evaluated_at > STALL_S:
            self._forgive_stall(now)
        self._evaluated_at = now
        expired = self._mark_expired(now)
        silent, absent = self._find_silent(now)
        lost = [name for name in silent if self._nodes[name].certain]
        silent = [name for name in silent if not self._nodes[name].certain]
        self._mark_lost(lost, now)
        suspended_before = self._suspended_since is not None
        if self._update_suspension(silent, now):
            return LivenessChanges(tuple(lost), absent, True, expired, *self._hold(silent, now))
        self._postponed = []
        if suspended_before and self._suspended_since is None:
            # The link is back, and the remaining nodes' heartbeats are on their way.
            self._forgive_stall(now)
            for name in silent:
                node = self._nodes[name]
                self._set_deadline(name, node, node.heartbeat_at + node.limit_s)
            silent = []
        self._mark_lost(silent, now)
        return LivenessChanges((*lost, *silent), absent, False, expired)

    def _mark_lost(self, names: list[str], now: float) -> None:
        for name in names:
            node = self._nodes[name]
            node.state, node.due = NodeLiveness.LOST, now + fencing.FENCED_AFTER_S
            self._expiring.append((node.due, name))

    def _hold(self, silent_nodes: list[str], now: float) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Postpone declaring silent nodes lost while failure detection is suspended.

        Return the newly suspected nodes, and those postponed (held) for the first time. In a large
        cluster they are suspected only after GRACE_S: the leader may be overloaded, and rewriting
        every Node would make that worse.
        """
        self._postponed = silent_nodes
        wait_s = 0.0 if len(self._nodes) <= SMALL_CLUSTER_NODES else GRACE_S
        suspected, postponed = [], []
        for name in silent_nodes:
            node = self._nodes[name]
            if not node.held:
                node.held = True
                postponed.append(name)
            if node.state is not NodeLiveness.SUSPECTED and now - node.heartbeat_at >= wait_s:
                node.state = NodeLiveness.SUSPECTED
                suspected.append(name)
        return tuple(suspected), tuple(postponed)

    def _set_deadline(self, name: str, node: _Node, due: float) -> None:
        node.due = due
        heapq.heappush(self._deadlines, (due, name))

    def _mark_expired(self, now: float) -> tuple[str, ...]:
        """Mark and return the lost nodes whose lease has run out since the last call."""
        expired = []
        while self._expiring and self._expiring[0][0] <= now:
            due, name = self._expiring.popleft()
            node = self._nodes.get(name)
            if node is not None and node.due == due and node.state is NodeLiveness.LOST:
                node.state = NodeLiveness.EXPIRED
                expired.append(name)
        return tuple(expired)

    def _find_silent(self, now: float) -> tuple[list[str], tuple[str, ...]]:
        """Return the nodes that are over their limit, and those that have just become absent.

        Absent nodes and nodes with a newer heartbeat go back on the heap.
        """
        overdue = self._postponed
        while self._deadlines and self._deadlines[0][0] <= now:
            due, name = heapq.heappop(self._deadlines)
            node = self._nodes.get(name)
            if node is not None and node.due == due and node.state not in GIVEN_UP:
                overdue.append(name)
        silent, absent = [], []
        for name in dict.fromkeys(overdue):
            node = self._nodes.get(name)
            if node is None:
                continue
            limit_at = node.heartbeat_at + node.limit_s
            gone_at = node.heartbeat_at + max(node.limit_s, AGENT_GONE_S)
            if limit_at > now:
                self._set_deadline(name, node, limit_at)
            elif node.closed and gone_at > now:
                node.state = NodeLiveness.ABSENT
                absent.append(name)
                self._set_deadline(name, node, gone_at)
            else:
                silent.append(name)
        return silent, tuple(absent)

    def _update_suspension(self, silent_nodes: list[str], now: float) -> bool:
        """Return whether failure detection is suspended now, and record when that began."""
        monitored = (
            [n for n in self._nodes.values() if n.state not in GIVEN_UP] if silent_nodes else []
        )
        quiet = sum(now - node.heartbeat_at > node.quiet_s for node in monitored)
        all_quiet = 0 < quiet == len(monitored)
        if not all_quiet and (quiet < QUIET_MIN or quiet <= QUIET_SHARE_MAX * len(monitored)):
            self._suspended_since = None
            return False
        if self._suspended_since is None:
            self._suspended_since = now
        return all_quiet or now - self._suspended_since < SUSPENDED_S_MAX

    def _forgive_stall(self, now: float) -> None:
        """Extend all deadlines after the leader stalled, since heartbeats may be waiting unread."""
        for node in self._nodes.values():
            node.heartbeat_at = max(node.heartbeat_at, now - node.quiet_s)

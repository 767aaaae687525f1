"""Tests for the monitor that decides from heartbeats which nodes are lost.

A silent node is "lost". A node whose agent closed its connection (its session) is only "absent" at
first, because its pods keep running. If many nodes fall silent at once, failure detection is
suspended and they are only "suspected". A lost node is "expired" once its fencing lease has run
out, so that its self-fencing pods have certainly stopped.

The tests also cover recovery and pauses of the leader itself. A property test compares the
monitor's heap of deadlines with a plain scan.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.objects.storage import fencing
from holdfast.control.sessions.liveness import (
    AGENT_GONE_S,
    GIVEN_UP,
    GRACE_S,
    INTERVAL_S_MIN,
    SUSPENDED_S_MAX,
    LivenessChanges,
    LivenessMonitor,
    NodeLiveness,
    interval_s,
    limit_s,
)
from holdfast.node.fencing import protocol

HEARTBEAT_S = INTERVAL_S_MIN


class MonitoredNodes:
    """Nodes that send heartbeats unless they are in `dead`. The monitor runs every 0.1 s.

    `lost` lists the nodes that the monitor declared lost, and `back` those that it saw recover.
    """

    def __init__(self, nodes: int) -> None:
        self.now = 0.0
        self.monitor = LivenessMonitor()
        self.names = [f"n{number}" for number in range(nodes)]
        self.dead: set[str] = set()
        self.lost: list[str] = []
        self.back: list[str] = []
        self.suspended = False

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds * 10)):
            self.now += 0.1
            for number, name in enumerate(self.names):
                heartbeat_due = round(self.now * 10) % 5 == number % 5
                if (
                    heartbeat_due
                    and name not in self.dead
                    and self.monitor.record_heartbeat(name, HEARTBEAT_S, self.now)
                ):
                    self.back.append(name)
            changes = self.monitor.evaluate(self.now)
            self.lost += changes.lost
            self.suspended = changes.suspended


def test_a_node_that_closed_its_session_is_absent_and_lost_only_much_later() -> None:
    cluster = MonitoredNodes(20)
    cluster.run(5)
    cluster.dead = {"n3"}
    cluster.monitor.closed("n3")
    cluster.run(AGENT_GONE_S - 1)
    assert not cluster.lost
    assert cluster.monitor.state_of("n3") is NodeLiveness.ABSENT
    cluster.run(2)
    assert cluster.lost == ["n3"]


def test_a_node_whose_machine_goes_down_is_lost_at_once() -> None:
    cluster = MonitoredNodes(4)
    cluster.run(5)
    cluster.dead = {"n1", "n2", "n3"}  # Enough to suspend evaluation if they were only silent.
    for name in cluster.dead:
        cluster.monitor.left(name, cluster.now)  # The node announces its machine's shutdown.
    cluster.run(0.1)
    assert sorted(cluster.lost) == ["n1", "n2", "n3"]
    cluster.dead = set()
    cluster.run(1)
    assert sorted(cluster.back) == ["n1", "n2", "n3"]


def test_an_agent_that_reconnects_is_present_again() -> None:
    cluster = MonitoredNodes(20)
    cluster.run(5)
    cluster.dead = {"n3"}
    cluster.monitor.closed("n3")
    cluster.run(5)
    cluster.dead = set()
    cluster.run(1)
    assert cluster.back == ["n3"]
    assert cluster.monitor.state_of("n3") is NodeLiveness.PRESENT
    cluster.dead = {"n3"}  # This time it does not close its session.
    cluster.run(3)
    assert cluster.lost == ["n3"]


def test_node_that_sends_heartbeats_is_never_lost() -> None:
    cluster = MonitoredNodes(20)
    cluster.run(60)
    assert not cluster.lost
    assert len(cluster.monitor._deadlines) <= 20


def test_a_silent_node_is_lost_after_two_seconds_once() -> None:
    cluster = MonitoredNodes(20)
    cluster.run(5)
    cluster.dead = {"n3"}
    cluster.run(1.4)
    assert not cluster.lost
    cluster.run(0.8)
    assert cluster.lost == ["n3"]
    assert cluster.monitor.state_of("n3") is NodeLiveness.LOST
    cluster.run(30)
    assert cluster.lost == ["n3"]


def test_lost_node_that_sends_a_heartbeat_is_present_again() -> None:
    cluster = MonitoredNodes(5)
    cluster.run(5)
    cluster.dead = {"n3"}
    cluster.run(5)
    cluster.dead = set()
    cluster.run(5)
    assert cluster.back == ["n3"]
    assert cluster.monitor.state_of("n3") is NodeLiveness.PRESENT
    cluster.dead = {"n3"}
    cluster.run(5)
    assert cluster.lost == ["n3", "n3"]


@pytest.mark.parametrize(("nodes", "dead"), [(2, 1), (3, 2), (10, 3), (100, 30)])
def test_few_silent_nodes_are_marked_lost(nodes: int, dead: int) -> None:
    cluster = MonitoredNodes(nodes)
    cluster.run(5)
    cluster.dead = set(cluster.names[:dead])
    cluster.run(3)
    assert set(cluster.lost) == cluster.dead


@pytest.mark.parametrize(("nodes", "dead"), [(10, 4), (100, 31), (5, 4)])
def test_many_silent_nodes_suspend_evaluation_for_a_while(nodes: int, dead: int) -> None:
    cluster = MonitoredNodes(nodes)
    cluster.run(5)
    cluster.dead = set(cluster.names[:dead])
    cluster.run(SUSPENDED_S_MAX)
    assert cluster.suspended
    assert not cluster.lost
    cluster.run(3)
    assert set(cluster.lost) == cluster.dead
    assert not cluster.suspended


@pytest.mark.parametrize("nodes", [1, 2, 3])
def test_nodes_are_suspected_but_not_lost_while_all_are_silent(nodes: int) -> None:
    cluster = MonitoredNodes(nodes)
    cluster.run(5)
    cluster.dead = set(cluster.names)
    cluster.run(2.5)
    assert {cluster.monitor.state_of(name) for name in cluster.names} == {NodeLiveness.SUSPECTED}
    cluster.run(300)
    assert cluster.suspended
    assert not cluster.lost
    cluster.dead = set(cluster.names[1:])
    cluster.run(5)
    assert sorted(cluster.lost) == cluster.names[1:]
    assert cluster.back == ["n0"]


@pytest.mark.parametrize("nodes", [3, 60])
def test_new_leader_without_heartbeats_suspects_every_node(nodes: int) -> None:
    cluster = MonitoredNodes(nodes)
    cluster.dead = set(cluster.names)
    for name in cluster.names:
        cluster.monitor.expect(name, 0.0)
    cluster.run(GRACE_S + 0.5)
    assert {cluster.monitor.state_of(name) for name in cluster.names} == {NodeLiveness.SUSPECTED}
    assert not cluster.lost


def test_a_suspension_does_not_protect_a_node_that_its_peers_cannot_reach() -> None:
    cluster = MonitoredNodes(10)
    cluster.run(5)
    cluster.dead = set(cluster.names[:6])
    cluster.run(3)
    cluster.monitor.confirm("n0")  # Other nodes cannot reach it either.
    cluster.monitor.confirm("n9")  # It sends heartbeats, so a late probe result is ignored.
    cluster.run(1)
    assert cluster.lost == ["n0"]


def test_the_grace_period_can_be_changed() -> None:
    cluster = MonitoredNodes(2)
    cluster.monitor = LivenessMonitor(silent_s=40)
    cluster.run(5)
    cluster.dead = {"n1"}
    cluster.run(39)
    assert cluster.monitor.state_of("n1") is NodeLiveness.PRESENT
    cluster.run(2)
    assert cluster.lost == ["n1"]


def test_suspension_limit_resets_when_the_link_recovers() -> None:
    cluster = MonitoredNodes(10)
    cluster.run(5)
    for _ in range(3):
        cluster.dead = set(cluster.names[:6])
        cluster.run(SUSPENDED_S_MAX - 5)
        cluster.dead = set()
        cluster.run(5)
    assert not cluster.lost
    assert {cluster.monitor.state_of(name) for name in cluster.names} == {NodeLiveness.PRESENT}


def test_pause_of_the_leader_does_not_count_as_missed_heartbeats() -> None:
    cluster = MonitoredNodes(2)
    cluster.run(5)
    cluster.now += 30
    assert cluster.monitor.evaluate(cluster.now) == LivenessChanges((), (), False)
    cluster.run(10)
    assert not cluster.lost
    cluster.now += 30
    cluster.dead = {"n1"}
    cluster.run(3)
    assert cluster.lost == ["n1"]


def test_node_without_a_session_gets_a_grace_period() -> None:
    cluster = MonitoredNodes(1)
    cluster.monitor.expect("late", 0.0)
    cluster.run(GRACE_S - 0.2)
    assert not cluster.lost
    cluster.run(0.4)
    assert cluster.lost == ["late"]


@pytest.mark.parametrize(("nodes", "grace_s"), [(2_000, GRACE_S), (5_000, 40.0)])
def test_grace_period_grows_with_the_nodes_that_reconnect(nodes: int, grace_s: float) -> None:
    monitor = LivenessMonitor()
    monitor.expect("late", 0.0, nodes)
    assert monitor.deadline() == grace_s


def test_a_deleted_node_is_forgotten() -> None:
    cluster = MonitoredNodes(2)
    cluster.run(5)
    cluster.names.remove("n1")
    cluster.monitor.forget("n1")
    cluster.run(GRACE_S)
    assert not cluster.lost
    assert cluster.monitor.state_of("n1") is NodeLiveness.EXPECTED
    assert len(cluster.monitor._deadlines) == 1


def test_a_longer_interval_gives_more_time() -> None:
    monitor = LivenessMonitor()
    monitor.record_heartbeat("slow", 4.0, 0.0)
    now = 0.0
    while not (lost := monitor.evaluate(now).lost):
        now += 0.5
        monitor.record_heartbeat("other", HEARTBEAT_S, now)
    assert (lost, now) == (("slow",), 10.0)


def test_interval_bounds_the_total_heartbeat_rate() -> None:
    assert [interval_s(n) for n in (0, 500, 501, 1000, 1001, 5000)] == [0.5, 0.5, 1, 1, 2, 8]
    assert all(n / interval_s(n) <= 1000 for n in range(0, 20_000, 7))
    assert (limit_s(0.5), limit_s(1.0), limit_s(2.0)) == (2.0, 2.5, 5.0)


@given(
    beats=st.lists(st.tuples(st.integers(0, 4), st.integers(1, 30)), max_size=60),
)
def test_heap_matches_a_linear_scan_with_fewer_than_three_silent_nodes(
    beats: list[tuple[int, int]],
) -> None:
    """Only nodes 0 and 1 may miss heartbeats. Nodes 2 to 4 send one at every step."""
    monitor, now = LivenessMonitor(), 0.0
    heartbeats: dict[str, float] = {}
    lost: set[str] = set()
    for number, tenths in beats:
        for _ in range(tenths):
            now += 0.1
            for name in ("n2", "n3", "n4"):
                monitor.record_heartbeat(name, HEARTBEAT_S, now)
            overdue = {
                n for n, last_seen in heartbeats.items() if last_seen + 2.0 <= now and n not in lost
            }
            assert set(monitor.evaluate(now).lost) == overdue
            lost |= overdue
        name = f"n{number % 2}"
        assert monitor.record_heartbeat(name, HEARTBEAT_S, now) == (name in lost)
        heartbeats[name] = now
        lost.discard(name)
        assert all((monitor.state_of(n) in GIVEN_UP) == (n in lost) for n in heartbeats)


def test_a_lost_node_expires_only_after_its_lease_must_have_ended() -> None:
    cluster = MonitoredNodes(1)
    monitor = cluster.monitor
    monitor.record_heartbeat("n0", HEARTBEAT_S, 0.0)
    now = lost_at = 0.0
    while monitor.state_of("n0") is not NodeLiveness.EXPIRED:
        now += 0.5
        monitor.record_heartbeat("other", HEARTBEAT_S, now)
        result = monitor.evaluate(now)
        lost_at = now if result.lost else lost_at
        assert bool(result.expired) is (monitor.state_of("n0") is NodeLiveness.EXPIRED)
    assert now - lost_at >= fencing.FENCED_AFTER_S > (fencing.LEASE_S + protocol.STOP_S) * 1.1 + 1
    assert monitor.record_heartbeat("n0", HEARTBEAT_S, now)
    assert monitor.state_of("n0") is NodeLiveness.PRESENT


def test_heartbeat_restarts_the_lease_of_a_lost_node() -> None:
    monitor = LivenessMonitor()
    monitor.record_heartbeat("n0", HEARTBEAT_S, 0.0)
    for step in range(100):
        now = step * 0.5
        monitor.record_heartbeat("other", HEARTBEAT_S, now)
        if now == 10.0:
            monitor.record_heartbeat("n0", HEARTBEAT_S, now)
        if monitor.evaluate(now).expired:
            assert now >= 10.0 + fencing.FENCED_AFTER_S
            return
    raise AssertionError("the node never expired")

"""Test when a member counts as silent."""

from __future__ import annotations

import pytest

from holdfast.control.features.federation import members
from holdfast.control.features.federation.members import TICK_S, PeerLiveness, PeerState

GRACE_S = 3


def _wait(peer: PeerLiveness, seconds: float, *, leaderless_answers: bool = False) -> PeerState:
    for _ in range(int(seconds / TICK_S)):
        if leaderless_answers:
            peer.on_answer(has_leader=False, is_listed=True)
        peer.tick(TICK_S, GRACE_S)
    return peer.state


def _reachable() -> PeerLiveness:
    peer = PeerLiveness()
    peer.on_answer(has_leader=True, is_listed=True)
    return peer


def test_a_new_leader_knows_nothing_until_it_could_have_connected() -> None:
    peer = PeerLiveness()
    peer.on_failure("connection refused")
    assert _wait(peer, 5) is PeerState.UNKNOWN
    assert (_wait(peer, 1), peer.message) == (PeerState.SILENT, "connection refused")


def test_a_hung_member_is_silent_within_its_grace_period_and_can_return() -> None:
    peer = _reachable()
    assert _wait(peer, 2.5) is PeerState.REACHABLE
    assert _wait(peer, 0.5) is PeerState.SILENT
    peer.on_answer(has_leader=True, is_listed=True)
    assert (_wait(peer, 1), peer.message) == (PeerState.REACHABLE, "")


def test_a_stall_of_this_process_is_not_silence() -> None:
    peer = _reachable()
    peer.tick(60, GRACE_S)
    assert _wait(peer, 1) is PeerState.REACHABLE


def test_an_election_is_no_outage_but_a_lost_majority_is() -> None:
    peer = _reachable()
    assert _wait(peer, 12, leaderless_answers=True) is PeerState.REACHABLE
    assert _wait(peer, 1, leaderless_answers=True) is PeerState.SILENT
    assert peer.message == members.NO_LEADER


def test_a_member_that_does_not_list_this_cluster_is_not_silent() -> None:
    peer = _reachable()
    peer.on_answer(has_leader=True, is_listed=False)
    assert (_wait(peer, 2), peer.message) == (PeerState.UNKNOWN, members.UNLISTED)


@pytest.mark.parametrize(("grace_period_s", "interval_s"), [(3, 0.5), (20, 1.0), (3600, 2.0)])
def test_a_reachable_member_with_a_long_grace_period_gets_fewer_heartbeats(
    grace_period_s: int, interval_s: float
) -> None:
    liveness = PeerLiveness()
    assert liveness.heartbeat_interval_s(grace_period_s) == 0.5
    liveness.on_answer(has_leader=True, is_listed=True)
    assert liveness.heartbeat_interval_s(grace_period_s) == interval_s

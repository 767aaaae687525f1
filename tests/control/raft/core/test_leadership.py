"""Tests for pre-vote, check-quorum, leadership transfer and `forget_leader`.

See the Raft dissertation, sections 3.10, 6.2 to 6.4 and 9.6.

`Group(n)` is an in-memory group of Raft nodes 1 to n. Its `run`, `elect`, `propose` and `tick`
deliver messages until the group is idle. `tick(node, times)` advances one node's clock, and the
election timeout is 10 ticks. The argument `logs` gives the terms of each node's initial entries.
"""

from __future__ import annotations

import pytest

from holdfast.control.raft.core.effects import WriteLog
from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import ConfChange, ConfChangeType, MessageType, RaftMessage
from tests.control.raft.core.groups import Group, take, transferee


def test_partitioned_node_with_pre_vote_rejoins_without_a_new_term() -> None:
    group = Group(3).elect(1)
    group.isolate(3)
    for _ in range(50):
        group.tick(3)
    assert group.role(3) is RaftRole.PRE_CANDIDATE
    assert group.nodes[3].term == 1
    group.heal()
    group.tick(1)
    assert [group.role(i) for i in (1, 2, 3)] == [
        RaftRole.LEADER,
        RaftRole.FOLLOWER,
        RaftRole.FOLLOWER,
    ]
    assert group.nodes[1].term == 1


def test_partitioned_node_that_has_entered_a_later_term_deposes_the_leader() -> None:
    group = Group(3).elect(1)
    group.isolate(3)
    assert group.stand(3).nodes[3].term == 2
    group.heal()
    group.tick(1)
    assert group.role(1) is RaftRole.FOLLOWER


def test_a_pre_vote_changes_no_term_and_casts_no_vote() -> None:
    group = Group(3)
    voter = group.nodes[2]
    voter.receive(RaftMessage(MessageType.PRE_VOTE, to=2, sender=1, term=1))
    taken = take(voter)
    assert [(m.type, m.term, m.reject) for m in taken.messages] == [
        (MessageType.PRE_VOTE_RESP, 1, False)
    ]
    assert taken.write == WriteLog()
    assert (voter.term, voter.vote) == (0, 0)


def test_a_won_pre_vote_is_followed_by_an_election() -> None:
    group = Group(3)
    group.elect(2)
    assert group.role(2) is RaftRole.LEADER
    kinds = [m.type for m in group.sent if m.sender == 2]
    assert kinds[:4] == [MessageType.PRE_VOTE] * 2 + [MessageType.VOTE] * 2


def test_lost_pre_vote_adopts_the_voters_term() -> None:
    group = Group(3, logs={2: (5,), 3: (5,)})
    group.elect(1)
    assert group.role(1) is RaftRole.FOLLOWER
    assert group.nodes[1].term == 5


@pytest.mark.parametrize("transfer", [False, True])
def test_a_live_leader_blocks_campaigns_except_a_transfer(transfer: bool) -> None:
    group = Group(3).elect(1)
    if transfer:
        group.nodes[1].transfer_leader(2)
        group.run()
        assert group.role(2) is RaftRole.LEADER
        assert group.of_type(MessageType.TIMEOUT_NOW)[0].to == 2
    else:
        group.nodes[2].campaign()
        group.run()
        assert group.role(1) is RaftRole.LEADER
        assert group.nodes[3].term == 1


def test_follower_votes_after_an_election_timeout_without_its_leader() -> None:
    group = Group(3).elect(1)
    group.isolate(1)
    group.tick(3, 9)
    assert group.campaign(2).role(2) is RaftRole.PRE_CANDIDATE
    assert group.stand(2).role(2) is RaftRole.CANDIDATE
    group.tick(3)
    group.campaign(2)
    assert group.role(2) is RaftRole.LEADER


def test_a_follower_that_forgot_its_leader_answers_candidates() -> None:
    group = Group(3).elect(1)
    group.isolate(1)
    group.nodes[2].forget_leader()
    group.nodes[3].forget_leader()
    assert group.nodes[2].leader == 0
    group.campaign(2)
    assert group.role(2) is RaftRole.LEADER


def test_leader_without_an_active_quorum_steps_down() -> None:
    group = Group(3).elect(1)
    group.isolate(1)
    group.tick(1, 10)  # Responses during the election count towards the first check.
    assert group.role(1) is RaftRole.LEADER
    group.tick(1, 10)
    assert (group.nodes[1].leader, group.role(1)) == (0, RaftRole.FOLLOWER)
    assert group.nodes[1].term == 1


def test_leader_with_an_active_quorum_stays_leader() -> None:
    group = Group(5).elect(1)
    group.isolate(4, 5)
    group.tick(1, 60)
    assert group.role(1) is RaftRole.LEADER


def test_learners_do_not_count_towards_quorum() -> None:
    group = Group(4, learners=(3, 4)).elect(1)
    group.isolate(2)
    group.tick(1, 25)
    assert group.role(1) is RaftRole.FOLLOWER


class TestTransfer:
    """Tests for leadership transfer (Raft dissertation, section 3.10)."""

    def test_waits_for_the_target_to_catch_up(self) -> None:
        group = Group(3).elect(1)
        group.isolate(3)
        group.propose(1, b"a")
        group.nodes[1].transfer_leader(3)
        group.run()
        assert not group.of_type(MessageType.TIMEOUT_NOW)
        with pytest.raises(ProposalDroppedError):
            group.nodes[1].propose(b"b")
        group.heal()
        group.tick(1)
        assert group.role(3) is RaftRole.LEADER
        assert group.data(3) == [b"a"]

    def test_is_given_up_after_an_election_timeout(self) -> None:
        group = Group(3).elect(1)
        group.isolate(3)
        group.tick(1, 5)
        group.nodes[1].transfer_leader(3)  # The full timeout starts here.
        group.tick(1, 9)
        assert transferee(group.nodes[1]) == 3
        group.tick(1)
        assert transferee(group.nodes[1]) == 0
        group.propose(1, b"b")
        assert group.data(2) == [b"b"]

    @pytest.mark.parametrize("target", [1, 4, 9])
    def test_ignores_self_learners_and_non_members(self, target: int) -> None:
        group = Group(4, learners=(4,)).elect(1)
        group.nodes[1].transfer_leader(target)
        group.run()
        assert group.role(1) is RaftRole.LEADER
        assert transferee(group.nodes[1]) == 0

    def test_a_second_target_replaces_the_first(self) -> None:
        group = Group(3).elect(1)
        group.isolate(3)
        group.nodes[1].transfer_leader(3)
        group.nodes[1].transfer_leader(3)
        group.nodes[1].transfer_leader(2)
        group.run()
        assert group.role(2) is RaftRole.LEADER

    def test_transfer_to_self_aborts_the_pending_transfer(self) -> None:
        group = Group(3).elect(1)
        group.isolate(3)
        group.nodes[1].transfer_leader(3)
        group.nodes[1].transfer_leader(1)
        assert transferee(group.nodes[1]) == 0

    def test_follower_forwards_the_request(self) -> None:
        group = Group(3).elect(1)
        group.nodes[2].transfer_leader(3)
        group.run()
        assert group.role(3) is RaftRole.LEADER

    def test_request_is_dropped_without_a_leader(self) -> None:
        group = Group(3)
        group.nodes[2].transfer_leader(3)
        assert not group.nodes[2].has_effects()

    def test_removing_the_target_aborts_the_transfer(self) -> None:
        group = Group(3).elect(1)
        group.isolate(2, 3)
        group.nodes[1].propose_change(ConfChange(ConfChangeType.REMOVE_NODE, 3))
        group.nodes[1].transfer_leader(3)
        group.run()
        assert transferee(group.nodes[1]) == 3
        group.heal()
        group.isolate(3)
        group.tick(1)
        assert transferee(group.nodes[1]) == 0
        assert group.role(1) is RaftRole.LEADER

    def test_learner_ignores_timeout_now(self) -> None:
        group = Group(3, learners=(3,)).elect(1)
        group.nodes[3].receive(RaftMessage(MessageType.TIMEOUT_NOW, to=3, sender=1, term=1))
        assert group.nodes[3].term == 1

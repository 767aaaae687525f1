"""Raft elections: campaigning and voting (Raft 5.2, 5.4.1; dissertation 3.10, 9.6).

An election can start with a pre-vote, which does not raise any node's term. A leadership transfer
skips the pre-vote and may depose an active leader. Like any other vote, a node's own vote counts
only once it is durable, so the node sends it to itself as a message.

Pure module: no I/O, clock or randomness.
"""

from enum import StrEnum, auto
from typing import Final

from holdfast.control.raft.core.replication import append_entries, broadcast_append
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import NONE, MessageType, RaftEntry, RaftMessage
from holdfast.control.raft.progress import ProgressState
from holdfast.control.raft.quorum import VoteResult
from holdfast.control.raft.ready import RaftRole

TRANSFER_CONTEXT: Final = b"transfer"  # marks a vote request that is part of a leadership transfer


class CampaignType(StrEnum):
    """The type of a campaign."""

    PRE_ELECTION = auto()
    ELECTION = auto()
    TRANSFER = auto()


_RESPONSES: Final = {
    MessageType.VOTE: MessageType.VOTE_RESP,
    MessageType.PRE_VOTE: MessageType.PRE_VOTE_RESP,
}


def tick(state: RaftState) -> None:
    """Advance the election timer of a follower or candidate by one tick."""
    state.election_elapsed += 1
    if state.election_elapsed >= state.randomized_election_timeout and state.promotable():
        state.election_elapsed = 0
        on_hup(state, None)


def on_hup(state: RaftState, _message: RaftMessage | None) -> None:
    """Handle HUP, the local message that starts an election. Use a pre-vote if that is enabled."""
    start_campaign(state, CampaignType.PRE_ELECTION if state.pre_vote else CampaignType.ELECTION)


def start_campaign(state: RaftState, campaign: CampaignType) -> None:
    """Start an election, unless this node is already the leader or is not eligible.

    A node with a committed but unapplied configuration change waits, because its set of voters is
    known to be stale.
    """
    if state.role is RaftRole.LEADER:
        return
    if not state.promotable() or state.log.has_unapplied_conf_change():
        if state.logger:
            state.logger(f"{state.id:x} cannot campaign in term {state.term}")
        return
    if state.logger:
        state.logger(f"{state.id:x} starts a campaign ({campaign}) after term {state.term}")
    _request_votes(state, campaign)


def _request_votes(state: RaftState, campaign: CampaignType) -> None:
    if campaign is CampaignType.PRE_ELECTION:
        state.become_pre_candidate()
        kind, term = MessageType.PRE_VOTE, state.term + 1
    else:
        state.become_candidate()
        kind, term = MessageType.VOTE, state.term
    context = TRANSFER_CONTEXT if campaign is CampaignType.TRANSFER else b""
    index, log_term = state.log.last_id()
    for voter in state.tracker.config.voters.ids():
        if voter == state.id:
            state.send(RaftMessage(_RESPONSES[kind], to=voter, term=term))
            continue
        state.send(
            RaftMessage(kind, to=voter, term=term, index=index, log_term=log_term, context=context)
        )


def on_vote_request(state: RaftState, message: RaftMessage) -> None:
    """Grant or reject a vote or pre-vote (Raft 5.4.1).

    Learners vote too: a learner may not know yet that it was promoted, and its vote may be needed.
    """
    sender, kind = message.sender, message.type
    can_vote = (
        state.vote == sender
        or (state.vote == NONE and state.leader == NONE)
        or (kind is MessageType.PRE_VOTE and message.term > state.term)
    )
    last_index, last_term = state.log.last_id()
    granted = can_vote and (message.log_term, message.index) >= (last_term, last_index)
    # A grant uses the requested term, because ours may be lower in a pre-vote and the candidate
    # ignores lower terms. A rejection carries our term.
    term = message.term if granted else state.term
    state.send(RaftMessage(_RESPONSES[kind], to=sender, term=term, reject=not granted))
    if granted and kind is MessageType.VOTE:
        state.election_elapsed = 0
        state.vote = sender
    if state.logger:
        verb = "grants" if granted else "refuses"
        state.logger(f"{state.id:x} {verb} {sender:x} its {kind} for term {message.term}")


def on_vote_response(state: RaftState, message: RaftMessage) -> None:
    """Count a vote response. The caller has checked that it belongs to the current election."""
    votes = state.tracker.votes
    votes.setdefault(message.sender, not message.reject)
    result = state.tracker.config.voters.vote_result(votes)
    if state.logger:
        state.logger(f"{state.id:x} has {len(votes)} answers ({message.type}): {result}")
    if result is VoteResult.WON:
        if state.role is RaftRole.PRE_CANDIDATE:
            _request_votes(state, CampaignType.ELECTION)
        else:
            become_leader(state)
            broadcast_append(state)
    elif result is VoteResult.LOST:
        state.become_follower(state.term, NONE)


def become_leader(state: RaftState) -> None:
    """Become the leader, and append an empty entry in the new term (Raft 8)."""
    if state.role is RaftRole.FOLLOWER:
        raise RaftPanic("a follower cannot become leader without an election")
    state.reset(state.term)
    state.leader = state.id
    state.role = RaftRole.LEADER
    progress = state.tracker.progress[state.id]
    progress.restart(ProgressState.REPLICATE)
    progress.recent_active = True  # stays set, because quorum checks skip the leader itself
    # Assume that the tail of the log contains a configuration change instead of scanning it. It is
    # always safe to accept no new change until the tail is applied.
    state.pending_conf_index = state.log.last_index()
    if not append_entries(state, (RaftEntry(),)):
        raise RaftPanic("the first entry of a term was refused")
    if state.logger:
        state.logger(f"{state.id:x} leads term {state.term}")

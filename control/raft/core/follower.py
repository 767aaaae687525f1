"""Message handlers of a Raft follower.

A follower accepts what its leader sends, and forwards requests that only the leader can serve.

Pure module: no I/O, clock or randomness.
"""

from dataclasses import replace
from typing import Final

from holdfast.control.raft.core.append_handlers import FROM_LEADER
from holdfast.control.raft.core.election import CampaignType, start_campaign
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import NONE, MessageType, RaftMessage
from holdfast.control.raft.ready import ReadState


def _on_propose(state: RaftState, message: RaftMessage) -> None:
    if state.leader == NONE or state.disable_proposal_forwarding:
        raise ProposalDroppedError
    state.send(replace(message, to=state.leader, term=0))


def _forward_to_leader(state: RaftState, message: RaftMessage) -> None:
    """Forward the message to the leader, keeping its sender. Drop it if there is no leader."""
    if state.leader != NONE:
        state.send(replace(message, to=state.leader, term=0))


def _on_forget_leader(state: RaftState, _message: RaftMessage) -> None:
    # Lease-based reads rely on followers remembering the leader until its lease expires.
    if not state.reads_by_lease:
        state.leader = NONE


def _on_timeout_now(state: RaftState, _message: RaftMessage) -> None:
    # Skip the pre-vote: it protects a working leader, and this one has asked to be replaced.
    start_campaign(state, CampaignType.TRANSFER)


def _on_read_response(state: RaftState, message: RaftMessage) -> None:
    if len(message.entries) == 1:
        state.read_states.append(ReadState(message.index, message.entries[0].data))


HANDLERS: Final = {
    MessageType.PROP: _on_propose,
    **FROM_LEADER,
    MessageType.TRANSFER_LEADER: _forward_to_leader,
    MessageType.READ_INDEX: _forward_to_leader,
    MessageType.FORGET_LEADER: _on_forget_leader,
    MessageType.TIMEOUT_NOW: _on_timeout_now,
    MessageType.READ_INDEX_RESP: _on_read_response,
}

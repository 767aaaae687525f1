"""Message handlers of a Raft candidate and pre-candidate.

A candidate counts votes, until it has won or lost, or hears from a leader.

Pure module: no I/O, clock or randomness.
"""

from typing import Final

from holdfast.control.raft.core.append_handlers import FROM_LEADER
from holdfast.control.raft.core.election import on_vote_response
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.raft.messages import MessageType, RaftMessage


def _on_propose(_state: RaftState, _message: RaftMessage) -> None:
    raise ProposalDroppedError


_SHARED: Final = {
    MessageType.PROP: _on_propose,
    **FROM_LEADER,
}
# Each role counts only responses to its own request: a late pre-vote is not a vote.
HANDLERS: Final = {**_SHARED, MessageType.VOTE_RESP: on_vote_response}
PRE_HANDLERS: Final = {**_SHARED, MessageType.PRE_VOTE_RESP: on_vote_response}
"""The handlers of a pre-candidate, which runs a pre-vote before it raises its term."""

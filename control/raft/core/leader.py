"""Message handlers of a Raft leader: responses, quorum checks and leadership transfer.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable
from typing import Final

from holdfast.control.raft.core import read_index
from holdfast.control.raft.core.proposals import on_propose
from holdfast.control.raft.core.replication import (
    broadcast_append,
    broadcast_heartbeat,
    maybe_commit,
    maybe_send_append,
    send_append,
)
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.messages import NONE, MessageType, RaftMessage
from holdfast.control.raft.progress import Progress, ProgressState
from holdfast.control.raft.ready import RaftRole


def tick(state: RaftState) -> None:
    """Advance the leader's heartbeat and election timers by one tick."""
    state.heartbeat_elapsed += 1
    state.election_elapsed += 1
    if state.election_elapsed >= state.election_timeout:
        state.election_elapsed = 0
        if state.check_quorum:
            _check_quorum(state, None)
        state.transferee = NONE  # abort a transfer that has taken a whole election timeout
    if state.role is RaftRole.LEADER and state.heartbeat_elapsed >= state.heartbeat_timeout:
        state.heartbeat_elapsed = 0
        broadcast_heartbeat(state)


def _on_send_heartbeats(state: RaftState, _message: RaftMessage) -> None:
    broadcast_heartbeat(state)


def _check_quorum(state: RaftState, _message: RaftMessage | None) -> None:
    if not state.tracker.reached_by_quorum(lambda member: member.recent_active):
        if state.logger:
            state.logger(f"{state.id:x} has lost its quorum and steps down in term {state.term}")
        state.become_follower(state.term, NONE)
    for member, progress in state.tracker.progress.items():
        if member != state.id:
            progress.recent_active = False


def _about_member(
    handler: Callable[[RaftState, RaftMessage, Progress], None],
) -> Callable[[RaftState, RaftMessage], None]:
    """Give a handler the sender's progress, and ignore a sender that is not a member."""

    def handle(state: RaftState, message: RaftMessage) -> None:
        if (progress := state.tracker.progress.get(message.sender)) is not None:
            handler(state, message, progress)

    return handle


@_about_member
def _on_append_response(state: RaftState, message: RaftMessage, progress: Progress) -> None:
    if message.reject:
        if progress.append_rejected(message.index, _possible_match(state, message)):
            send_append(state, message.sender)
    elif progress.append_accepted(message.index, state.log.first_index()):
        _use_acknowledgement(state, message.sender, progress)


def _possible_match(state: RaftState, rejection: RaftMessage) -> int:
    """Return the highest index at which a member's log can equal the leader's.

    Its entry at `reject_hint` has the term `log_term`, and none before it has a higher one. So the
    logs differ wherever the leader's term is higher, and the search takes one probe for each term.
    """
    if not rejection.log_term:
        return rejection.reject_hint
    return state.log.find_conflict_by_term(rejection.reject_hint, rejection.log_term)[0]


def _use_acknowledgement(state: RaftState, member: int, progress: Progress) -> None:
    """Commit what a quorum now has, and send the member whatever it can take next."""
    is_peer = member != state.id
    if maybe_commit(state):
        read_index.release_pending_reads(state)
        broadcast_append(state)
    elif is_peer and progress.could_commit_more(state.log.committed):
        send_append(state, member)
    while is_peer and maybe_send_append(state, member, progress, even_empty=False):
        pass
    if member == state.transferee and progress.match == state.log.last_index():
        state.send(RaftMessage(MessageType.TIMEOUT_NOW, to=member))


@_about_member
def _on_heartbeat_response(state: RaftState, message: RaftMessage, progress: Progress) -> None:
    progress.heartbeat_answered()
    # A member in PROBE gets an append even if it is caught up, because only its response ends that.
    if progress.match < state.log.last_index() or progress.state is ProgressState.PROBE:
        send_append(state, message.sender)
    read_index.on_heartbeat_response(state, message)


@_about_member
def _on_snapshot_status(_state: RaftState, message: RaftMessage, progress: Progress) -> None:
    progress.snapshot_ended(has_arrived=not message.reject)


@_about_member
def _on_unreachable(_state: RaftState, _message: RaftMessage, progress: Progress) -> None:
    progress.connection_lost()


@_about_member
def _on_transfer(state: RaftState, message: RaftMessage, progress: Progress) -> None:
    """Transfer leadership to the sender within one election timeout (dissertation 3.10)."""
    target = message.sender
    if progress.is_learner or target == state.transferee:
        return
    state.transferee = NONE  # abort any other transfer in progress
    if target == state.id:
        return
    if state.logger:
        state.logger(f"{state.id:x} transfers leadership of term {state.term} to {target:x}")
    state.election_elapsed = 0
    state.transferee = target
    if progress.match == state.log.last_index():
        state.send(RaftMessage(MessageType.TIMEOUT_NOW, to=target))
    else:
        send_append(state, target)


HANDLERS: Final = {
    MessageType.SEND_HEARTBEATS: _on_send_heartbeats,
    MessageType.CHECK_QUORUM: _check_quorum,
    MessageType.PROP: on_propose,
    MessageType.READ_INDEX: read_index.on_read_index,
    MessageType.APP_RESP: _on_append_response,
    MessageType.HEARTBEAT_RESP: _on_heartbeat_response,
    MessageType.SNAP_STATUS: _on_snapshot_status,
    MessageType.UNREACHABLE: _on_unreachable,
    MessageType.TRANSFER_LEADER: _on_transfer,
}

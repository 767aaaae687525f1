"""Handle the appends, heartbeats and snapshots that a Raft leader sends (Raft paper §5.3, §7).

Followers and candidates share these handlers. A message that reaches them has the current term,
because older terms are ignored and newer ones make the node a follower first. It therefore ends a
candidate's election.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Callable
from typing import Final

from holdfast.control.raft.core.membership import restore_configuration
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.messages import ConfState, MessageType, RaftMessage, RaftSnapshot
from holdfast.control.raft.ready import RaftRole


def handle_append(state: RaftState, message: RaftMessage) -> None:
    """Append the leader's entries, or reject them with a hint at where the logs may match."""
    log, leader = state.log, message.sender
    if message.index < log.committed:
        # Committed entries are identical on all members, so the leader can continue after them.
        state.send(RaftMessage(MessageType.APP_RESP, to=leader, index=log.committed))
        return
    if log.term(message.index) == message.log_term:
        log.merge(message.entries)
        # Our entries beyond the message may be from another leader, and must not be committed.
        last_index = message.index + len(message.entries)
        log.commit_to(min(message.commit, last_index))
        state.send(RaftMessage(MessageType.APP_RESP, to=leader, index=last_index))
        return
    # The leader's entries up to this index have at most this term, so our entries with a higher
    # term cannot match. The hint saves the leader from probing them one by one.
    hint, hint_term = log.find_conflict_by_term(
        min(message.index, log.last_index()), message.log_term
    )
    state.send(
        RaftMessage(
            MessageType.APP_RESP,
            to=leader,
            index=message.index,
            log_term=hint_term,
            reject=True,
            reject_hint=hint,
        )
    )


def handle_heartbeat(state: RaftState, message: RaftMessage) -> None:
    """Advance the commit index to the leader's value for this follower, and respond."""
    state.log.commit_to(message.commit)
    state.send(RaftMessage(MessageType.HEARTBEAT_RESP, to=message.sender, context=message.context))


def handle_snapshot(state: RaftState, message: RaftMessage) -> None:
    """Restore the leader's snapshot if it is ahead of this node, and respond."""
    snapshot = message.snapshot or RaftSnapshot()
    restored = _restore(state, snapshot)
    index = state.log.last_index() if restored else state.log.committed
    state.send(RaftMessage(MessageType.APP_RESP, to=message.sender, index=index))
    if state.logger:
        verb = "restores" if restored else "ignores"
        state.logger(f"{state.id:x} {verb} the snapshot at {snapshot.index}")


def _restore(state: RaftState, snapshot: RaftSnapshot) -> bool:
    """Replace the log and configuration with the snapshot if needed. Return whether it did."""
    log = state.log
    if snapshot.index <= log.committed:
        return False
    if not _is_member(state.id, snapshot.conf_state):
        return False  # sent by mistake: this node is not in the snapshot's configuration
    if log.term(snapshot.index) == snapshot.term:
        log.commit_to(snapshot.index)  # we have the entries; only the commit index was behind
        return False
    log.restore(snapshot)
    restore_configuration(state, snapshot.conf_state)
    return True


def _is_member(member: int, conf: ConfState) -> bool:
    # Every member of learners_next is also in voters_outgoing.
    return member in conf.voters or member in conf.learners or member in conf.voters_outgoing


_BY_TYPE: Final[dict[MessageType, Callable[[RaftState, RaftMessage], None]]] = {
    MessageType.APP: handle_append,
    MessageType.HEARTBEAT: handle_heartbeat,
    MessageType.SNAP: handle_snapshot,
}


def _follow_sender(state: RaftState, message: RaftMessage) -> None:
    if state.role is not RaftRole.FOLLOWER:
        state.become_follower(message.term, message.sender)
    state.leader, state.election_elapsed = message.sender, 0
    _BY_TYPE[message.type](state, message)


FROM_LEADER: Final = dict.fromkeys(_BY_TYPE, _follow_sender)
"""The handlers of the messages that only a leader sends."""

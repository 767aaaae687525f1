"""Log replication by the Raft leader: appends, snapshots and heartbeats (Raft 5.3, 7).

Each member's `Progress` determines what it may be sent. This module also appends to the leader's
own log and advances the commit index.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence

from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import CompactedError, RaftPanic, SnapshotUnavailableError
from holdfast.control.raft.messages import MessageType, RaftEntry, RaftMessage, payload_size
from holdfast.control.raft.progress import Progress


def append_entries(state: RaftState, entries: Sequence[RaftEntry]) -> bool:
    """Assign index and term to `entries` and append them to the leader's log.

    The leader acknowledges them to itself with an APP_RESP once they are durable. Return False, and
    append nothing, if they would exceed the limit on uncommitted data.
    """
    size = payload_size(entries)
    # While nothing is uncommitted, one proposal of any size is accepted. An empty entry always
    # fits, because a term's first entry and the entry that leaves a joint configuration must never
    # be dropped.
    if (
        size
        and state.uncommitted_bytes
        and state.uncommitted_bytes + size > state.max_uncommitted_bytes
    ):
        if state.logger:
            state.logger(f"{state.id:x} drops a proposal of {size} bytes: too much is uncommitted")
        return False
    state.uncommitted_bytes += size
    start, term = state.log.last_index() + 1, state.term
    last = state.log.append(
        [RaftEntry(start + i, term, entry.type, entry.data) for i, entry in enumerate(entries)]
    )
    state.send(RaftMessage(MessageType.APP_RESP, to=state.id, index=last))
    return True


def maybe_commit(state: RaftState) -> bool:
    """Advance the commit index to the quorum's index, if that entry is from the current term.

    Entries from older terms are committed only by a later entry of the current term (Raft 5.4.2).
    """
    log, index = state.log, state.tracker.reached_by_quorum(lambda member: member.match)
    if is_new := index > log.committed and log.term(index) == state.term:
        log.commit_to(index)
    return is_new


def send_append(state: RaftState, to: int) -> None:
    """Send an append to member `to` unless it is paused, even if there are no new entries."""
    maybe_send_append(state, to, state.tracker.progress[to], even_empty=True)


def broadcast_append(state: RaftState) -> None:
    """Send an append to every other member, as `send_append` does."""
    for member, progress in state.tracker.progress.items():
        if member != state.id:
            maybe_send_append(state, member, progress, even_empty=True)


def maybe_send_append(state: RaftState, to: int, progress: Progress, *, even_empty: bool) -> bool:
    """Send member `to` an append, or a snapshot if the entries that it needs are compacted.

    With `even_empty`, send an append without entries too; it carries the commit index. Return
    whether anything was sent.
    """
    if progress.is_paused():
        return False
    log = state.log
    previous = progress.next - 1
    previous_term = log.term(previous)
    if previous_term is None:
        return _maybe_send_snapshot(state, to, progress)
    entries: Sequence[RaftEntry] = ()
    # While the in-flight window is full, send only empty appends. If everything in the window was
    # lost, the response to one of them frees it.
    if not progress.inflights.full():
        try:
            entries = log.entries(progress.next, state.max_size_per_msg)
        except CompactedError:
            return even_empty and _maybe_send_snapshot(state, to, progress)
    if not entries and not even_empty:
        return False
    state.send(
        RaftMessage(
            MessageType.APP,
            to=to,
            index=previous,
            log_term=previous_term,
            entries=entries,
            commit=log.committed,
        )
    )
    progress.append_sent(len(entries), payload_size(entries), log.committed)
    return True


def _maybe_send_snapshot(state: RaftState, to: int, progress: Progress) -> bool:
    if not progress.recent_active:
        return False  # the member is inactive; the leader retries on its next heartbeat response
    try:
        snapshot = state.log.snapshot()
    except SnapshotUnavailableError:
        return False
    if snapshot.index == 0:
        raise RaftPanic(f"{to:x} needs compacted entries, and there is no snapshot of them")
    progress.snapshot_sent(snapshot.index)
    state.send(RaftMessage(MessageType.SNAP, to=to, snapshot=snapshot))
    if state.logger:
        state.logger(f"{state.id:x} sends {to:x} the snapshot at {snapshot.index}")
    return True


def broadcast_heartbeat(state: RaftState) -> None:
    """Send every other member a heartbeat, which also requests confirmation of queued reads."""
    context = state.reads.context()
    committed = state.log.committed
    for member, progress in state.tracker.progress.items():
        if member == state.id:
            continue
        # Cap the commit index at the match index, or the member would commit entries that it lacks.
        commit = min(progress.match, committed)
        state.send(RaftMessage(MessageType.HEARTBEAT, to=member, commit=commit, context=context))
        progress.sent_commit = commit

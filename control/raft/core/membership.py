"""Apply Raft configuration changes and handle their effects (dissertation 4.1-4.3).

A change takes effect on each node when that node applies it. This module also advances the applied
index, because that is when the leader automatically leaves a joint configuration.

Pure module: no I/O, clock or randomness.
"""

from typing import Final

from holdfast.control.raft.changes import ConfChange, ConfChangeV2
from holdfast.control.raft.confchange import Changer, ConfChangeError, restore
from holdfast.control.raft.core import read_index
from holdfast.control.raft.core.proposals import on_propose
from holdfast.control.raft.core.replication import (
    broadcast_append,
    maybe_commit,
    maybe_send_append,
)
from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.errors import ProposalDroppedError, RaftPanic
from holdfast.control.raft.messages import (
    NONE,
    ConfState,
    EntryType,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
    entries_size,
    payload_size,
)
from holdfast.control.raft.progress import Progress
from holdfast.control.raft.ready import RaftRole
from holdfast.control.raft.tracker import ProgressTracker, TrackerConfig

# The entry has no data, so the limit on uncommitted entries never rejects it.
_LEAVE_JOINT: Final = (RaftEntry(type=EntryType.CONF_CHANGE_V2),)


def apply_conf_change(state: RaftState, change: ConfChange | ConfChangeV2) -> ConfState:
    """Apply a committed configuration change, and return the resulting configuration.

    Raises:
        RaftPanic: The change does not fit the current configuration (which cannot happen if the
            leader validates proposals), or a snapshot that awaits installation already contains it.
    """
    change_v2 = change.as_v2()
    snapshot = state.log.unstable.snapshot
    if snapshot is not None:
        # The snapshot's configuration is already in effect. No later entry is handed out until the
        # snapshot is installed, so this change must precede it.
        raise RaftPanic(
            f"the change {change_v2} was overtaken by the snapshot at {snapshot.index}: entries at "
            "or below apply_floor() must be skipped"
        )
    changer = Changer(state.tracker, state.log.last_index())
    try:
        if change_v2.leaves_joint:
            config, progress = changer.leave_joint()
        elif change_v2.enters_joint:
            config, progress = changer.enter_joint(change_v2.auto_leave, change_v2.changes)
        else:
            config, progress = changer.simple(change_v2.changes)
    except ConfChangeError as error:
        raise RaftPanic(f"the change {change_v2} cannot be applied: {error}") from error
    return _switch_to(state, config, progress)


def restore_configuration(state: RaftState, wanted: ConfState) -> None:
    """Install the configuration from a snapshot or from storage.

    Raise RaftPanic if it is invalid.
    """
    old = state.tracker
    state.tracker = ProgressTracker(old.max_inflight, old.max_inflight_bytes)
    try:
        config, progress = restore(Changer(state.tracker, state.log.last_index()), wanted)
    except ConfChangeError as error:
        raise RaftPanic(f"{wanted} cannot be restored: {error}") from error
    restored = _switch_to(state, config, progress)
    if restored != _sort_conf(wanted):
        raise RaftPanic(f"{wanted} was restored as {restored}")


def _sort_conf(conf: ConfState) -> ConfState:
    return ConfState(
        tuple(sorted(conf.voters)),
        tuple(sorted(conf.learners)),
        tuple(sorted(conf.voters_outgoing)),
        tuple(sorted(conf.learners_next)),
        conf.auto_leave,
    )


def _switch_to(state: RaftState, config: TrackerConfig, progress: dict[int, Progress]) -> ConfState:
    tracker = state.tracker
    tracker.install(config, progress)
    conf_state = tracker.conf_state()
    if state.logger:
        state.logger(f"{state.id:x} is in configuration {conf_state}")
    if state.role is not RaftRole.LEADER:
        return conf_state
    own_progress = tracker.progress.get(state.id)
    if own_progress is None or own_progress.is_learner:
        if state.step_down_on_removal:
            state.become_follower(state.term, NONE)
        return conf_state
    _sync_members(state)
    if state.transferee != NONE and not config.voters.has(state.transferee):
        state.transferee = NONE
    return conf_state


def _sync_members(state: RaftState) -> None:
    """Commit entries and serve reads under the new quorum, and probe new members immediately."""
    commit_advanced = maybe_commit(state)
    read_index.release_pending_reads(state)
    read_index.respond_to_confirmed(state)
    if commit_advanced:
        broadcast_append(state)
        return
    for member, progress in state.tracker.progress.items():
        if member != state.id:
            maybe_send_append(state, member, progress, even_empty=False)


def on_applied(state: RaftState, message: RaftMessage) -> None:
    """Handle the state machine's acknowledgement of the entries in `message`."""
    entries = message.entries
    if entries:
        applied_to(state, entries[-1].index, entries_size(entries))
        # `uncommitted_bytes` is an underestimate, because it never included the entries from
        # earlier leaders. It could therefore drop below 0.
        state.uncommitted_bytes = max(0, state.uncommitted_bytes - payload_size(entries))


def snapshot_applied(state: RaftState, snapshot: RaftSnapshot) -> None:
    """Record that the snapshot is durable and installed in the state machine."""
    state.log.unstable.snapshot_written(snapshot.index)
    applied_to(state, snapshot.index, 0)


def applied_to(state: RaftState, index: int, size: int) -> None:
    """Advance the applied index, and leave a joint configuration if that is due.

    `size` is the encoded size in bytes of the entries that this call acknowledges.
    """
    applied = max(index, state.log.applied)
    state.log.applied_to(applied, size)
    if (
        state.tracker.config.auto_leave
        and applied >= state.pending_conf_index
        and state.role is RaftRole.LEADER
    ):
        try:
            on_propose(state, RaftMessage(MessageType.PROP, entries=_LEAVE_JOINT))
        except ProposalDroppedError:
            # Leadership is being transferred. The next leader, or the next applied entry, retries.
            if state.logger:
                state.logger(f"{state.id:x} does not leave the joint configuration yet")

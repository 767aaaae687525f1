"""Build the local messages of a Raft Ready: storage append and apply requests and responses.

`RawNode` uses these functions. In synchronous mode it keeps only the responses.

A Ready is one batch of work that the Raft core hands to its caller, as in etcd-io/raft.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Sequence

from holdfast.control.raft.core.state import RaftState
from holdfast.control.raft.messages import (
    LOCAL_APPEND,
    LOCAL_APPLY,
    HardState,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)

_UNCHANGED = HardState()


def storage_append_message(
    state: RaftState,
    hard_state: HardState | None,
    entries: Sequence[RaftEntry],
    snapshot: RaftSnapshot | None,
) -> RaftMessage | None:
    """Return the STORAGE_APPEND message for a Ready, or None if nothing needs to be written.

    `hard_state` is None if it is unchanged, `entries` are those not yet being written, and
    `snapshot` replaces the log. All messages that must wait for the write become its responses.
    """
    waiting = state.messages_after_append
    if not entries and hard_state is None and snapshot is None and not waiting:
        return None
    term, vote, commit = hard_state or _UNCHANGED
    return RaftMessage(
        MessageType.STORAGE_APPEND,
        to=LOCAL_APPEND,
        sender=state.id,
        term=term,
        vote=vote,
        commit=commit,
        entries=entries,
        snapshot=snapshot,
        # The node's own APP_RESP goes before the response that drops the entries from the unstable
        # log, so that their terms can be looked up without reading storage.
        responses=[*waiting, *storage_append_responses(state, snapshot)],
    )


def storage_append_responses(state: RaftState, snapshot: RaftSnapshot | None) -> list[RaftMessage]:
    """Return the response that marks everything handed out so far as durable, if one is needed.

    `snapshot` is the one in this Ready. The response carries the term to avoid an ABA problem:
    while entries A are being written, another leader's entries B may replace them, and A may then
    come back. The response to the first write of A must not mark the second as durable. The term
    rises in between, and `Raft` does not mark entries as stable for a response from an older term.

    An ignored response would leave its entries unstable. Therefore every write, even one without
    entries, acknowledges the log up to its last index. Each new term causes a write, so all entries
    eventually become stable.
    """
    unstable = state.log.unstable.entries
    if not unstable and snapshot is None:
        return []
    index, log_term = state.log.last_id() if unstable else (0, 0)
    return [
        RaftMessage(
            MessageType.STORAGE_APPEND_RESP,
            to=state.id,
            sender=LOCAL_APPEND,
            term=state.term,
            index=index,
            log_term=log_term,
            snapshot=snapshot,
        )
    ]


def storage_apply_message(state: RaftState, committed: Sequence[RaftEntry]) -> RaftMessage:
    """Return the STORAGE_APPLY message for `committed`, including its response."""
    return RaftMessage(
        MessageType.STORAGE_APPLY,
        to=LOCAL_APPLY,
        sender=state.id,
        entries=committed,
        responses=[storage_apply_response(state, committed)],
    )


def storage_apply_response(state: RaftState, committed: Sequence[RaftEntry]) -> RaftMessage:
    """Return the response that marks `committed` as applied.

    It has no term, because committed entries are valid in every term.
    """
    return RaftMessage(
        MessageType.STORAGE_APPLY_RESP, to=state.id, sender=LOCAL_APPLY, entries=committed
    )

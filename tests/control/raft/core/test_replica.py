"""Test each transition in the table of `replica`, and what holds after any order of events."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.core.replica import Installing, Probing, Replica, Streaming
from holdfast.control.raft.messages import ConfState, HardState, MessageType, RaftSnapshot
from holdfast.control.raft.window import ByteWindow
from tests.control.raft.core.groups import (
    node_with,
    storage_with,
)

COMPACTED, SNAPSHOT, LAST = 30, 60, 70


def member(state: type, match: int = 35) -> Replica:
    """Return a member that has the log up to `match`, and has been sent all that it can take."""
    storage = storage_with(ConfState((1, 2)), [1] * LAST, HardState(1, 1, SNAPSHOT))
    storage.offer = RaftSnapshot(SNAPSHOT, 1, ConfState((1, 2)))
    storage.compact(COMPACTED)
    node = node_with(storage, bytes_per_message=0, inflight_messages=2)
    replica = Replica(node.state, 2)
    replica.match, replica.recent_active = match, True
    window = ByteWindow(100, 2)
    window.begin(38, 1)
    window.begin(40, 1)
    modes = {Probing: Probing(41, False), Streaming: Streaming(41, window)}
    replica.mode = modes.get(state, Installing(SNAPSHOT))
    assert not replica.sync()
    return replica


def happen(replica: Replica, event: str, *numbers: int) -> None:
    match event:
        case "accepted":
            replica.on_acknowledged(*numbers)
        case "rejected":
            replica.on_rejected(*numbers)
        case "arrived" | "failed":
            replica.on_snapshot_ended(has_arrived=event == "arrived")
        case "heartbeat":
            replica.on_heartbeat_response(0)
        case "lost":
            replica.on_unreachable()
        case "sync":
            replica.sync()


@pytest.mark.parametrize(
    ("before", "match", "event", "after", "sent"),
    [
        (Probing, 35, ("accepted", 41), Streaming, [(41, 1), (42, 1)]),
        (Probing, 35, ("accepted", 37), Probing, []),
        (Probing, 35, ("rejected", 40, 37), Probing, [(37, 1)]),
        (Probing, 35, ("rejected", 40, 77), Probing, [(39, 1)]),
        (Probing, 35, ("rejected", 40, 3), Probing, [(35, 1)]),
        (Probing, 20, ("rejected", 40, 25), Installing, ["snapshot"]),
        (Probing, 35, ("heartbeat",), Probing, [(40, 1)]),
        (Streaming, 35, ("accepted", 38), Streaming, [(40, 1)]),
        (Streaming, 35, ("rejected", 38, 36), Probing, [(36, 1)]),
        (Streaming, 35, ("heartbeat",), Streaming, [(40, 0)]),
        (Streaming, 35, ("lost",), Probing, [(35, 1)]),
        (Streaming, 20, ("lost",), Installing, ["snapshot"]),
        (Installing, 20, ("accepted", 29), Installing, []),
        (Installing, 20, ("accepted", 30), Streaming, [(30, 1), (31, 1)]),
        (Installing, 20, ("heartbeat",), Installing, []),
        (Installing, 20, ("arrived",), Probing, []),
        (Installing, 20, ("failed",), Probing, []),
    ],
)
def test_transitions(
    before: type, match: int, event: tuple[Any, ...], after: type, sent: list[object]
) -> None:
    """An append in `sent` is the index before its entries, and their number."""
    replica = member(before, match)
    happen(replica, *event)
    assert sent == [
        "snapshot" if each.type is MessageType.SNAP else (each.index, len(each.entries))
        for each in replica.sync()
    ]
    assert isinstance(replica.mode, after)
    assert not replica.sync()


@pytest.mark.parametrize(
    ("state", "event"),
    [
        (Probing, ("accepted", 19)),
        (Probing, ("rejected", 44, 33)),
        (Probing, ("lost",)),
        (Probing, ("failed",)),
        (Streaming, ("accepted", 20)),
        (Streaming, ("rejected", 20, 10)),
        (Streaming, ("arrived",)),
        (Installing, ("accepted", 20)),
        (Installing, ("rejected", 60, 20)),
        (Installing, ("lost",)),
    ],
)
def test_an_outdated_event_changes_nothing(state: type, event: tuple[Any, ...]) -> None:
    replica = member(state, match=20)
    mode = replica.mode
    happen(replica, *event)
    assert (replica.match, replica.sync()) in ((20, ()), (20, []))
    assert replica.mode is mode


INDEXES = st.integers(0, LAST)
EVENTS = st.one_of(
    st.tuples(st.sampled_from(["arrived", "failed", "heartbeat", "lost", "sync"])),
    st.tuples(st.just("accepted"), INDEXES),
    st.tuples(st.just("rejected"), INDEXES, INDEXES),
)


@settings(deadline=None)
@given(st.lists(EVENTS, max_size=40))
def test_replication_can_go_on_after_any_events(events: list[tuple[Any, ...]]) -> None:
    replica = member(Probing, match=0)
    for event in events:
        match_before = replica.match
        happen(replica, *event)
        next_index = SNAPSHOT + 1 if replica.pending_snapshot else replica.mode.next
        assert match_before <= replica.match < next_index
    for event in ("failed", "heartbeat"):
        happen(replica, event)
    assert replica.match == LAST or replica.sync()

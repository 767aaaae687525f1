"""Test each transition in the table of `replica`, and what holds after any order of events."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.core.replica import Installing, Probing, Replica, Streaming
from holdfast.control.raft.messages import ConfState, HardState, MessageType
from holdfast.control.raft.window import ByteWindow
from tests.control.raft.core.groups import node_with, storage_with

PROBING, STREAMING, INSTALLING = "probe", "replicate", "snapshot"
COMPACTED, SNAPSHOT, LAST = 30, 60, 70


def member(state: str, match: int = 35) -> Replica:
    """Return a member that has the log up to `match`, and has been sent all that it can take."""
    storage = storage_with(ConfState((1, 2)), [1] * LAST, HardState(1, 1, SNAPSHOT))
    storage.create_snapshot(SNAPSHOT, None, b"")
    storage.compact(COMPACTED)
    node = node_with(storage, max_size_per_msg=0, max_inflight_msgs=2)
    replica = Replica(node.raft.state, 2)
    replica.match, replica.recent_active = match, True
    window = ByteWindow(100, 2)
    window.begin(38, 1)
    window.begin(40, 1)
    modes = {PROBING: Probing(41, False), STREAMING: Streaming(41, window)}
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
        (PROBING, 35, ("accepted", 41), STREAMING, [(41, 1), (42, 1)]),
        (PROBING, 35, ("accepted", 37), PROBING, []),
        (PROBING, 35, ("rejected", 40, 37), PROBING, [(37, 1)]),
        (PROBING, 35, ("rejected", 40, 77), PROBING, [(39, 1)]),
        (PROBING, 35, ("rejected", 40, 3), PROBING, [(35, 1)]),
        (PROBING, 20, ("rejected", 40, 25), INSTALLING, ["snapshot"]),
        (PROBING, 35, ("heartbeat",), PROBING, [(40, 1)]),
        (STREAMING, 35, ("accepted", 38), STREAMING, [(40, 1)]),
        (STREAMING, 35, ("rejected", 38, 36), PROBING, [(36, 1)]),
        (STREAMING, 35, ("heartbeat",), STREAMING, [(40, 0)]),
        (STREAMING, 35, ("lost",), PROBING, [(35, 1)]),
        (STREAMING, 20, ("lost",), INSTALLING, ["snapshot"]),
        (INSTALLING, 20, ("accepted", 29), INSTALLING, []),
        (INSTALLING, 20, ("accepted", 30), STREAMING, [(30, 1), (31, 1)]),
        (INSTALLING, 20, ("heartbeat",), INSTALLING, []),
        (INSTALLING, 20, ("arrived",), PROBING, []),
        (INSTALLING, 20, ("failed",), PROBING, []),
    ],
)
def test_transitions(
    before: str, match: int, event: tuple[Any, ...], after: str, sent: list[object]
) -> None:
    """An append in `sent` is the index before its entries, and their number."""
    replica = member(before, match)
    happen(replica, *event)
    assert sent == [
        "snapshot" if each.type is MessageType.SNAP else (each.index, len(each.entries))
        for each in replica.sync()
    ]
    assert replica.state == after
    assert not replica.sync()


@pytest.mark.parametrize(
    ("state", "event"),
    [
        (PROBING, ("accepted", 19)),
        (PROBING, ("rejected", 44, 33)),
        (PROBING, ("lost",)),
        (PROBING, ("failed",)),
        (STREAMING, ("accepted", 20)),
        (STREAMING, ("rejected", 20, 10)),
        (STREAMING, ("arrived",)),
        (INSTALLING, ("accepted", 20)),
        (INSTALLING, ("rejected", 60, 20)),
        (INSTALLING, ("lost",)),
    ],
)
def test_an_outdated_event_changes_nothing(state: str, event: tuple[Any, ...]) -> None:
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
    replica = member(PROBING, match=0)
    for event in events:
        match_before = replica.match
        happen(replica, *event)
        assert match_before <= replica.match < replica.report().next
    for event in ("failed", "heartbeat"):
        happen(replica, event)
    assert replica.match == LAST or replica.sync()

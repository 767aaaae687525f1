"""Test each transition in the table of `progress`, and what holds after any order of events."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.inflights import Inflights
from holdfast.control.raft.progress import Progress, ProgressState

PROBE, REPLICATE, SNAPSHOT = ProgressState.PROBE, ProgressState.REPLICATE, ProgressState.SNAPSHOT
FIRST_INDEX = 50
"""Where the leader's log begins."""


def member(state: ProgressState) -> Progress:
    """Return a member that has the log up to 20, and has just been sent something."""
    progress = Progress(Inflights(2), match=20, next=41)
    if state is PROBE:
        progress.append_sent(5, 100, 30)
    elif state is REPLICATE:
        progress.restart(REPLICATE)
        progress.append_sent(10, 100, 25)
        progress.append_sent(10, 100, 30)
    else:
        progress.snapshot_sent(60)
    assert progress.state is state and progress.is_paused()
    return progress


def happen(progress: Progress, event: str, *numbers: int) -> bool | None:
    match event:
        case "accepted":
            return progress.append_accepted(numbers[0], FIRST_INDEX)
        case "rejected":
            return progress.append_rejected(*numbers)
        case "arrived" | "failed":
            progress.snapshot_ended(has_arrived=event == "arrived")
        case "heartbeat":
            progress.heartbeat_answered()
        case "lost":
            progress.connection_lost()
        case "snapshot":
            progress.snapshot_sent(progress.match + numbers[0])
        case "sent" if not progress.is_paused():
            progress.append_sent(0 if progress.inflights.full() else numbers[0], 10, progress.match)
    return None


@pytest.mark.parametrize(
    ("before", "event", "after", "match", "next_index", "is_paused"),
    [
        (PROBE, ("accepted", 45), REPLICATE, 45, 46, False),
        (PROBE, ("accepted", 20), REPLICATE, 20, 21, False),
        (PROBE, ("rejected", 40, 33), PROBE, 20, 34, False),
        (PROBE, ("rejected", 40, 77), PROBE, 20, 40, False),
        (PROBE, ("rejected", 40, 3), PROBE, 20, 21, False),
        (PROBE, ("heartbeat",), PROBE, 20, 41, False),
        (PROBE, ("snapshot", 40), SNAPSHOT, 20, 61, True),
        (REPLICATE, ("accepted", 30), REPLICATE, 30, 41, False),
        (REPLICATE, ("rejected", 30, 25), PROBE, 20, 21, False),
        (REPLICATE, ("heartbeat",), REPLICATE, 20, 41, False),
        (REPLICATE, ("lost",), PROBE, 20, 21, False),
        (REPLICATE, ("snapshot", 40), SNAPSHOT, 20, 61, True),
        (SNAPSHOT, ("accepted", 48), SNAPSHOT, 48, 61, True),
        (SNAPSHOT, ("accepted", 49), REPLICATE, 49, 50, False),
        (SNAPSHOT, ("heartbeat",), SNAPSHOT, 20, 61, True),
        (SNAPSHOT, ("arrived",), PROBE, 20, 61, True),
        (SNAPSHOT, ("failed",), PROBE, 20, 21, True),
    ],
)
def test_transitions(
    before: ProgressState,
    event: tuple[Any, ...],
    after: ProgressState,
    *,
    match: int,
    next_index: int,
    is_paused: bool,
) -> None:
    progress = member(before)
    assert happen(progress, *event) is not False
    found = progress.state, progress.match, progress.next, progress.is_paused()
    assert found == (after, match, next_index, is_paused)


@pytest.mark.parametrize(
    ("state", "event"),
    [
        (PROBE, ("accepted", 19)),
        (PROBE, ("rejected", 44, 33)),
        (PROBE, ("lost",)),
        (PROBE, ("failed",)),
        (REPLICATE, ("accepted", 20)),
        (REPLICATE, ("rejected", 20, 10)),
        (REPLICATE, ("arrived",)),
        (SNAPSHOT, ("accepted", 20)),
        (SNAPSHOT, ("rejected", 60, 20)),
        (SNAPSHOT, ("lost",)),
    ],
)
def test_an_outdated_event_changes_nothing(state: ProgressState, event: tuple[Any, ...]) -> None:
    progress = member(state)
    progress.recent_active = True
    before = progress.fork()
    assert not happen(progress, *event)
    assert progress == before


def test_a_commit_index_is_sent_again_once_the_member_can_use_it() -> None:
    progress = member(REPLICATE)
    assert progress.could_commit_more(31) and not progress.could_commit_more(30)
    progress.connection_lost()
    assert not progress.could_commit_more(31)
    progress.restart(REPLICATE)
    progress.append_sent(5, 100, 20)
    assert progress.could_commit_more(31)


def test_a_full_window_takes_one_empty_append_for_each_heartbeat() -> None:
    progress = member(REPLICATE)
    progress.heartbeat_answered()
    progress.append_sent(0, 0, 30)
    assert progress.is_paused()


def test_no_append_while_a_snapshot_is_in_flight() -> None:
    with pytest.raises(AssertionError):
        member(SNAPSHOT).append_sent(1, 1, 1)


def test_fork_shares_inflights_and_clone_does_not() -> None:
    progress = member(REPLICATE)
    fork, clone = progress.fork(), progress.clone()
    progress.append_accepted(30, FIRST_INDEX)
    assert (fork.match, fork.inflights.count()) == (20, 1)
    assert (clone.match, clone.inflights.count()) == (20, 2)


INDEXES = st.integers(0, 70)
EVENTS = st.one_of(
    st.tuples(st.sampled_from(["arrived", "failed", "heartbeat", "lost"])),
    st.tuples(st.sampled_from(["accepted", "snapshot"]), INDEXES),
    st.tuples(st.just("rejected"), INDEXES, INDEXES),
    st.tuples(st.just("sent"), st.integers(0, 3)),
)


@settings(deadline=None)
@given(st.lists(EVENTS, max_size=40))
def test_invariants(events: list[tuple[Any, ...]]) -> None:
    progress = Progress(Inflights(3, 20))
    for event in events:
        match_before = progress.match
        happen(progress, *event)
        assert match_before <= progress.match < progress.next
        assert progress.state is SNAPSHOT or progress.pending_snapshot == 0
        assert progress.state is REPLICATE or progress.inflights.count() == 0
    for event in ("failed", "heartbeat"):
        happen(progress, event)
    assert not progress.is_paused(), "replication can always go on"

"""Tests for the controllers' workqueue: deduplication, rate limiting, requeues and back-off."""

from __future__ import annotations

from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.workqueue import BACKOFF_MAX_S, ReconcileResult, WorkQueue

A, B = ReconcileKey("ns", "a"), ReconcileKey("ns", "b")


def drain(work: WorkQueue, now: float) -> list[ReconcileKey]:
    keys = []
    while (key := work.take(now)) is not None:
        keys.append(key)
        work.finish(key, ReconcileResult.DONE, now)
    return keys


def test_keys_are_queued_in_order_without_duplicates() -> None:
    work = WorkQueue()
    for key in (A, B, A):
        work.add(key, 0.0)
    assert drain(work, 0.0) == [A, B]


def test_key_added_during_processing_is_requeued_afterwards() -> None:
    work = WorkQueue()
    work.add(A, 0.0)
    assert work.take(0.0) == A
    work.add(A, 0.0)
    assert work.take(0.0) is None
    work.finish(A, ReconcileResult.DONE, 0.0)
    assert drain(work, 0.0) == [A]
    assert work.take(0.0) is None


def test_additions_within_the_interval_are_coalesced() -> None:
    work = WorkQueue(interval_s=1.0)
    work.add(A, 0.0)
    assert drain(work, 0.0) == [A]
    work.add(A, 0.2)
    work.add(A, 0.5)
    assert drain(work, 0.9) == []
    assert work.deadline() == 1.0
    assert drain(work, 1.0) == [A]
    work.add(A, 5.0)
    assert drain(work, 5.0) == [A]


def test_immediate_requeue_ignores_the_interval() -> None:
    work = WorkQueue(interval_s=1.0)
    work.add(A, 0.0)
    assert work.take(0.0) == A
    work.finish(A, ReconcileResult.DONE, 0.0, requeue_at=0.0)
    assert work.take(0.0) == A


def test_addition_supersedes_a_delayed_requeue() -> None:
    work = WorkQueue()
    work.add(A, 0.0)
    work.take(0.0)
    work.finish(A, ReconcileResult.DONE, 0.0, requeue_at=10.0)
    assert work.deadline() == 10.0
    work.add(A, 3.0)
    assert drain(work, 3.0) == [A]
    assert drain(work, 10.0) == [], "the reconcile at 3 s must cancel the requeue at 10 s"
    assert work.deadline() is None


def test_first_conflict_is_retried_at_once_and_failures_back_off() -> None:
    work = WorkQueue()
    work.add(A, 0.0)
    work.take(0.0)
    work.finish(A, ReconcileResult.CONFLICT, 0.0)
    assert work.take(0.0) == A
    waits, now = [], 0.0
    for _ in range(16):
        work.finish(A, ReconcileResult.FAILED, now)
        work.add(A, now)
        assert work.take(now) is None
        due = work.deadline()
        assert due is not None
        waits.append(due - now)
        now = due
        assert work.take(now) == A
    assert waits == sorted(waits)
    assert waits[-1] == BACKOFF_MAX_S
    work.finish(A, ReconcileResult.DONE, now)
    work.add(A, now)
    assert work.take(now) == A


def test_idle_keys_leave_no_state() -> None:
    work = WorkQueue(interval_s=1.0)
    for number in range(100):
        work.add(ReconcileKey("ns", str(number)), 0.0)
    drain(work, 0.0)
    work.add(A, 2.0)
    drain(work, 2.0)
    drain(work, 4.0)
    state = {name: len(value) for name, value in vars(work).items() if hasattr(value, "__len__")}
    assert set(state.values()) == {0}


def test_a_paused_key_waits_even_if_it_is_added_or_asks_to_continue() -> None:
    queue, key = WorkQueue(), ReconcileKey("default", "large")
    queue.add(key, 0.0)
    assert queue.take(0.0) == key
    queue.add(key, 0.5)
    queue.finish(key, ReconcileResult.DONE, 1.0, 1.0, pause_s=2.0)
    queue.add(key, 1.5)
    assert queue.take(2.9) is None
    assert queue.take(3.0) == key


def test_new_keys_take_turns_with_demoted_ones() -> None:
    queue = WorkQueue()
    for name in "abcd":
        queue.add(ReconcileKey("", name), 0)
    queue.demote_ready(1)
    for name in "xdy":
        queue.add(ReconcileKey("", name), 1)
    assert len(queue) == len(queue.ready_keys) == 6
    assert "".join(key.name for key in iter(lambda: queue.take(1), None)) == "xadbyc"
    assert queue.is_idle

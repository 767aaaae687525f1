"""Test the gaps between the epochs of a store."""

from __future__ import annotations

import pytest

from holdfast.control.store import epochs, records
from holdfast.control.store.commands import Epoch
from holdfast.control.store.epochs import PER_SECOND, RevisionGap
from holdfast.control.store.history import KEPT_MAX, RevisionSamples
from holdfast.control.store.state import StoreState

GAPS = (RevisionGap(10, 100, 0, 0, False), RevisionGap(105, 200, 0, 0, False))


@pytest.mark.parametrize(
    ("revision", "is_lost"),
    [(10, False), (11, True), (99, True), (100, False), (106, True), (203, False), (204, True)],
)
def test_a_revision_in_a_gap_or_above_the_latest_is_lost(revision: int, is_lost: bool) -> None:
    assert epochs.is_lost(GAPS, 203, revision) == is_lost


@pytest.mark.parametrize(("changes", "revision"), [(3, 200), (4, 105), (9, 100), (10, 10), (12, 8)])
def test_changes_are_counted_across_gaps(changes: int, revision: int) -> None:
    assert epochs.revision_before(GAPS, 203, changes) == revision
    assert epochs.changes_between(GAPS, revision, 203) == changes


@pytest.mark.parametrize(
    ("after_s", "first_s"), [(0, 1000), (1000, 1001), (1030, 1031), (5000, 5001 + 7)]
)
def test_an_epoch_begins_at_the_clock_or_else_after_the_revision(
    after_s: int, first_s: int
) -> None:
    assert (
        epochs.first_revision(after_s * PER_SECOND + 5, 1000.5, lambda _: 7) == first_s * PER_SECOND
    )


@pytest.mark.parametrize(("lost", "changes"), [(639, 103), (9000 * PER_SECOND + 12, 12)])
def test_skipped_revisions_do_not_count_as_lost_changes(lost: int, changes: int) -> None:
    assert epochs.lost_changes(536, lost) == changes


def test_a_gap_does_not_expire_the_history_before_it() -> None:
    gaps = (RevisionGap(10, 10 * KEPT_MAX, 0, 0, False),)
    assert RevisionSamples().desired_floor(0.0, 10 * KEPT_MAX, 3, gaps) == 3


def test_an_epoch_is_one_change_and_never_goes_back() -> None:
    state, (epoch,) = StoreState(), records.decode(records.encode([Epoch(100, 7, 5)]))
    assert isinstance(epoch, Epoch)
    assert [change.revision for change in state.begin_epoch(epoch).changes] == [100]
    assert state.begin_epoch(epoch).changes == ()
    assert epochs.gaps(state.row) == (RevisionGap(0, 100, 7, 5, False),)


def test_the_gap_after_a_restored_backup_is_expected() -> None:
    state = StoreState()
    state.position.revision = 500 + (1 << 32)
    state.begin_epoch(Epoch(1 << 40, 0, 0))
    state.begin_epoch(Epoch(1 << 41, 0, 0))
    assert [gap.is_expected for gap in epochs.gaps(state.row)] == [True, False]


def test_the_oldest_gaps_merge_so_that_their_revisions_stay_lost() -> None:
    state = StoreState()
    for number in range(1, epochs.GAPS_MAX + 3):
        state.begin_epoch(Epoch(number * 100, 0, 0))
    gaps = epochs.gaps(state.row)
    assert len(gaps) == epochs.GAPS_MAX
    assert gaps[0] == RevisionGap(0, 300, 0, 0, True)

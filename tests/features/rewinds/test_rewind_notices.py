"""Test the decisions about the notice of a rewind."""

from __future__ import annotations

from dataclasses import replace

import pytest

from holdfast.control.features.rewinds import notices
from holdfast.control.store.epochs import RevisionGap

GAP = RevisionGap(536, 5_000_000, 1_800_000_240, 1_800_000_000, False)
RESTORE = RevisionGap(5_000_010, 9_000_000, 0, 0, True)
FOUND = notices.notice_of("ours", GAP, 5_000_003, 1_800_000_245)


@pytest.mark.parametrize(
    ("revision", "is_evidence"),
    [
        (0, False),
        (536, False),
        (639, True),
        (6_000_000, False),
        (9_000_009, True),
        (1 << 62, False),
    ],
)
def test_only_an_unexpected_revision_is_evidence(revision: int, is_evidence: bool) -> None:
    assert notices.is_evidence((GAP, RESTORE), 9_000_003, revision) == is_evidence


def test_the_witnesses_of_one_rewind_share_a_notice() -> None:
    first = replace(notices.with_witness(None, FOUND, "node-1", 639), is_settled=True)
    notice = notices.with_witness(first, FOUND, "node-2", 600)
    assert not notice.is_settled
    assert notices.describe(notice) == (
        "the cluster went back in time by about 4m, to its state of 2027-01-15T08:00:00Z, as when "
        "a disk is restored from a snapshot: it has lost at least 103 changes that node-1, node-2 "
        "had seen"
    )


def test_only_a_later_rewind_replaces_the_notice() -> None:
    later = notices.notice_of("ours", RESTORE, 9_000_003, 1_800_009_000)
    notice = notices.with_witness(FOUND, later, "node-1", 5_000_011)
    assert (notice.kept, notice.changes) == (5_000_010, 1)
    assert notices.with_witness(notice, FOUND, "node-2", 639) == notice


def test_without_epochs_evidence_is_grouped_by_time() -> None:
    known = notices.with_witness(None, notices.notice_of("ours", None, 536, 1000), "a", None)
    early, late = (notices.notice_of("ours", None, 540, at) for at in (1010, 9000))
    assert notices.with_witness(known, early, "b", None).witnesses == ("a", "b")
    assert notices.with_witness(known, late, "b", None).witnesses == ("b",)

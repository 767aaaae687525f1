"""Tests that the campaign's checkers find what they are for, and accept a correct failover."""

from __future__ import annotations

from tests.storage_faults import ledger
from tests.storage_faults.ledger import AcknowledgedCommit

FAILOVER = [
    AcknowledgedCommit(1, "a", "old", began_at=0, acknowledged_at=1),
    AcknowledgedCommit(2, "b", "new", began_at=10, acknowledged_at=11),
    AcknowledgedCommit(3, "a", "old", began_at=2, acknowledged_at=12),
    AcknowledgedCommit(4, "b", "new", began_at=13, acknowledged_at=14),
]


def test_only_acknowledged_rows_must_exist() -> None:
    assert not ledger.lost(FAILOVER, {1, 2, 3, 4, 5})
    assert ledger.lost(FAILOVER, {1, 2, 4}) == [FAILOVER[2]]


def test_a_replaced_server_may_answer_late_but_not_commit() -> None:
    assert not ledger.by_replaced_servers(FAILOVER)
    late = AcknowledgedCommit(5, "a", "old", began_at=12, acknowledged_at=13)
    assert ledger.by_replaced_servers([*FAILOVER, late]) == [late]

"""Test when a node's connections cannot follow the monitors."""

from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment
from holdfast.storaged.pool.addresses import has_lost_monitors


def assignment(**hosts: int) -> StorageAssignment:
    monitors = [{"name": name, "address": f"192.0.2.{host}"} for name, host in hosts.items()]
    return StorageAssignment(monitors=monitors)


def test_a_single_move_counts_but_a_replacement_does_not() -> None:
    assert has_lost_monitors(assignment(a=1, b=2, c=3), assignment(a=21, b=2, c=3))
    assert not has_lost_monitors(assignment(a=1, b=2, c=3), assignment(d=21, b=2, c=3))

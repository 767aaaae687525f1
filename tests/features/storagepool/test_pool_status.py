"""How the leader derives the pool's status and the nodes' assignments from their reports."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolObservation, StorageReport
from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool
from holdfast.control.features.storagepool.assignments import assignment_for
from holdfast.control.features.storagepool.reports import StorageReports
from holdfast.control.features.storagepool.status import next_status


class ScriptedPool:
    """A pool with a disk on each node, whose nodes report what a test tells them to."""

    def __init__(self, nodes="abcd"):
        disks = [{"name": node, "node": node, "size": "2Gi"} for node in nodes]
        self.pool = StoragePool(metadata={"uid": "id"}, spec={"disks": disks})
        self.status = self.pool.status
        self.addresses = {node: f"10.0.0.{ord(node)}" for node in nodes}
        self.now = 1000.0
        self.reports = StorageReports(self.now)

    def step(self, silent="", local=None, quorum=True, purged="", after_s=20):
        self.now += after_s
        disks, monitors = self.status.disks, self.status.monitors
        observation = PoolObservation(
            monitors=[each.name for each in monitors if each.node not in purged],
            quorum=[each.name for each in monitors if each.node not in silent + purged],
            ok_to_stop=self.addresses,
            purged=[disk.uid for disk in disks if disk.disk.node in purged],
            data={"sharedVolumesAvailable": True, "usedBytes": 10**9 + int(self.now)},
        )
        for disk in disks:
            observation.disks.add(uid=disk.uid, state="Down" if disk.disk.node in silent else "Up")
        for node in sorted(set(self.addresses) - set(silent)):
            report = StorageReport(
                boot_id="1", observation=observation if quorum and monitors else None
            )
            for disk in self.assignment(node).disks:
                state = (local or {}).get(node, "Up")
                report.disks.add(uid=disk.uid, state=state, formatted=state != "Rejected")
            self.reports.add(node, report, 2, self.now)
        self.derive()

    def derive(self):
        self.reports.expire(self.now)
        self.status.CopyFrom(next_status(self.pool, self.reports, self.addresses, self.now))

    def assignment(self, node):
        return assignment_for(Node(metadata={"name": node}), self.pool, b"secret", {})

    def monitors(self):
        return "".join(each.node for each in self.status.monitors if not each.removing)

    def may_stop(self):
        return "".join(node.name for node in self.status.nodes if node.okToStop)


@pytest.fixture
def pool():
    result = ScriptedPool()
    for _ in range(3):
        result.step()
    assert (result.status.phase, result.monitors(), result.may_stop()) == ("Healthy", "abc", "abcd")
    return result


def test_nothing_starts_until_three_nodes_accept_their_disks():
    pool = ScriptedPool("abc")
    for _ in range(3):
        pool.step(local={"c": "Rejected"})
    assert (pool.status.phase, pool.monitors()) == ("Creating", "")


def test_small_changes_of_usage_are_not_written(pool):
    before = str(pool.status)
    pool.step()
    assert str(pool.status) == before


def test_only_nodes_with_a_monitor_get_the_secret(pool):
    assert pool.assignment("a").root_secret
    assert not pool.assignment("d").root_secret
    assert list(pool.assignment("d").disk_keys) == [pool.status.disks[3].uid]
    assert not pool.assignment("other").disk_keys


def test_a_node_speaks_only_for_its_own_disks(pool):
    pool.step(local={"a": "Lost"})
    assert [disk.state for disk in pool.status.disks] == ["Lost", "Up", "Up", "Up"]


def test_no_other_node_may_stop_before_ceph_has_noticed_a_crash(pool):
    pool.step(local={"a": "Down"})
    assert pool.may_stop() == "a"


def test_the_last_two_monitors_may_not_stop(pool):
    pool.step(silent="a")
    assert (pool.status.phase, pool.may_stop()) == ("Degraded", "ad")


def test_a_new_leader_neither_raises_an_alarm_nor_lets_a_node_stop(pool):
    pool.reports = StorageReports(pool.now)
    pool.derive()
    assert (pool.status.phase, pool.may_stop()) == ("Healthy", "")


def test_a_dead_monitor_is_removed_before_another_is_added(pool):
    pool.step(silent="a")
    pool.step(silent="a", after_s=599)
    assert pool.monitors() == "abc"
    pool.step(silent="a")
    assert pool.monitors() == "bc"
    pool.step(silent="a", purged="a")
    assert pool.monitors() == "bcd"


def test_a_long_outage_replaces_no_monitor(pool):
    pool.step(silent="ab", quorum=False)
    pool.step(silent="ab", quorum=False, after_s=9000)
    assert pool.status.phase == "Unavailable"
    pool.step(silent="a")
    assert pool.monitors() == "abc"


def test_a_node_that_returns_erases_the_disk_that_was_removed(pool):
    del pool.pool.spec.disks[3]
    pool.step(silent="d")
    assert pool.status.disks[3].state == "Down"
    pool.step(silent="d", purged="d")
    pool.step(silent="d", purged="d")
    assert len(pool.status.disks) == 3
    assert [disk.state for disk in pool.assignment("d").disks] == ["Released"]
    pool.step(local={"d": "Released"})
    assert not pool.assignment("d").disks

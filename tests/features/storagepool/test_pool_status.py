"""How the leader derives the pool's status and the nodes' assignments from their reports."""

from __future__ import annotations

import pytest

from holdfast.control.features.storagepool.reports import StorageReports
from tests.features.storagepool.pools import ScriptedPool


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

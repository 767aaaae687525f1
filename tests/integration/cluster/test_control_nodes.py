"""Test several control node processes: failover, leader transfer, removal and recovery.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
`local_cluster.refused(...)` runs a command that must fail, and returns its output.
Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.control.dashboard.browser import PageSocket, browser_at
from tests.support.cluster import HOLDFAST, Cluster, cluster, started_cluster
from tests.support.control_nodes import (
    HOLLOW,
    WEB,
    follower,
    leader,
    pid_of,
    pods,
    roles,
    signal_during_writes,
    untouched,
    wait_until_caught_up,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    """Yield a cluster with three control nodes, three hollow nodes and six pods."""
    with cluster() as lab:
        output = lab.holdfast("up", "--detach", "--control", "3", *HOLLOW)
        assert all(f"control-{number} votes" in output for number in (1, 2, 3))
        lab.apply(WEB)
        lab.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        yield lab


def check_failover(local_cluster: Cluster, pid: int, signum: signal.Signals) -> None:
    """Kill or suspend the leader during writes, and assert that no write is lost or fails."""
    with local_cluster.home.entered():
        writers, existing = asyncio.run(signal_during_writes(local_cluster, pid, signum))
    assert set(writers.acknowledged) <= existing, "acknowledged writes are lost"
    assert not writers.failed, writers.failed
    assert len(writers.acknowledged) == len(set(writers.acknowledged))


def test_killing_the_leader_loses_no_acknowledged_write(local_cluster: Cluster) -> None:
    wait_until_caught_up(local_cluster)
    before, victim = pods(local_cluster), leader(local_cluster)
    check_failover(local_cluster, pid_of(local_cluster, victim), signal.SIGKILL)
    # The supervisor restarts the killed control node, which may win a later election.
    assert leader(local_cluster)
    until(lambda: len(local_cluster.pids("holdfast.control")) == 3, "the killed leader restarts")
    assert untouched(before, pods(local_cluster))
    nodes = local_cluster.items("nodes")
    assert not [node for node in nodes if node["spec"].get("taints")], "a node was marked as lost"


def test_frozen_leader_is_replaced_without_failed_writes(local_cluster: Cluster) -> None:
    """The kernel still accepts connections for the suspended leader, but nothing answers."""
    wait_until_caught_up(local_cluster)
    victim = leader(local_cluster)
    pid = pid_of(local_cluster, victim)
    try:
        check_failover(local_cluster, pid, signal.SIGSTOP)
        assert len(pods(local_cluster)) == 6
        assert leader(local_cluster) != victim
    finally:
        os.kill(pid, signal.SIGCONT)


def test_the_new_leader_runs_controllers_and_the_scheduler(local_cluster: Cluster) -> None:
    successor = follower(local_cluster)
    local_cluster.holdfast("member", "transfer", successor)
    for replicas in (9, 6):
        local_cluster.holdfast("scale", "deployment/web", f"--replicas={replicas}")
        local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        until(lambda wanted=replicas: len(pods(local_cluster)) == wanted, f"{replicas} pods")


def test_killed_member_catches_up(local_cluster: Cluster) -> None:
    victim = follower(local_cluster)
    os.kill(pid_of(local_cluster, victim), signal.SIGKILL)
    local_cluster.holdfast("create", "configmap", "meanwhile", "--from-literal=a=b")
    until(lambda: len(local_cluster.pids("holdfast.control")) == 3, "the killed member restarts")
    wait_until_caught_up(local_cluster)


def test_leadership_is_handed_over_on_request(local_cluster: Cluster) -> None:
    successor = follower(local_cluster)
    assert f"control node {successor} is the leader now" in local_cluster.holdfast(
        "member", "transfer", successor
    )
    assert leader(local_cluster) == successor
    assert 'there is no control node "nobody"' in local_cluster.refused(
        "member", "transfer", "nobody"
    )
    assert "is already a voter" in local_cluster.refused("member", "promote", successor)
    status = local_cluster.holdfast("cluster", "status")
    assert status.count("voter") == 2
    assert status.count("leader") == 1


def test_the_dashboard_works_on_a_follower_and_across_leader_changes(
    local_cluster: Cluster,
) -> None:
    with local_cluster.home.entered():
        asyncio.run(use_dashboard(local_cluster, follower(local_cluster)))


async def use_dashboard(local_cluster: Cluster, name: str) -> None:
    """Keep one page open on a control node while it follows, leads, and follows again."""
    link = local_cluster.holdfast("dashboard")
    other = next(member for member in roles(local_cluster) if member != name)
    port = 6443 + 10 * (int(name.rpartition("-")[2]) - 1)
    async with browser_at(port, Path(local_cluster.environment["KUBECONFIG"])) as browser:
        status, reply = await browser.post("login", code=link.partition("code=")[2].split()[0])
        assert status == 200, reply
        async with browser.page(token := reply["token"]) as page:
            table = await page.send(table={"resource": "configmaps", "search": "from-page"})
            await create_and_see(page, table, 1)
            for total, successor in enumerate((name, other), 2):
                transfer_leadership(local_cluster, successor)
                await create_and_see(page, table, total)
        assert (await browser.post("logout", token))[0] == 200
        assert await browser.user(token) == 401


def transfer_leadership(local_cluster: Cluster, successor: str) -> None:
    def leads() -> bool:
        local_cluster.attempt(HOLDFAST, "member", "transfer", successor)
        return leader(local_cluster) == successor

    until(leads, f"{successor} leads")


async def create_and_see(page: PageSocket, table: int, total: int) -> None:
    """Create a ConfigMap through the page, and wait until its open list has `total` rows."""
    text = f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: from-page-{total}}}}}"
    await page.send(edit={"yaml": text, "apply": True})
    await page.until(table, lambda data: data["total"] == total)


def test_cluster_grows_shrinks_and_is_recovered() -> None:
    """Start one control node, grow to three, remove the leader, and recover from one node."""
    with started_cluster(*HOLLOW) as local_cluster:
        assert list(roles(local_cluster).values()) == ["leader"]
        assert "--join hf1." in local_cluster.holdfast("member", "add")
        local_cluster.apply(WEB)
        local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        before = pods(local_cluster)
        local_cluster.holdfast("down")
        assert "control-3 votes" in local_cluster.holdfast("up", "--detach", "--control", "3")
        stop_and_start(local_cluster)
        survivor = remove_leader(local_cluster)
        until(lambda: untouched(before, pods(local_cluster)), "the same pods are still running")
        recover(local_cluster, survivor)


def stop_and_start(local_cluster: Cluster) -> None:
    """Check that all control nodes keep their data over a restart and need no new join token."""
    before = roles(local_cluster).keys()
    local_cluster.holdfast("down")
    assert "not remove any" in local_cluster.refused("up", "--detach", "--control", "1")
    assert "must be 1, 3 or 5" in local_cluster.refused("up", "--detach", "--control", "4")
    local_cluster.holdfast("up", "--detach")
    assert roles(local_cluster).keys() == before


def remove_leader(local_cluster: Cluster) -> str:
    """Remove the leader from the cluster, and return the new leader's name."""
    old_leader = leader(local_cluster)

    def is_removed() -> bool:
        # Raft ignores a membership change around an election, and the command then says so.
        result = local_cluster.attempt(HOLDFAST, "member", "remove", old_leader)
        if "another membership change is in progress" in result.stderr:
            return False
        assert f"control node {old_leader} removed" in result.stdout, result.stderr
        return True

    until(is_removed, "the leader is removed")
    until(lambda: old_leader not in roles(local_cluster), "the member list drops the old leader")
    local_cluster.holdfast("create", "configmap", "after", "--from-literal=a=b")
    assert f'there is no control node "{old_leader}"' in local_cluster.refused(
        "member", "remove", old_leader
    )
    return leader(local_cluster)


def recover(local_cluster: Cluster, survivor: str) -> None:
    """Check that the cluster can be recovered from the data of a single control node."""
    local_cluster.holdfast("down")
    number = int(survivor.rpartition("-")[2])
    directory = local_cluster.data_dir / ("control" if number == 1 else f"control-{number}")
    error = local_cluster.refused("recover", "--data-dir", str(directory), "--yes")
    assert "--force-new-cluster" in error
    flags = ("recover", "--force-new-cluster", "--data-dir", str(directory))
    assert "add --yes" in local_cluster.refused(*flags)
    assert "of one control node" in local_cluster.holdfast(*flags, "--yes")
    no_dir_error = local_cluster.refused(
        "recover", "--force-new-cluster", "--yes", "--data-dir", "/nowhere"
    )
    assert "holds no data of a control node" in no_dir_error
    for name in ("control", "control-2", "control-3"):
        if (local_cluster.data_dir / name) != directory:
            shutil.rmtree(local_cluster.data_dir / name)
    if number != 1:
        directory.rename(local_cluster.data_dir / "control")
    local_cluster.holdfast("up", "--detach")
    assert len(roles(local_cluster)) == 3, "two new control nodes join the survivor"
    assert "after" in local_cluster.holdfast("get", "configmaps")
    until(lambda: len(pods(local_cluster)) == 6, "the six pods are listed")

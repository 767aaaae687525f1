"""Test control node processes on Debian's etcd: failover, restarts and invalid configurations.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it. A
cluster's `home` is its network namespace, and `home.entered()` runs a block inside it. Hollow nodes
simulate their containers, as in Kubemark. `other_lab` is a separate test cluster, whose control
nodes the test starts itself.
"""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.machines.light.programs import Program
from tests.support.cluster import Cluster, cluster
from tests.support.control_nodes import (
    HOLLOW,
    WEB,
    leader,
    pid_of,
    pods,
    roles,
    signal_during_writes,
    untouched,
)
from tests.support.etcd_servers import EtcdServers
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


@contextmanager
def etcd(local_cluster: Cluster, directory: Path) -> Iterator[str]:
    """Start an etcd on the test machine, and yield the value for `--store`."""
    with local_cluster.home.entered():
        servers = EtcdServers(directory)
        try:
            servers.start()
            store_url = f"etcd://{servers.hosts}"
        except BaseException:
            servers.stop()
            raise
    try:
        yield store_url
    finally:
        servers.stop()


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Yield a cluster with three control nodes on one etcd, three hollow nodes and six pods."""
    with cluster() as new_cluster, etcd(new_cluster, tmp_path_factory.mktemp("etcd")) as store:
        output = new_cluster.holdfast("up", "--detach", "--control", "3", "--store", store, *HOLLOW)
        assert "control-1 runs" in output
        new_cluster.apply(WEB)
        new_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
        yield new_cluster


def test_killing_the_leader_loses_no_acknowledged_write(local_cluster: Cluster) -> None:
    until(
        lambda: sorted(roles(local_cluster).values()) == ["leader", "voter", "voter"],
        "one of three control nodes leads",
    )
    before, victim = pods(local_cluster), leader(local_cluster)
    with local_cluster.home.entered():
        writers, stored_names = asyncio.run(
            signal_during_writes(local_cluster, pid_of(local_cluster, victim), signal.SIGKILL)
        )
    assert set(writers.acknowledged) <= stored_names, "acknowledged writes are lost"
    assert not writers.failed, writers.failed
    # The killed control node may lead again, because it restarts before its lease expires.
    assert leader(local_cluster), "no leader was elected"
    until(lambda: len(local_cluster.pids("holdfast.control")) == 3, "the killed leader restarts")
    local_cluster.holdfast("scale", "deployment/web", "--replicas=7")
    local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
    local_cluster.holdfast("scale", "deployment/web", "--replicas=6")
    until(lambda: len(pods(local_cluster)) == 6, "six pods")
    assert len(pods(local_cluster).keys() & before.keys()) >= 5
    # With two fresh lists, `untouched` checks that all pods are running and none has restarted.
    until(lambda: untouched(pods(local_cluster), pods(local_cluster)), "all pods are running")


def test_raft_only_member_commands_are_rejected(local_cluster: Cluster) -> None:
    leader_name = leader(local_cluster)
    follower = next(name for name, role in roles(local_cluster).items() if role == "voter")
    assert "nobody to promote" in local_cluster.refused("member", "promote", follower)
    assert "takes over at once" in local_cluster.refused("member", "transfer", follower)
    assert "stop it first" in local_cluster.refused("member", "remove", leader_name)
    assert "--store etcd://" in local_cluster.holdfast("member", "add")


def test_cluster_restarts_only_with_its_etcd(local_cluster: Cluster) -> None:
    before = roles(local_cluster).keys()
    local_cluster.holdfast("down")
    assert "that uses etcd" in local_cluster.refused("up", "--detach", "--store", "raft")
    error = local_cluster.refused("up", "--detach", "--store", "etcd://127.0.0.1:http")
    assert "--store: '127.0.0.1:http': 'http' is not a port" in error
    assert "must be raft or begin with etcd://" in local_cluster.refused(
        "up", "--store", "redis://x"
    )
    local_cluster.holdfast("up", "--detach", "--store", _previous_store_url(local_cluster))
    assert roles(local_cluster).keys() == before
    until(lambda: len(pods(local_cluster)) == 6, "the six pods are listed")


def _previous_store_url(local_cluster: Cluster) -> str:
    """Return the previous value of `--store`, from the latest log line that contains it."""
    lines = (local_cluster.data_dir / "logs" / "control.log").read_text().splitlines()
    store_lines = [line for line in lines if "store opened" in line]
    return "etcd://" + store_lines[-1].partition("etcd at ")[2].partition('"')[0].split()[0]


def test_a_control_node_of_another_cluster_does_not_start(tmp_path: Path) -> None:
    with cluster() as other_lab, etcd(other_lab, tmp_path / "etcd") as store:
        first = tmp_path / "first"
        kubeconfig = other_lab.data_dir / "admin.kubeconfig"
        flags = ("--store", store, "--port", "6444")
        with run_control_node(other_lab, first, *flags, "--kubeconfig", str(kubeconfig)):
            until(kubeconfig.exists, "the control node writes its kubeconfig")
            other_lab.holdfast("create", "configmap", "kept", "--from-literal=a=b")
            _check_foreign_nodes_are_rejected(other_lab, tmp_path, store)
            copy = tmp_path / "copy"
            shutil.copytree(first, copy)
            with run_control_node(
                other_lab, copy, "--store", store, "--port", "6464", "--name", "copy"
            ):
                until(lambda: len(roles(other_lab)) == 2, "the copy is listed as a member")
                assert "is in use by process" in _startup_error(other_lab, first, *flags)
                duplicate_name_flags = ("--name", "control-1", "--port", "6484")
                second_copy = tmp_path / "again"
                shutil.copytree(copy, second_copy)
                assert "another control node is called" in _startup_error(
                    other_lab, second_copy, "--store", store, *duplicate_name_flags
                )
            assert "kept" in other_lab.holdfast("get", "configmaps")
        assert "holds no cluster under /else" in _startup_error(
            other_lab, first, "--store", f"{store}/else"
        )
        shutil.rmtree(other_lab.data_dir)  # It was not created by `up`.


def _check_foreign_nodes_are_rejected(other_lab: Cluster, tmp_path: Path, store: str) -> None:
    new = tmp_path / "new"
    assert "join it with --join" in _startup_error(
        other_lab, new, "--store", store, "--port", "6454"
    )
    token = other_lab.holdfast("member", "add").partition("--join ")[2].strip()
    joining = ("--join", token, "--name", "new", "--port", "6454")
    assert "start the new control node with --store" in _startup_error(other_lab, new, *joining)
    new_cluster_flags = ("--store", f"{store}/mine", "--port", "6454")
    with run_control_node(
        other_lab, tmp_path / "mine", *new_cluster_flags, "--kubeconfig", str(tmp_path / "mine.kc")
    ):
        until((tmp_path / "mine.kc").exists, "another cluster on the same etcd")
    other = tmp_path / "other"
    other.mkdir()
    shutil.copytree(tmp_path / "mine" / "authority", other / "authority")
    assert "a different CA" in _startup_error(other_lab, other, "--store", store, "--port", "6454")
    error = _startup_error(other_lab, tmp_path / "mine", "--store", store, "--port", "6454")
    assert "holds cluster" in error


def _program(directory: Path) -> tuple[str, ...]:
    return (sys.executable, "-m", "holdfast.control", "--data-dir", str(directory))


def _startup_error(other_lab: Cluster, directory: Path, *flags: str) -> str:
    """Run a control node that must fail to start, and return its error message."""
    result = other_lab.home.attempt(*_program(directory), *flags)
    assert result.returncode == 1, result.stdout + result.stderr
    assert "Traceback" not in result.stderr
    return result.stderr


@contextmanager
def run_control_node(other_lab: Cluster, directory: Path, *flags: str) -> Iterator[None]:
    """Run a control node for the duration of the block."""
    log = directory.parent / f"{directory.name}.log"
    program = Program(other_lab.home, (*_program(directory), *flags), log)
    program.start()
    try:
        yield
    finally:
        program.stop()

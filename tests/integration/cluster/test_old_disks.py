"""Test clusters whose control nodes come back with the store of an earlier moment."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.control_nodes import leader, pid_of, wait_until_caught_up
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

STATEFUL_SET = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      nodeName: %s
      containers: [{name: c, image: "localhost/holdfast-demo:1", command: [sleep, "3600"]}]
"""


@contextmanager
def frozen(pid: int, then: signal.Signals = signal.SIGCONT) -> Iterator[None]:
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, then)


def data_dir(lab: Cluster, name: str) -> Path:
    return lab.data_dir / name.removesuffix("-1")


def take_snapshot(lab: Cluster, name: str, snapshots: Path) -> None:
    (snapshots / name).mkdir()
    with frozen(pid_of(lab, name)):
        for file in ("store.db", "store.db-wal"):
            shutil.copy2(data_dir(lab, name) / file, snapshots / name)


def put_back(lab: Cluster, name: str, snapshots: Path) -> None:
    """Replace the store of a frozen control node, which must then be killed."""
    for file in data_dir(lab, name).glob("store.db*"):
        file.unlink()
    for file in (snapshots / name).iterdir():
        shutil.copy2(file, data_dir(lab, name))


def notice(lab: Cluster) -> dict[str, Any]:
    """Return the problem that reports a rewind, or an empty one."""
    output = lab.attempt(HOLDFAST, "why", "-A", "-o", "json").stdout
    problems = json.loads(output or "{}").get("problems", ())
    return next((row for row in problems if row["problem"]["reason"] == "ClusterRewound"), {})


def pod_field(lab: Cluster, path: str) -> str:
    return lab.attempt(HOLDFAST, "get", "pod", "db-0", "-o", f"jsonpath={{{path}}}").stdout


def watch_as_user(lab: Cluster, revision: int) -> None:
    async def watch() -> None:
        endpoint = kubeconfig.load((Path(lab.environment["KUBECONFIG"]),))
        async with Client.connect(endpoint) as client:
            await anext(client.watch("configmaps", after=revision))

    lab.home.call(lambda: asyncio.run(watch()))


def test_nodes_follow_the_only_control_node_back_in_time(tmp_path: Path) -> None:
    with started_cluster("--nodes", "2") as lab:
        take_snapshot(lab, "control-1", tmp_path)
        for node in ("node-1", "node-2"):  # Each node sees a change that will be lost.
            lab.holdfast("label", "node", node, "lost=true")
        lab.apply(STATEFUL_SET % "node-2")
        lab.holdfast("rollout", "status", "statefulset/db", "--timeout=90s")
        forgotten = pod_field(lab, ".metadata.uid")
        agents = lab.pids("holdfast.node")
        (agent,) = (pid for pid in agents if b"node-2" in Path(f"/proc/{pid}/cmdline").read_bytes())

        with frozen(agent):
            with frozen(pid_of(lab, "control-1"), then=signal.SIGKILL):
                put_back(lab, "control-1", tmp_path)
            until(lambda: "node-2 may still" in notice(lab).get("cause", ""), "it is reported")
            lab.apply(STATEFUL_SET % "node-1")
            until(lambda: "has forgotten" in pod_field(lab, ".status"), "the new pod waits")
            assert lab.processes_of(forgotten, b"3600")
            assert not lab.processes_of(pod_field(lab, ".metadata.uid"), b"3600")

        lab.holdfast("rollout", "status", "statefulset/db", "--timeout=90s")
        assert not lab.processes_of(forgotten, b"3600")
        assert lab.pids("holdfast.node") == agents
        assert "went back in time" in lab.holdfast("get", "events", "-A")
        problem = notice(lab)
        assert "by about" in problem["cause"] and "at least" in problem["cause"]
        lab.holdfast(*problem["problem"]["steps"][0]["lines"][0].split()[1:])
        until(lambda: not notice(lab), "the notice has ended")


def test_a_restarted_agent_is_still_a_witness(tmp_path: Path) -> None:
    with started_cluster() as lab:
        take_snapshot(lab, "control-1", tmp_path)
        revision = "--output=jsonpath={.metadata.resourceVersion}"
        lost = int(lab.holdfast("create", "configmap", "lost", revision))
        (record,) = until(lambda: [*lab.data_dir.glob("nodes/*/seen-revision.json")], "a record")
        until(lambda: json.loads(record.read_text())[1] >= lost, "the node has saved the revision")
        lab.holdfast("down")
        put_back(lab, "control-1", tmp_path)
        lab.holdfast("up", "--detach")
        until(lambda: notice(lab), "it is reported")


def test_three_members_from_different_moments_agree_again(tmp_path: Path) -> None:
    with started_cluster("--control", "3", "--runtime", "hollow", "--nodes", "1") as lab:
        with pytest.raises(ApiError, match="no part of this cluster's history"):
            watch_as_user(lab, 1 << 52)
        ahead = leader(lab)
        assert not notice(lab)
        others = [name for n in (1, 2, 3) if (name := f"control-{n}") != ahead]
        for name in others:
            take_snapshot(lab, name, tmp_path)
        lab.holdfast("create", "configmap", "lost")
        wait_until_caught_up(lab)
        take_snapshot(lab, ahead, tmp_path)

        with frozen(pid_of(lab, ahead), then=signal.SIGKILL):
            put_back(lab, ahead, tmp_path)
            first, second = (frozen(pid_of(lab, name), then=signal.SIGKILL) for name in others)
            with first, second:
                for name in others:
                    put_back(lab, name, tmp_path)
            create = (HOLDFAST, "create", "configmap", "new")
            until(lambda: not lab.attempt(*create).returncode, "the other two have a leader")

        until(lambda: ahead in notice(lab).get("cause", ""), "the diverged member is a witness")
        assert [*data_dir(lab, ahead).glob("diverged/*/store.db")]
        wait_until_caught_up(lab)
        lab.holdfast("member", "transfer", ahead)
        names = lab.holdfast("get", "configmaps", "-o", "name").split()
        assert "configmap/new" in names and "configmap/lost" not in names

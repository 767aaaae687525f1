"""Find, signal and wait for the control nodes of a real cluster."""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path
from typing import Any

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from tests.support.cluster import Cluster
from tests.support.objects import deployment_manifest
from tests.support.waiting import UNTIL_S, until

WRITERS = 4
WEB = deployment_manifest("web", {"containers": [{"name": "c", "image": "web"}]}, replicas=6)
HOLLOW = ("--runtime", "hollow", "--nodes", "3")


def roles(local_cluster: Cluster) -> dict[str, str]:
    """Return the role of each control node by name, as `member list` shows it."""
    rows = local_cluster.holdfast("member", "list").splitlines()[1:]
    return {row.split()[0]: row.split()[2] for row in rows}


def leader(local_cluster: Cluster) -> str:
    """Wait for a leader and return its name."""
    leaders: list[str] = []

    def has_leader() -> bool:
        leaders[:] = [name for name, role in roles(local_cluster).items() if role == "leader"]
        return bool(leaders)

    until(has_leader, "a leader is elected")
    return leaders[0]


def wait_until_caught_up(local_cluster: Cluster) -> None:
    """Wait until every member has the whole log. An earlier test may have killed or frozen one."""

    def all_caught_up() -> bool:
        rows = local_cluster.holdfast("member", "list").splitlines()[1:]
        return all("100 %" in row for row in rows)

    until(all_caught_up, "every member has the whole log")


def follower(local_cluster: Cluster) -> str:
    """Wait until every member has caught up, and return the name of one that does not lead."""
    wait_until_caught_up(local_cluster)
    return next(name for name, role in roles(local_cluster).items() if role == "voter")


def pid_of(local_cluster: Cluster, name: str) -> int:
    """Return the process ID of a control node."""
    for pid in local_cluster.pids("holdfast.control"):
        words = Path(f"/proc/{pid}/cmdline").read_bytes().decode().split("\0")
        if words[words.index("--name") + 1] == name:
            return pid
    raise AssertionError(f"{name} does not run")


def pods(local_cluster: Cluster) -> dict[str, Any]:
    """Return the status of each `web` pod by UID."""
    items = local_cluster.items("pods", "-l", "app=web")
    return {pod["metadata"]["uid"]: pod["status"] for pod in items}


def untouched(before: dict[str, Any], after: dict[str, Any]) -> bool:
    """Return whether the same pods are running and none has restarted."""
    return before.keys() == after.keys() and all(
        status["phase"] == "Running" and status["containerStatuses"][0]["restartCount"] == 0
        for status in after.values()
    )


class Writers:
    """Clients that create ConfigMaps until they are stopped, and record each outcome.

    `run` is the prefix of the ConfigMaps' names.
    """

    def __init__(self, run: str) -> None:
        self.acknowledged: list[str] = []
        self.failed: list[ApiError] = []
        self._run = run
        self._progress = asyncio.Event()

    async def write(self, client: Client, number: int, stop: asyncio.Event) -> None:
        count = 0
        while not stop.is_set():
            message = core.ConfigMap()
            message.metadata.name = f"{self._run}-{number}-{count}"
            message.metadata.namespace = "default"
            count += 1
            try:
                await client.create("configmaps", message)
            except ApiError as error:
                self.failed.append(error)
                continue
            self.acknowledged.append(message.metadata.name)
            self._progress.set()

    async def until(self, count: int) -> None:
        """Wait until `count` writes have been acknowledged."""
        async with asyncio.timeout(UNTIL_S):
            while len(self.acknowledged) < count:
                self._progress.clear()
                await self._progress.wait()


async def signal_during_writes(
    local_cluster: Cluster, pid: int, signum: signal.Signals
) -> tuple[Writers, set[str]]:
    """Signal a control node during writes.

    Return the writers and the names of the stored objects.
    """
    writers = Writers(f"{signum.name.lower()}-{pid}")
    endpoint = kubeconfig.load((Path(local_cluster.environment["KUBECONFIG"]),))
    stop = asyncio.Event()
    async with Client.connect(endpoint) as client:
        tasks = [
            asyncio.create_task(writers.write(client, number, stop)) for number in range(WRITERS)
        ]
        await writers.until(20)
        os.kill(pid, signum)
        await writers.until(len(writers.acknowledged) + 200)
        stop.set()
        await asyncio.gather(*tasks)
        listing = await client.list("configmaps", "default")
    return writers, {message.metadata.name for message in listing.objects}

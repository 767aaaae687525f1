"""Measure how long a Service fails after a node is disconnected, and when its pods are replaced.

Three nodes with real containers run six replicas. A client on the host opens a connection every 20
ms, with a 250 ms timeout. One node's link is then taken down, so no connection is closed cleanly.
The time until the node is NotReady is reported as the lower bound, because nothing can react
earlier. Each of three runs uses a new cluster.
"""

from __future__ import annotations

import asyncio
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from bench.results import emit
from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, Cluster, cluster

RUNS = 3
REPLICAS = 6
VICTIM = "node-2"
REQUEST_INTERVAL_S, REQUEST_TIMEOUT_S = 0.02, 0.25
"""The interval between requests, and the timeout of each."""
BEFORE_S, WATCH_S = 2.0, 12.0
"""How long requests are sent before the node is disconnected, and how long in total."""


async def failures(address: str) -> list[float]:
    """Send requests for WATCH_S, and return the times at which the failed ones began."""
    failed: list[float] = []

    async def request() -> None:
        started_at = time.monotonic()
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(address, 80)
                try:
                    writer.write(b"GET / HTTP/1.0\r\n\r\n")
                    await reader.readuntil(b" 200 ")
                finally:
                    writer.close()
        except (OSError, TimeoutError, asyncio.IncompleteReadError):
            failed.append(started_at)

    ends_at = time.monotonic() + WATCH_S
    async with asyncio.TaskGroup() as group:
        while time.monotonic() < ends_at:
            group.create_task(request())
            await asyncio.sleep(REQUEST_INTERVAL_S)
    return failed


def client(local_cluster: Cluster, address: str) -> list[float]:
    """Run `failures` in the network namespace of the cluster's host."""
    with local_cluster.home.entered():
        return asyncio.run(failures(address))


def watch(local_cluster: Cluster, *args: str) -> list[tuple[float, str]]:
    """Return the lines that `holdfast get --watch` prints within WATCH_S, each with its time."""
    command = ["timeout", str(WATCH_S), HOLDFAST, "get", *args, "--watch", "-o", "wide"]
    with subprocess.Popen(
        [*local_cluster.home.entering, *command],
        stdout=subprocess.PIPE,
        text=True,
        env=local_cluster.environment,
    ) as watching:
        assert watching.stdout is not None
        return [(time.monotonic(), line) for line in watching.stdout]


def ready_elsewhere_at(lines: list[tuple[float, str]]) -> float:
    """Return when the watch output first showed all replicas ready on nodes other than VICTIM."""
    ready = set()
    for timestamp, line in lines:
        name, containers, *rest = line.split()
        if containers == "1/1" and VICTIM not in rest:
            ready.add(name)
        if len(ready) == REPLICAS:
            return timestamp
    raise RuntimeError("the pods were not replaced")


def run() -> dict[str, float]:
    with cluster() as local_cluster, ThreadPoolExecutor() as pool:
        local_cluster.holdfast("up", "--detach", "--nodes", "3")
        local_cluster.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
        local_cluster.holdfast("scale", "deployment/web", f"--replicas={REPLICAS}")
        local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
        if VICTIM not in local_cluster.holdfast("get", "pods", "-o", "wide"):
            raise RuntimeError(f"no pod runs on {VICTIM}")
        address = local_cluster.holdfast(
            "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}"
        )
        failed = pool.submit(client, local_cluster, address)
        pod_lines, node_lines = (
            pool.submit(watch, local_cluster, "pods"),
            pool.submit(watch, local_cluster, f"node/{VICTIM}"),
        )
        time.sleep(BEFORE_S)
        disconnected_at = time.monotonic()
        namespace = network.namespace_name(LocalClusterSettings(local_cluster.data_dir), VICTIM)
        local_cluster.run("ip", "-n", namespace, "link", "set", "eth0", "down")
        return {
            "not_ready_s": next(
                timestamp for timestamp, line in node_lines.result() if "NotReady" in line
            )
            - disconnected_at,
            "last_failed_request_s": max(failed.result()) - disconnected_at,
            "ready_elsewhere_s": ready_elsewhere_at(pod_lines.result()) - disconnected_at,
        }


def main() -> None:
    runs = [run() for _ in range(RUNS)]
    for name in runs[0]:
        emit(f"node_failure.{name}", [sample[name] for sample in runs], "s")


if __name__ == "__main__":
    main()

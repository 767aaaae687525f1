"""Measure Kubernetes' published envelope, 5,000 nodes and 150,000 pods, and recovery at that size.

Each part starts a cluster of hollow nodes and one large Deployment, while a client writes at a
steady rate. It then kills the leader with SIGKILL, which its supervisor restarts.

- `restart` has one control node, so the cluster waits for that restart.
- `failover` has three control nodes, so another one takes over.

`python -m bench.envelope [PART…]` or `HOLDFAST_BENCH_PARTS` selects parts. `HOLDFAST_BENCH_NODES`
and `HOLDFAST_BENCH_PODS` set the size. The benchmark fails if a pod is evicted or created again.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any

import psutil
import uvloop

from bench import cluster
from bench.density import await_running, deployment
from bench.load import full_pod, percentile
from bench.members.control import RETRYABLE_REASONS
from bench.results import emit, python_speed
from holdfast.api import kubeconfig
from holdfast.api.client import Client, EventType
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness

NODES = int(os.environ.get("HOLDFAST_BENCH_NODES", "5000"))
PODS = int(os.environ.get("HOLDFAST_BENCH_PODS", "150000"))
PARTS = {"restart": 1, "failover": 3}
"""The number of control nodes in each part."""
WRITES_PER_S = 10
PROBE_PODS = 100
"""The size of the Deployment that shows that controllers, scheduler and nodes work again."""
SETTLE_S = 15.0
"""How long pods are observed after the recovery. It exceeds a new leader's grace period."""
POLL_S = 0.25
TIMEOUT_S = 900
RECOVERY_TIMEOUT_S = 300
END_MARKER = "end-marker"


async def retry(call: Callable[[], Awaitable[Any]]) -> Any:
    """Repeat a call until a control node answers it. An earlier attempt may have done a create."""
    while True:
        try:
            return await call()
        except ApiError as error:
            if error.reason is Reason.ALREADY_EXISTS:
                return None
            if error.reason not in (*RETRYABLE_REASONS, Reason.EXPIRED):
                raise
        await asyncio.sleep(POLL_S)


async def write(client: Client, name: str) -> None:
    """Create a ConfigMap of 1 kB."""
    message = core_pb2.ConfigMap(data={"value": "x" * 1000})
    message.metadata.name = name
    await retry(lambda: client.create("configmaps", message, "default"))


async def write_steadily(client: Client, done: asyncio.Future[Any]) -> list[float]:
    """Write until `done` is, without waiting for earlier writes. Return each write's seconds."""
    latencies_s: list[float] = []

    async def timed(name: str) -> None:
        started_at = time.monotonic()
        await write(client, name)
        latencies_s.append(time.monotonic() - started_at)

    async with asyncio.TaskGroup() as writes:
        for number in itertools.count():
            writes.create_task(timed(f"write-{number}"))
            await asyncio.sleep(1 / WRITES_PER_S)
            if done.done():
                break
    return latencies_s


async def deploy(client: Client, namespace: str, replicas: int) -> None:
    """Create a Deployment in a namespace without pods, and wait until all its pods are Running."""
    message = deployment(replicas)
    message.metadata.namespace = namespace
    await retry(lambda: client.create("deployments.apps", message, namespace))
    await retry(lambda: await_running(client, replicas, namespace))


def cpu_s(process: psutil.Process) -> float:
    return float(sum(process.cpu_times()[:2]))


def peak_memory_mb(process: psutil.Process) -> float:
    """Return the largest resident size that the process has had."""
    status = Path(f"/proc/{process.pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6


async def start_pods(name: str, local_cluster: cluster.BenchmarkCluster, client: Client) -> None:
    """Start all pods, and print how long that took and what it cost the leader."""
    leader, nodes = local_cluster.leader(), local_cluster.process("node")
    emit(f"{name}.reference.python_sums_per_s", python_speed(), "/s")
    emit(f"{name}.memory_without_pods_mb", leader.memory_info().rss / 1e6, "MB")
    before, leader_s, nodes_s = local_cluster.metrics(leader), cpu_s(leader), cpu_s(nodes)
    started_at = time.monotonic()
    deploying = asyncio.create_task(deploy(client, "default", PODS))
    latencies_s = await write_steadily(client, deploying)
    await deploying
    emit(f"{name}.all_running_s", time.monotonic() - started_at, "s")
    emit(f"{name}.leader_cpu_per_pod_us", (cpu_s(leader) - leader_s) / PODS * 1e6, "us")
    emit(f"{name}.nodes_cpu_per_pod_us", (cpu_s(nodes) - nodes_s) / PODS * 1e6, "us")
    emit(f"{name}.peak_memory_mb", peak_memory_mb(leader), "MB")
    emit(f"{name}.write_p99_ms", percentile(latencies_s, 0.99) * 1e3, "ms")
    emit(f"{name}.write_max_ms", max(latencies_s) * 1e3, "ms")
    lag_s = cluster.lag_p99_s(before, local_cluster.metrics(leader))
    emit(f"{name}.loop_lag_p99_ms", lag_s * 1e3, "ms")


async def await_sessions(local_cluster: cluster.BenchmarkCluster) -> None:
    """Wait until every node has a session with the leader."""

    def count() -> float:
        try:
            return local_cluster.metrics(local_cluster.leader())["holdfast_sessions"][""]
        except LookupError:
            return 0

    while await asyncio.to_thread(count) < NODES:  # noqa: ASYNC110 - no event to wait for
        await asyncio.sleep(4 * POLL_S)  # a scrape takes the control node's CPU


async def disturbed_pods(client: Client, after: int) -> tuple[set[str], set[str]]:
    """Return the pods that were deleted or created after a revision, and those that lost Ready."""
    replaced: set[str] = set()
    unready: set[str] = set()
    await retry(lambda: client.create("pods", full_pod(END_MARKER), "default"))
    async with aclosing(client.watch("pods", "default", after=after)) as batches:  # type: ignore[type-var]
        async for batch in batches:
            for event in batch:
                if event.object is None:
                    continue
                metadata = event.object.metadata
                if metadata.name == END_MARKER:
                    return replaced, unready
                if event.type is not EventType.MODIFIED or metadata.HasField("deletionTimestamp"):
                    replaced.add(metadata.name)
                elif not readiness.pod_ready(event.object):
                    unready.add(metadata.name)
    raise RuntimeError("the watch ended early")


async def recover(name: str, local_cluster: cluster.BenchmarkCluster, client: Client) -> bool:
    """Kill the leader and print the times of the recovery. Return whether all pods survived."""
    probe = core_pb2.Namespace()
    probe.metadata.name = "probe"
    revision = int((await client.create("namespaces", probe)).metadata.resourceVersion)
    leader = local_cluster.leader()
    killed_at = time.monotonic()
    leader.kill()
    while leader.is_running():  # noqa: ASYNC110 - until then, it may still answer
        await asyncio.sleep(0.01)

    async def report(result: str, step: Awaitable[Any]) -> None:
        await step
        emit(f"{name}.recovery.{result}_s", time.monotonic() - killed_at, "s")

    await asyncio.gather(
        report("read", retry(lambda: client.get("namespaces", "probe"))),
        report("write", write(client, "after-the-kill")),
        report("all_sessions", await_sessions(local_cluster)),
        report("new_pods_running", deploy(client, "probe", PROBE_PODS)),
    )
    await asyncio.sleep(SETTLE_S)
    replaced, unready = await disturbed_pods(client, revision)
    emit(f"{name}.recovery.peak_memory_mb", peak_memory_mb(local_cluster.leader()), "MB")
    emit(f"{name}.recovery.pods_unready", len(unready), "pods")
    emit(f"{name}.recovery.pods_replaced", len(replaced), "pods")
    return not replaced


async def measure(part: str, local_cluster: cluster.BenchmarkCluster) -> bool:
    """Run one part, and return whether the cluster recovered with all its pods."""
    name = f"envelope.{part}"
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as client:
        async with asyncio.timeout(TIMEOUT_S):
            await start_pods(name, local_cluster, client)
        try:
            async with asyncio.timeout(RECOVERY_TIMEOUT_S):
                return await recover(name, local_cluster, client)
        except TimeoutError:
            print(f"{name}: no recovery within {RECOVERY_TIMEOUT_S} s", file=sys.stderr)
            return False


def main() -> int:
    """Return 1 if a recovery failed, 2 for an unknown part, and otherwise 0."""
    parts = sys.argv[1:] or os.environ.get("HOLDFAST_BENCH_PARTS", "").split() or list(PARTS)
    if unknown := [part for part in parts if part not in PARTS]:
        print(f"no part named {unknown[0]}; there are: {', '.join(PARTS)}", file=sys.stderr)
        return 2
    survived = []
    for part in parts:
        with cluster.hollow(NODES, PARTS[part]) as local_cluster:
            survived.append(uvloop.run(measure(part, local_cluster)))
    return 0 if all(survived) else 1


if __name__ == "__main__":
    sys.exit(main())

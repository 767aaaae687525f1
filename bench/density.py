"""Measure how fast a large Deployment starts on 1,000 hollow nodes, and what that costs.

The time runs from the create request until a watch has seen every pod Running. Events are enabled.
Run it with `python -m bench.density [REPLICAS…]`. The default is 5,000 replicas three times and
50,000 once. The benchmark fails if the control node's event loop stalls for more than 250 ms.
"""

from __future__ import annotations

import asyncio
import sys
import time
from dataclasses import dataclass
from typing import Any

from bench import cluster
from bench.results import emit, python_speed
from holdfast.api import codec, kubeconfig
from holdfast.api.client import Client, EventType

NODES = 1000
STALL_MAX_S = 0.25
TIMEOUT_S = 900


@dataclass
class Run:
    """The results of one run, and the interpreter's speed just before it."""

    python_sums_per_s: float
    """The interpreter's speed in a fixed loop, as a reference for the machine's load."""
    pods_per_s: float
    memory_mb: float
    """The control node's resident memory at the end of the run."""
    lag_p99_ms: float
    """The 99th percentile of the lag of the control node's event loop."""
    lag_max_ms: float
    """The longest stall of that event loop."""


def deployment(replicas: int) -> Any:
    """Return the Deployment to measure."""
    template = {
        "metadata": {"labels": {"app": "density"}},
        "spec": {
            "containers": [
                {
                    "name": "main",
                    "image": "localhost/holdfast-demo:1",
                    "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
                }
            ]
        },
    }
    tree = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "density", "namespace": "default"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "density"}},
            "template": template,
        },
    }
    return codec.decode_object(tree)[1]


async def await_running(client: Client, replicas: int, namespace: str = "default") -> None:
    """Wait until a watch has seen `replicas` pods Running."""
    running: set[str] = set()
    async for batch in client.watch("pods", namespace, latest_only=True):
        for event in batch:
            if event.object is None:
                continue
            name = event.object.metadata.name
            if event.type != EventType.DELETED and event.object.status.phase == "Running":
                running.add(name)
            else:
                running.discard(name)
        if len(running) >= replicas:
            return


async def deploy(local_cluster: cluster.BenchmarkCluster, replicas: int) -> Run:
    """Create the Deployment, wait for its pods and return the measurements."""
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as client:
        control = local_cluster.process("control")
        speed = python_speed()
        before = local_cluster.metrics()
        started = time.monotonic()
        waiting = asyncio.create_task(await_running(client, replicas))
        await client.create("deployments.apps", deployment(replicas), "default")
        async with asyncio.timeout(TIMEOUT_S):
            await waiting
        took_s = time.monotonic() - started
        after = local_cluster.metrics()
    return Run(
        python_sums_per_s=speed,
        pods_per_s=replicas / took_s,
        memory_mb=control.memory_info().rss / 1e6,
        lag_p99_ms=cluster.lag_p99_s(before, after) * 1e3,
        lag_max_ms=after["holdfast_loop_lag_max_seconds"][""] * 1e3,
    )


def measure(replicas: int, runs: int) -> list[Run]:
    """Run `runs` times, each on a new cluster, and print the results."""
    samples = []
    for _ in range(runs):
        with cluster.hollow(NODES) as local_cluster:
            samples.append(asyncio.run(deploy(local_cluster, replicas)))
    name = f"density.{replicas}"
    sums = [run.python_sums_per_s for run in samples]
    emit(f"{name}.reference.python_sums_per_s", sums, "/s")
    emit(f"{name}.pods_per_s", [run.pods_per_s for run in samples], "pods/s")
    emit(f"{name}.control_memory_mb", [run.memory_mb for run in samples], "MB")
    emit(f"{name}.loop_lag_p99_ms", [run.lag_p99_ms for run in samples], "ms")
    emit(f"{name}.loop_lag_max_ms", [run.lag_max_ms for run in samples], "ms")
    return samples


def main() -> int:
    """Return 1 if the event loop stalled, and otherwise 0."""
    sizes = [int(word) for word in sys.argv[1:]]
    plan = [(size, 1) for size in sizes] or [(5000, 3), (50000, 1)]
    runs = {replicas: measure(replicas, count) for replicas, count in plan}
    if {5000, 50000} <= runs.keys():
        small, large = (sorted(run.pods_per_s for run in runs[size]) for size in (5000, 50000))
        ratio = small[len(small) // 2] / large[len(large) // 2]
        emit("density.slowdown_at_50000", ratio, "x per pod")
    worst_ms = max(run.lag_max_ms for case_runs in runs.values() for run in case_runs)
    if worst_ms > STALL_MAX_S * 1e3:
        print(f"the control node's loop stalled for {worst_ms:.0f} ms", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

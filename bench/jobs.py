"""Measure how fast a Job of short-lived pods completes on 100 hollow nodes, and what that costs.

The time runs from the create request until a watch has seen the Job Complete. The cluster records
Kubernetes Events during the run.
Run it with `python -m bench.jobs [PODS…]`. The default is 2,000 pods, three times.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Any, NamedTuple

from bench import cluster
from bench.results import emit, python_speed
from holdfast.api import codec, kubeconfig
from holdfast.api.client import Client
from holdfast.api.objects import readiness

NODES = 100
PODS, RUNS = 2000, 3
TIMEOUT_S = 900


class Run(NamedTuple):
    """The results of one run. `control_cpu_ms` is the control node's CPU time per pod."""

    python_sums_per_s: float
    """The interpreter's speed in a fixed loop, as a reference for the machine's load."""
    pods_per_s: float
    control_cpu_ms: float
    lag_max_ms: float
    """The longest delay of the control node's event loop."""


def job(pods: int) -> Any:
    """Return a Job that runs all its pods in parallel. Each pod exits immediately."""
    container = {
        "name": "main",
        "image": "localhost/holdfast-demo:1",
        "command": ["true"],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    }
    template = {"spec": {"restartPolicy": "Never", "containers": [container]}}
    tree = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "jobs", "namespace": "default"},
        "spec": {"completions": pods, "parallelism": pods, "template": template},
    }
    return codec.decode_object(tree)[1]


async def await_complete(client: Client) -> None:
    """Wait until a watch has seen the Job Complete."""
    async for batch in client.watch("jobs.batch", "default", latest_only=True):
        for event in batch:
            if event.object and readiness.is_true(event.object.status.conditions, "Complete"):
                return


async def run(local_cluster: cluster.BenchmarkCluster, pods: int) -> Run:
    """Create the Job, wait for it and return the measurements."""
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as client:
        control, speed = local_cluster.process("control"), python_speed()
        used_s, started = sum(control.cpu_times()[:2]), time.monotonic()
        waiting = asyncio.create_task(await_complete(client))
        await client.create("jobs.batch", job(pods), "default")
        async with asyncio.timeout(TIMEOUT_S):
            await waiting
        took_s = time.monotonic() - started
        used_s = sum(control.cpu_times()[:2]) - used_s
    lag_s = local_cluster.metrics()["holdfast_loop_lag_max_seconds"][""]
    return Run(speed, pods / took_s, used_s / pods * 1e3, lag_s * 1e3)


def measure(pods: int, runs: int) -> None:
    """Run `runs` times, each on a new cluster, and print the results."""
    samples = []
    for _ in range(runs):
        with cluster.hollow(NODES) as local_cluster:
            samples.append(asyncio.run(run(local_cluster, pods)))
    name = f"jobs.{pods}"
    emit(
        f"{name}.reference.python_sums_per_s",
        [sample.python_sums_per_s for sample in samples],
        "/s",
    )
    emit(f"{name}.pods_per_s", [sample.pods_per_s for sample in samples], "pods/s")
    emit(f"{name}.control_cpu_ms_a_pod", [sample.control_cpu_ms for sample in samples], "ms")
    emit(f"{name}.loop_lag_max_ms", [sample.lag_max_ms for sample in samples], "ms")


if __name__ == "__main__":
    for size in [int(word) for word in sys.argv[1:]] or [PODS]:
        measure(size, RUNS)

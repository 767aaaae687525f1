"""Measure the CPU of an idle control node whose workloads all have objectives and dependencies.

Each Deployment has a pod on a hollow node, a Service and a ServiceLevelObjective, and depends on
another one's Service. Run it with `python -m bench.slo_idle [WORKLOADS [SECONDS]]`. The benchmark
fails if the control node uses 10 % of a core.
"""

from __future__ import annotations

import asyncio
import sys
import time

from bench import cluster
from bench.programs import cpu_s
from bench.results import emit
from holdfast.api import codec, kubeconfig
from holdfast.api.client import Client
from holdfast.api.features.objectives import slo
from holdfast.api.objects.dependencies import DEPENDS_ON

NODES = 50
CPU_PERCENT_MAX = 10
SETTLE_S = 20
TIMEOUT_S = 900


async def create_workload(client: Client, index: int) -> None:
    """Create one workload. The dependencies form a tree in which each has ten dependents."""
    name = f"app-{index}"
    labels = {"app": name}
    containers = [{"name": "main", "image": "localhost/holdfast-demo:1"}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    annotations = {DEPENDS_ON: f"service/app-{(index - 1) // 10}"} if index else {}
    objective = {"percent": "99%", "latency": "200ms", "cost": "3$/h", "selector": labels}
    for api_version, kind, spec in (
        ("v1", "Service", {"selector": labels, "ports": [{"port": 8080}]}),
        ("apps/v1", "Deployment", {"selector": {"matchLabels": labels}, "template": template}),
        ("holdfast.dev/v1", slo.KIND, objective),
    ):
        metadata = {"name": name, "annotations": annotations if kind == "Deployment" else {}}
        tree = {"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}
        declaration, message = codec.decode_object(tree)[:2]
        await client.create(declaration.resource, message, "default")


async def deploy(local: cluster.BenchmarkCluster, count: int) -> None:
    """Create the workloads, and wait until all are ready and all objectives have found them."""
    async with Client.connect(kubeconfig.load((local.kubeconfig,))) as client:
        for index in range(count):
            await create_workload(client, index)
        async with asyncio.timeout(TIMEOUT_S):
            for resource, field in (
                ("deployments.apps", "readyReplicas"),
                (slo.RESOURCE, "replicas"),
            ):
                while True:
                    objects = (await client.list(resource, "default")).objects
                    if all(getattr(message.status, field) for message in objects):
                        break
                    await asyncio.sleep(2)


def main() -> int:
    """Return 1 if the control node is too busy, and otherwise 0."""
    count = int(sys.argv[1]) if sys.argv[1:] else 1000
    seconds = float(sys.argv[2]) if sys.argv[2:] else 60.0
    with cluster.hollow(NODES) as local:
        asyncio.run(deploy(local, count))
        time.sleep(SETTLE_S)
        control = local.process("control")
        before = cpu_s(control)
        time.sleep(seconds)
        percent = 100 * (cpu_s(control) - before) / seconds
    emit(f"slo_idle.{count}.control_cpu", percent, "% of a core")
    return int(percent >= CPU_PERCENT_MAX)


if __name__ == "__main__":
    sys.exit(main())

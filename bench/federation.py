"""Measure how soon a change of a template reaches the members of a federation.

Ten hollow clusters share 1,000 Deployments of one replica each, so every cluster has all 1,000
objects and a tenth of the pods. The time runs from the request that changes a template's image
until a watch in a member sees it. `HOLDFAST_BENCH_CLUSTERS` and `HOLDFAST_BENCH_DEPLOYMENTS` set
other sizes.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import statistics
import tempfile
import time
from pathlib import Path

from bench.results import emit, python_speed
from holdfast.api import codec, kubeconfig
from holdfast.api.client import Client
from holdfast.api.client.events import Event
from holdfast.api.client.reflector import Reflector
from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions, template_namespaces
from tests.cli.federated import FederatedClusters, federated_clusters
from tests.sim.federation.clusters import TARGET, TEMPLATES, deployment, manifest, placement

CLUSTERS = int(os.environ.get("HOLDFAST_BENCH_CLUSTERS", "10"))
DEPLOYMENTS = int(os.environ.get("HOLDFAST_BENCH_DEPLOYMENTS", "1000"))
CHANGES = min(100, DEPLOYMENTS)
INTERVAL_S = 0.5
"""The pause after a change has reached all members."""
WAIT_S = 1200.0
GRACE_PERIOD_S = 120
"""All clusters share one machine, so a busy one must not look silent."""


async def _create(coordinator: Client, *trees: dict[str, object]) -> None:
    for tree in trees:
        kind, message = codec.decode_object(tree)
        await coordinator.create(
            kind.resource, message, namespace=TEMPLATES if kind.namespaced else ""
        )


async def _place_all(coordinator: Client) -> None:
    """Create the templates, and wait until they are ready everywhere."""
    namespace = manifest("namespaces", TEMPLATES)
    namespace["metadata"]["labels"] = {template_namespaces.TEMPLATES_FOR: TARGET}
    await _create(coordinator, namespace, placement(rollout=placements.ALL_AT_ONCE))
    await _create(coordinator, *(deployment(f"web-{index}", 1) for index in range(DEPLOYMENTS)))
    while True:
        status = (await coordinator.get(placements.RESOURCE, "shop", TEMPLATES)).status
        if status.objects == DEPLOYMENTS and conditions.is_true(
            status.conditions, placements.READY
        ):
            return
        await asyncio.sleep(0.5)


def _watch(member: Client, arrivals: asyncio.Queue[float]) -> Reflector:
    """Return a watch that queues the time at which each Deployment gets the new image."""
    changed: set[str] = set()

    def on_batch(batch: list[Event]) -> None:
        for event in batch:
            name, image = (
                event.object.metadata.name,
                event.object.spec.template.spec.containers[0].image,
            )
            if image == "web:2" and name not in changed:
                changed.add(name)
                arrivals.put_nowait(time.perf_counter())

    return Reflector(member, placements.DEPLOYMENTS, on_batch=on_batch, namespace=TARGET)


async def _change_images(clients: list[Client]) -> list[float]:
    """Change templates one at a time, and return each member's delay for each, in milliseconds."""
    arrivals: asyncio.Queue[float] = asyncio.Queue()
    watches, delays_ms = [_watch(client, arrivals) for client in clients], []
    patch = b'{"spec":{"template":{"spec":{"containers":[{"name":"main","image":"web:2"}]}}}}'
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(watch.run()) for watch in watches]
        for watch in watches:
            await watch.synced.wait()
        for index in range(CHANGES):
            await asyncio.sleep(INTERVAL_S)
            sent_at = time.perf_counter()
            await clients[0].patch(
                placements.DEPLOYMENTS, f"web-{index}", TEMPLATES, "strategic", patch
            )
            delays_ms += [(await arrivals.get() - sent_at) * 1000 for _ in clients]
        for task in tasks:
            task.cancel()
    return delays_ms


async def _measure(clusters: FederatedClusters) -> None:
    async with asyncio.timeout(WAIT_S), contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(Client.connect(kubeconfig.load((member.kubeconfig,))))
            for member in clusters.clusters.values()
        ]
        started_at = time.perf_counter()
        await _place_all(clients[0])
        emit("federation.all_ready_s", time.perf_counter() - started_at, "s")
        delays_ms = await _change_images(clients)
    emit("federation.change_p50_ms", statistics.median(delays_ms), "ms")
    emit("federation.change_p99_ms", statistics.quantiles(delays_ms, n=100)[98], "ms")


def main() -> None:
    """Run the benchmark."""
    emit("reference.python_sums_per_s", python_speed(), "sums/s")
    names = [f"site-{index}" for index in range(CLUSTERS)]
    with (
        tempfile.TemporaryDirectory(prefix="hf-bench-") as directory,
        federated_clusters(
            Path(directory), *names, grace_period_s=GRACE_PERIOD_S, has_relays=False
        ) as clusters,
    ):
        asyncio.run(_measure(clusters))


if __name__ == "__main__":
    main()

"""Measure how fast the scheduler binds pending pods, with real commits.

One process runs the store (on disk), cache, registry, Event recorder and scheduler. The nodes have
no agents, as in Kubernetes' scheduler_perf. Run it with `python -m bench.scheduler [CASE…]`.
"""

from __future__ import annotations

import asyncio
import random
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from secrets import randbelow
from typing import NamedTuple

import numpy as np
import uvloop

from bench import pod_templates
from bench.results import emit, python_speed
from holdfast.api import identity
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.scheduling.v1 import scheduling_pb2 as scheduling
from holdfast.control.cache import Cache, CacheUpdate
from holdfast.control.event_budget import EventBudget
from holdfast.control.main import SWITCH_INTERVAL_S
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator, Intent, IntentVerb, Registry, bootstrap
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.control.store.raft_engine import RaftEngine
from holdfast.system.process.gc_scheduler import GcScheduler

NODES = 5000
RUNS = 3
BATCH = 500
EXISTING_PODS_PER_NODE = 4
WRITER = identity.for_controller("bench")


class Case(NamedTuple):
    """A scenario that schedules `count` pods, built by `make`, on `nodes` nodes.

    If `make_existing` is set, it builds the EXISTING_PODS_PER_NODE pods that each node starts with.
    """

    make: Callable[[int], core.Pod]
    count: int
    nodes: int = NODES
    make_existing: Callable[[int], core.Pod] | None = None


CASES = {
    "plain": Case(pod_templates.plain, 20_000),
    "plain_of_1000_nodes": Case(pod_templates.plain, 20_000, 1000),
    "plain_of_15000_nodes": Case(pod_templates.plain, 20_000, 15_000),
    "spread": Case(pod_templates.spread, 5000),
    "apart": Case(pod_templates.with_anti_affinity, 4000),
    "apart_everywhere": Case(pod_templates.with_global_anti_affinity, 4000),
    "together": Case(pod_templates.with_affinity, 5000),
    "preemption": Case(pod_templates.high_priority, 5000, NODES, pod_templates.low_priority),
}
"""The cases by name. `apart` means pod anti-affinity, and `together` pod affinity."""


def node(number: int) -> core.Node:
    """Return a four-core node in one of three zones."""
    node = core.Node()
    node.metadata.name = f"n{number}"
    node.metadata.labels["kubernetes.io/hostname"] = f"n{number}"
    node.metadata.labels["zone"] = f"z{number % 3}"
    for resource, amount in (("cpu", "4"), ("memory", "32Gi"), ("pods", "110")):
        node.status.allocatable[resource].string = amount
        node.status.capacity[resource].string = amount
    return node


def bind_to(pod: core.Pod, name: str) -> core.Pod:
    """Assign the pod to the named node and return it."""
    pod.spec.nodeName = name
    return pod


async def write(registry: Registry, intents: Sequence[Intent]) -> None:
    """Commit write requests (intents) to the registry in batches. Raises the first ApiError."""
    for first in range(0, len(intents), BATCH):
        for result in await registry.commit(intents[first : first + BATCH], WRITER):
            if isinstance(result, ApiError):
                raise result


class BindCounter:
    """Sets `done` when `count` pods have been bound."""

    def __init__(self, cache: Cache, count: int) -> None:
        self.done = asyncio.Event()
        self._remaining = count
        cache.subscribe("pods", self._on_updates)

    def _on_updates(self, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            old, new = update.old, update.new
            if old and new and new.message.spec.nodeName and not old.message.spec.nodeName:
                self._remaining -= 1
        if self._remaining == 0:
            self.done.set()


async def rate(case: Case, directory: Path) -> float:
    """Return the pods bound per second, timed from when the scheduler has loaded the cluster."""
    engine = RaftEngine(directory, randbelow, cluster_id="bench")
    await engine.start()
    try:
        return await _rate(case, engine)
    finally:
        await engine.stop()


async def _rate(case: Case, engine: RaftEngine) -> float:
    gc_scheduler = GcScheduler()  # schedules Python's garbage collection, as in a control node
    cache = Cache(engine)
    ids = IdGenerator(random.Random(1))
    registry = Registry(engine, cache, time.time, ids)
    await bootstrap(registry)
    nodes = [node(number) for number in range(case.nodes)]
    await write(
        registry, [Intent(IntentVerb.CREATE, "nodes", "", n.metadata.name, n) for n in nodes]
    )
    status_updates = [
        Intent(IntentVerb.UPDATE, "nodes", "", n.metadata.name, n, "status") for n in nodes
    ]
    await write(registry, status_updates)
    classes = [scheduling.PriorityClass(value=value) for value in (0, 1000)]
    names = ("patient", "urgent")
    priority_resource = "priorityclasses.scheduling.k8s.io"
    await write(
        registry,
        [
            Intent(IntentVerb.CREATE, priority_resource, "", *name_and_class)
            for name_and_class in zip(names, classes, strict=True)
        ],
    )
    existing = []
    for number in range(case.nodes * EXISTING_PODS_PER_NODE if case.make_existing else 0):
        occupant = bind_to(case.make_existing(number), f"n{number // EXISTING_PODS_PER_NODE}")
        existing.append(Intent(IntentVerb.CREATE, "pods", "default", f"already{number}", occupant))
    await write(registry, existing)
    pods = [(f"p{number}", case.make(number)) for number in range(case.count)]
    await write(registry, [Intent(IntentVerb.CREATE, "pods", "default", *pod) for pod in pods])
    recorder = EventRecorder(
        EventBudget(lambda: cache.changes, time.monotonic), registry, time.time, ids
    )
    scheduler = SchedulerLoop(cache, registry, recorder, time.time, np.random.default_rng(1))
    bound = BindCounter(cache, case.count)
    last_existing = max(
        (name_and_class.name for name_and_class in existing), default=""
    )  # pods are loaded in name order
    async with asyncio.TaskGroup() as task_group:
        gc_scheduler.finish_startup()
        tasks = [task_group.create_task(part.run()) for part in (scheduler, recorder, gc_scheduler)]
        while len(scheduler.table) < case.nodes or (  # noqa: ASYNC110 - no event to wait for
            last_existing and not scheduler.table.node_of(("default", last_existing))
        ):
            await asyncio.sleep(0)
        started_at = time.perf_counter()
        await bound.done.wait()
        took_s = time.perf_counter() - started_at
        for task in tasks:
            task.cancel()
    return case.count / took_s


def main() -> None:
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    for name in sys.argv[1:] or CASES:
        rates = []
        for _ in range(RUNS):
            with tempfile.TemporaryDirectory(prefix="hf-bench-") as directory:
                rates.append(uvloop.run(rate(CASES[name], Path(directory))))
        emit(f"scheduler.{name}_pods_per_s", rates, "pods/s")
    emit("scheduler.reference.python_sums_per_s", python_speed(), "/s")


if __name__ == "__main__":
    main()

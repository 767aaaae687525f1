"""Measure watch latency, from before a write is sent until the watcher has decoded the event.

In `own_pods`, 1,000 watchers each watch one node's pods, with 1,000 events per second in total. In
`one_resource`, 1,000 watchers on 20 connections watch the same ConfigMaps, and each receives 10
events per second, possibly several in one message. The watchers and the writer share one process,
so the results include its queueing delay.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any

import uvloop

from bench import cluster
from bench.load import percentile
from bench.results import emit
from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2

WATCHERS = 1000
CONNECTIONS = 20
SECONDS = 10.0
SENT = "holdfast.dev/sent"
"""The annotation that holds the Unix time at which an object was written."""
RUNS = 3


class Watchers:
    """Many watch streams over a few connections. `delays_s` holds the delay of every event."""

    def __init__(self, clients: list[Client]) -> None:
        self._clients = clients
        self._tasks: list[asyncio.Task[None]] = []
        self.delays_s: list[float] = []

    async def start(self, resource: str, fields: Callable[[int], str]) -> None:
        """Open the streams and wait until each has received its first bookmark.

        `fields` returns the field selector for a watcher's number.
        """
        caught_up = [asyncio.Event() for _ in range(WATCHERS)]
        for number, event in enumerate(caught_up):
            watch = self._follow(number, resource, fields(number), event)
            self._tasks.append(asyncio.create_task(watch))
        await asyncio.gather(*(event.wait() for event in caught_up))

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _follow(
        self, number: int, resource: str, fields: str, caught_up: asyncio.Event
    ) -> None:
        client = self._clients[number % CONNECTIONS]
        async for batch in client.watch(resource, "default", fields=fields):
            now = time.time()
            for event in batch:
                if event.object is None:  # a bookmark, which follows the initial objects
                    caught_up.set()
                elif caught_up.is_set() and (sent := event.object.metadata.annotations.get(SENT)):
                    self.delays_s.append(now - float(sent))


async def write_at(
    client: Client, per_s: int, make_object: Callable[[int], Any], resource: str
) -> None:
    """Update `per_s` objects per second, for `SECONDS` seconds.

    The updates go out in one batch every 20 ms, or one at a time if `per_s` is below 50.
    """
    tick_s = max(0.02, 1 / per_s)
    count = max(1, round(per_s * tick_s))
    started, number, ticks = time.monotonic(), 0, 0
    while (now := time.monotonic()) < started + SECONDS:
        await asyncio.sleep(started + ticks * tick_s - now)
        ticks += 1
        messages = [make_object(number + index) for index in range(count)]
        number += count
        outcomes = await client.batch([Write(WriteVerb.UPDATE, resource, m) for m in messages])
        if errors := [outcome.error for outcome in outcomes if outcome.error]:
            raise errors[0]


def bound_pod(number: int) -> core_pb2.Pod:
    """Return a pod on the node `watched-<number>`, annotated with the current time."""
    pod = core_pb2.Pod()
    pod.metadata.name, pod.metadata.namespace = f"watched-{number}", "default"
    pod.metadata.annotations[SENT] = repr(time.time())
    pod.spec.nodeName = f"watched-{number}"
    pod.spec.containers.add(name="main", image="localhost/holdfast-demo:1")
    pod.spec.tolerations.add(operator="Exists")
    return pod


def config_map(number: int) -> core_pb2.ConfigMap:
    message = core_pb2.ConfigMap()
    message.metadata.name, message.metadata.namespace = f"watched-{number % 10}", "default"
    message.metadata.annotations[SENT] = repr(time.time())
    message.data["value"] = "x" * 200
    return message


def node(number: int) -> core_pb2.Node:
    message = core_pb2.Node()
    message.metadata.name = f"watched-{number}"
    return message


async def create_all(client: Client, resource: str, messages: list[Any]) -> None:
    for start in range(0, len(messages), 500):
        writes = [Write(WriteVerb.CREATE, resource, m) for m in messages[start : start + 500]]
        errors = [outcome.error for outcome in await client.batch(writes) if outcome.error]
        if errors:
            raise errors[0]


async def measure(local_cluster: cluster.BenchmarkCluster) -> None:
    endpoint = kubeconfig.load((local_cluster.kubeconfig,))
    clients = [Client.connect(endpoint) for _ in range(CONNECTIONS)]
    writer = Client.connect(endpoint)
    await create_all(writer, "nodes", [node(number) for number in range(WATCHERS)])
    await create_all(writer, "pods", [bound_pod(number) for number in range(WATCHERS)])
    await create_all(writer, "configmaps", [config_map(number) for number in range(10)])
    await own_pods(clients, writer)
    await one_resource(clients, writer)
    for client in [*clients, writer]:
        await client.close()


async def own_pods(clients: list[Client], writer: Client) -> None:
    p99s_ms, event_rates = [], []
    for _ in range(RUNS):
        watchers = Watchers(clients)
        await watchers.start("pods", lambda number: f"spec.nodeName=watched-{number}")
        await write_at(writer, 1000, lambda number: bound_pod(number % WATCHERS), "pods")
        await asyncio.sleep(1)
        await watchers.stop()
        p99s_ms.append(percentile(watchers.delays_s, 0.99) * 1e3)
        event_rates.append(len(watchers.delays_s) / SECONDS)
    emit("watch.own_pods.p99_ms", p99s_ms, "ms")
    emit("watch.own_pods.events_per_s", event_rates, "events/s")


async def one_resource(clients: list[Client], writer: Client) -> None:
    p99s_ms, event_rates = [], []
    for _ in range(RUNS):
        watchers = Watchers(clients)
        await watchers.start("configmaps", lambda _number: "")
        await write_at(writer, 10, config_map, "configmaps")
        await asyncio.sleep(1)
        await watchers.stop()
        p99s_ms.append(percentile(watchers.delays_s, 0.99) * 1e3)
        event_rates.append(len(watchers.delays_s) / SECONDS)
    emit("watch.one_resource.p99_ms", p99s_ms, "ms")
    emit("watch.one_resource.deliveries_per_s", event_rates, "deliveries/s")


def main() -> None:
    with cluster.hollow(1) as local_cluster:
        uvloop.run(measure(local_cluster))


if __name__ == "__main__":
    main()

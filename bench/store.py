"""Measure durable writes through the API, from one process with 8 mutual TLS connections.

The loads are single creates of a 1 kB ConfigMap with 64 in flight, batches of 100 ConfigMaps, and
batches of 100 full pods with identical or distinct specs. Every acknowledged object is on disk. The
same run measures two references: 1 kB rows in SQLite with one fsync per 64 rows, and the
interpreter's speed.
"""

from __future__ import annotations

import asyncio
import sqlite3
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import uvloop

from bench import cluster
from bench.load import full_pod, varied_pod
from bench.results import emit, python_speed
from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2

CONNECTIONS = 8
IN_FLIGHT = 64
RUNS = 3
SECONDS = 4.0
BATCH = 100


def config_map(name: str) -> core_pb2.ConfigMap:
    """Return a ConfigMap of about 1 kB."""
    message = core_pb2.ConfigMap()
    message.metadata.name, message.metadata.namespace = name, "default"
    message.data["value"] = "x" * 960
    return message


async def singles(clients: list[Client], prefix: str) -> float:
    """Return the creates per second with 64 requests in flight."""
    count = 0
    deadline = time.monotonic() + SECONDS

    async def worker(number: int) -> None:
        nonlocal count
        client = clients[number % CONNECTIONS]
        created = 0
        while time.monotonic() < deadline:
            await client.create("configmaps", config_map(f"{prefix}-{number}-{created}"), "default")
            created += 1
            count += 1

    started = time.monotonic()
    await asyncio.gather(*(worker(number) for number in range(IN_FLIGHT)))
    return count / (time.monotonic() - started)


async def batches(
    clients: list[Client], prefix: str, resource: str, make_object: Callable[[str], Any]
) -> float:
    """Return the objects created per second in batches of 100, one in flight per connection."""
    count = 0
    deadline = time.monotonic() + SECONDS

    async def worker(number: int) -> None:
        nonlocal count
        created = 0
        while time.monotonic() < deadline:
            names = [f"{prefix}-{number}-{created + index}" for index in range(BATCH)]
            writes = [Write(WriteVerb.CREATE, resource, make_object(name)) for name in names]
            outcomes = await clients[number].batch(writes)
            errors = [outcome.error for outcome in outcomes if outcome.error]
            if errors:
                raise errors[0]
            created += BATCH
            count += BATCH

    started = time.monotonic()
    await asyncio.gather(*(worker(number) for number in range(CONNECTIONS)))
    return count / (time.monotonic() - started)


def disk_rows_per_s() -> float:
    """Return SQLite's rate for 1 kB rows, 64 per transaction, with WAL and full sync."""
    with tempfile.TemporaryDirectory(prefix="hf-bench-") as folder:
        database = sqlite3.connect(Path(folder) / "rows.db", isolation_level=None)
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        database.execute("CREATE TABLE rows (id INTEGER PRIMARY KEY, value BLOB)")
        rows, deadline = 0, time.monotonic() + 1.0
        while time.monotonic() < deadline:
            database.execute("BEGIN")
            values = [(b"x" * 1000,)] * IN_FLIGHT
            database.executemany("INSERT INTO rows (value) VALUES (?)", values)
            database.execute("COMMIT")
            rows += IN_FLIGHT
        database.close()
        return float(rows)


async def measure(local_cluster: cluster.BenchmarkCluster) -> dict[str, list[float]]:
    """Take every measurement and its references RUNS times."""
    endpoint = kubeconfig.load((local_cluster.kubeconfig,))
    clients = [Client.connect(endpoint) for _ in range(CONNECTIONS)]
    samples: dict[str, list[float]] = {}

    def record(name: str, value: float) -> None:
        samples.setdefault(name, []).append(value)

    # Pods come last, because retries of unschedulable pods would disturb the other measurements.
    for run in range(RUNS):
        record("reference.sqlite_rows_per_s", await asyncio.to_thread(disk_rows_per_s))
        record("reference.python_sums_per_s", await asyncio.to_thread(python_speed))
        record("creates_per_s", await singles(clients, f"single-{run}"))
        rate = await batches(clients, f"map-{run}", "configmaps", config_map)
        record("batched_configmaps_per_s", rate)
    for run in range(RUNS):
        for metric, make_object in (
            ("batched_pods", full_pod),
            ("batched_varied_pods", varied_pod),
        ):
            rate = await batches(
                clients, f"{make_object.__name__.replace('_', '-')}-{run}", "pods", make_object
            )
            record(f"{metric}_per_s", rate)
    for client in clients:
        await client.close()
    return samples


def main() -> None:
    with cluster.hollow(1) as local_cluster:
        samples = uvloop.run(measure(local_cluster))
    for name, values in samples.items():
        emit(f"store.{name}", values, "/s")


if __name__ == "__main__":
    main()

"""Measure the Kubernetes REST API: `bin/bench rest`, or `python -m bench.rest PART…`.

The part `requests` lists and reads 5,000 pods, creates 1 kB objects, notifies 1,000 watchers, and
opens 400 connections at once. It alternates with a bare aiohttp server as the reference. The parts
`deployment` and `pods` start 5,000 pods on 1,000 hollow nodes, through one Deployment or one
request per pod, and watch them become Running. All requests use JSON over TLS, as the
administrator.
"""

from __future__ import annotations

import asyncio
import base64
import itertools
import ssl
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import Any

import orjson
import uvloop
import yaml

from bench import cluster, https
from bench.density import NODES, deployment
from bench.https import Connection, Server, connected, request
from bench.load import full_pod, percentile
from bench.results import emit, python_speed
from bench.watch import create_all
from holdfast.api import codec, kubeconfig
from holdfast.api.client import Client

RUNS = 3
CONNECTIONS = 32
PODS = 5_000
GETS, CREATES = 10_000, 3_000
WATCHERS, CHANGES, CHANGES_PER_S = 1_000, 20, 10
CONNECT_BATCH = 50
"""How many watchers connect at a time. The server soon closes connections that send no request."""
BURST = 400
TIMEOUT_S = 120
MAPS = "/api/v1/namespaces/default/configmaps"
"""The path of ConfigMaps."""
PODS_PATH = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"

Results = dict[str, float]
"""The results of one run, by name. Each name ends in its unit."""
Run = Callable[[], Awaitable[Results]]


def admin(path: Path) -> tuple[int, ssl.SSLContext]:
    """Return the server port and a client TLS context from a kubeconfig."""
    config = yaml.safe_load(path.read_text())
    cluster_entry, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    ca_pem = base64.b64decode(cluster_entry["certificate-authority-data"]).decode()
    tls = ssl.create_default_context(cadata=ca_pem)
    with tempfile.NamedTemporaryFile() as file:
        for key in ("client-certificate-data", "client-key-data"):
            file.write(base64.b64decode(user[key]))
        file.flush()
        tls.load_cert_chain(file.name)
    return int(cluster_entry["server"].rpartition(":")[2]), tls


def config_map(name: str, **extra: str) -> bytes:
    return orjson.dumps({"metadata": {"name": name}, "data": {**extra, "value": "x" * 1000}})


def gated_pod(name: str) -> Any:
    """Return a pod with a scheduling gate, so that no scheduler Events disturb the measurement."""
    pod = full_pod(name)
    pod.spec.schedulingGates.add(name="holdfast.dev/bench")
    return pod


def lag_max_ms(local_cluster: cluster.BenchmarkCluster) -> float:
    """Return the control node's largest event loop lag since the previous scrape."""
    return local_cluster.metrics()["holdfast_loop_lag_max_seconds"][""] * 1e3


async def quiet(server: Server) -> None:
    """Wait until the server has finished the work caused by earlier writes."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            before_s = server.cpu_s()
            await asyncio.sleep(0.5)
            if server.cpu_s() - before_s < 0.05:
                return


async def run_alternately(
    name: str, our_run: Run, reference: Run | None = None, runs: int = RUNS
) -> None:
    """Run `our_run` and `reference` alternately, and print their results."""
    samples = defaultdict[str, list[float]](list)
    for _ in range(runs):
        for label, run in ((name, our_run), (f"{name}.reference", reference)):
            if run is not None:
                for metric, value in (await asyncio.wait_for(run(), TIMEOUT_S)).items():
                    samples[f"rest.{label}.{metric}"].append(value)
    for metric, values in samples.items():
        unit = metric.replace("per_s", "_/s").replace("_mb", "_MB").rpartition("_")[2]
        emit(metric, values, unit)


async def send_all(connections: list[Connection], requests: Iterable[bytes]) -> None:
    pending = iter(requests)

    async def work(connection: Connection) -> None:
        for request_bytes in pending:
            await connection.send(request_bytes)

    await asyncio.gather(*map(work, connections))


async def rate(server: Server, requests: Iterator[bytes], count: int) -> Results:
    """Measure `count` requests. Building them and connecting are not timed."""
    batch = list(itertools.islice(requests, count))
    async with connected(server, CONNECTIONS) as connections:
        cpu_s, client_cpu_s, started_at = server.cpu_s(), time.process_time(), time.monotonic()
        await send_all(connections, batch)
        return {
            "per_s": count / (time.monotonic() - started_at),
            "cpu_us": (server.cpu_s() - cpu_s) / count * 1e6,
            "client_cpu_us": (time.process_time() - client_cpu_s) / count * 1e6,
        }


async def listing(server: Server, path: str) -> Results:
    """Measure one large response until its last byte."""
    async with connected(server, 1) as (connection,):
        cpu_s, started_at = server.cpu_s(), time.monotonic()
        size = await connection.send(request("GET", path))
        took_s = time.monotonic() - started_at
        return {"took_s": took_s, "cpu_s": server.cpu_s() - cpu_s, "size_mb": size / 1e6}


async def watches(server: Server) -> Results:
    """Measure the time from before a change is sent until each watcher receives it.

    All watchers watch one ConfigMap, named "told". Each change carries the time at which it was
    sent, and the changes start once every watcher has received its initial event.
    """
    delays: list[float] = []
    initial_events, all_received = asyncio.Semaphore(0), asyncio.Event()

    def watcher() -> Callable[[bytes], None]:
        numbers = itertools.count()

        def on_line(line: bytes) -> None:
            if not next(numbers):  # the initial event
                initial_events.release()
                return
            sent = line.partition(b'"sent":"')[2].partition(b'"')[0]
            delays.append(time.monotonic() - float(sent))
            if len(delays) == WATCHERS * CHANGES:
                all_received.set()

        return https.lines(on_line)

    watch = request("GET", f"{MAPS}?watch=1&fieldSelector=metadata.name%3Dtold")
    async with AsyncExitStack() as stack:
        for _ in range(WATCHERS // CONNECT_BATCH):
            for connection in await stack.enter_async_context(connected(server, CONNECT_BATCH)):
                connection.send(watch, watcher())
        for _ in range(WATCHERS):
            await initial_events.acquire()
        (writer,) = await stack.enter_async_context(connected(server, 1))
        await quiet(server)
        cpu_s = server.cpu_s()
        for _ in range(CHANGES):
            change = request("PUT", f"{MAPS}/told", config_map("told", sent=repr(time.monotonic())))
            await asyncio.gather(writer.send(change), asyncio.sleep(1 / CHANGES_PER_S))
        await all_received.wait()
        cpu_us = (server.cpu_s() - cpu_s) / len(delays) * 1e6
    return {"p99_ms": percentile(delays, 0.99) * 1e3, "cpu_us": cpu_us}


async def burst(local_cluster: cluster.BenchmarkCluster, server: Server) -> Results:
    """Measure a burst of new connections until each has a response, and the loop lag it causes."""

    async def connect_and_get() -> None:
        (connection,) = await stack.enter_async_context(connected(server, 1))
        await connection.send(request("GET", f"{PODS_PATH}/pod-0"))

    await quiet(server)
    lag_max_ms(local_cluster)  # resets the maximum
    cpu_s, started_at = server.cpu_s(), time.monotonic()
    async with AsyncExitStack() as stack:
        await asyncio.gather(*(connect_and_get() for _ in range(BURST)))
        return {
            "took_s": time.monotonic() - started_at,
            "cpu_us": (server.cpu_s() - cpu_s) / BURST * 1e6,
            "loop_lag_max_ms": lag_max_ms(local_cluster),
        }


async def requests(local_cluster: cluster.BenchmarkCluster, server: Server) -> None:
    """Run the `requests` part: lists, reads, creates, watches and the connection burst."""

    async def list_pods() -> Results:
        lag_max_ms(local_cluster)  # resets the maximum
        return {**await listing(server, PODS_PATH), "loop_lag_max_ms": lag_max_ms(local_cluster)}

    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as client:
        await create_all(client, "pods", [gated_pod(f"pod-{number}") for number in range(PODS)])
    gets = itertools.cycle(request("GET", f"{PODS_PATH}/pod-{number}") for number in range(PODS))
    creates = (request("POST", MAPS, config_map(f"made-{number}")) for number in itertools.count())
    # The reference server answers GET /N with N bytes, so both servers send the same amounts.
    with https.reference() as reference_server:
        await quiet(server)
        await run_alternately("list_5000.first", list_pods, runs=1)
        async with connected(server, 1) as (connection,):
            size = await connection.send(request("GET", PODS_PATH))
            await connection.send(request("POST", MAPS, config_map("told")))
        await run_alternately(
            "list_5000", list_pods, partial(listing, reference_server, f"/{size}")
        )
        same_size_gets = itertools.repeat(request("GET", f"/{size // PODS}"))
        await run_alternately(
            "get",
            partial(rate, server, gets, GETS),
            partial(rate, reference_server, same_size_gets, GETS),
        )
        await run_alternately(
            "create",
            partial(rate, server, creates, CREATES),
            partial(rate, reference_server, creates, CREATES),
        )
        await run_alternately("watch", partial(watches, server), partial(watches, reference_server))
        await run_alternately("burst_400", partial(burst, local_cluster, server))


async def density(server: Server, creates: list[bytes]) -> Results:
    """Measure the time until a watch has seen every pod Running, and the memory after a list."""
    running: set[str] = set()
    all_running = asyncio.Event()

    def on_line(line: bytes) -> None:
        if b'"phase":"Running"' in line:
            running.add(orjson.loads(line)["object"]["metadata"]["name"])
            if len(running) == PODS:
                all_running.set()

    async with connected(server, CONNECTIONS + 1) as (watcher, *writers):
        watcher.send(request("GET", f"{PODS_PATH}?watch=1"), https.lines(on_line))
        speed = python_speed()
        cpu_s, started_at = server.cpu_s(), time.monotonic()
        await send_all(writers, creates)
        await all_running.wait()
        took_s, cpu_s = time.monotonic() - started_at, server.cpu_s() - cpu_s
    await listing(server, PODS_PATH)
    return {
        "pods_per_s": PODS / took_s,
        "cpu_us": cpu_s / PODS * 1e6,
        "control_memory_mb": server.process.memory_info().rss / 1e6,
        "reference.python_sums_per_s": speed,
    }


async def by_deployment(_local_cluster: cluster.BenchmarkCluster, server: Server) -> None:
    create = request("POST", DEPLOYMENTS, codec.to_json_bytes(deployment(PODS)))
    await run_alternately("density.deployment", partial(density, server, [create]), runs=1)


async def by_pods(_local_cluster: cluster.BenchmarkCluster, server: Server) -> None:
    template = deployment(PODS).spec.template
    template.metadata.generateName = "density-"
    create = request("POST", PODS_PATH, codec.to_json_bytes(template))
    await run_alternately("density.pods", partial(density, server, [create] * PODS), runs=1)


PARTS = {"requests": (1, requests), "deployment": (NODES, by_deployment), "pods": (NODES, by_pods)}
"""The node count and function of each part. Each part gets its own cluster."""


def main() -> None:
    for name in sys.argv[1:] or PARTS:
        nodes, measure = PARTS[name]
        with cluster.hollow(nodes) as local_cluster:
            uvloop.run(
                measure(
                    local_cluster,
                    Server(*admin(local_cluster.kubeconfig), local_cluster.process("control")),
                )
            )


if __name__ == "__main__":
    main()

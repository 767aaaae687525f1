"""The measurements of `bench/peers`. None of them knows which system it is measuring."""

from __future__ import annotations

import asyncio
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

import orjson
import uvloop

from bench import density, https, rest
from bench.https import Server, connected, request
from bench.load import percentile
from bench.peers import listed_pods, watchers
from bench.peers.control_planes import ControlPlane, call
from bench.rest import CONNECTIONS, DEPLOYMENTS, MAPS, PODS_PATH
from holdfast.api import codec

PODS_PER_NODE_MAX = 250
TIMEOUT_S = 900
CONNECT_S = 0.5
"""The head start of the watch of pods, so that it is open when the Deployment is created."""
WARM_UP_S = 2
CHANGES = 20
LIST_ENCODINGS = {"": "application/json", "protobuf_": "application/vnd.kubernetes.protobuf"}
"""The media types of the lists, by the prefix of their results."""
WRK_SCRIPT = Path(__file__).with_name("wrk.lua")


class Sizes(NamedTuple):
    """The size of each measurement. Each field is a flag."""

    pods: int = 5000
    nodes: int = 1000
    watchers: int = 1000
    seconds: int = 5
    """The duration of one run of wrk."""
    runs: int = 3
    """How often a row other than `pods` and `memory` is measured."""
    api_workers: int = 0
    """The number of Holdfast's API workers. With 0, it has as many as by default."""
    secrets: int = 1500


class Row(NamedTuple):
    """A row of the comparison."""

    title: str
    result: str
    """The name of the result that is compared."""


ROWS = {
    "pods": Row("A Deployment's pods become Running", "per_s"),
    "memory": Row("Control plane memory after that", "control_mb"),
    "get": Row("GET of one pod", "per_s"),
    "create": Row("Create a ConfigMap of 1 kB", "per_s"),
    "watch": Row("A change reaches the watchers, p99", "p99_ms"),
    "list": Row("The first list of all pods, as JSON", "took_s"),
    "secrets": Row("Peak memory during three lists of large Secrets", "control_mb"),
    "custom": Row("Server-side apply of a 1 MB custom resource", "took_s"),
}
COMPARISONS = {
    **ROWS,
    "list.size": Row("Its size", "size_mb"),
    "list.protobuf": Row("The first list as protobuf", "protobuf_took_s"),
    "list.protobuf_size": Row("Its size", "protobuf_size_mb"),
    "secrets.read": Row("A bystander's reads, p99", "read_p99_ms"),
    "secrets.write": Row("A bystander's writes, p99", "write_p99_ms"),
    "custom.create": Row("Create a custom resource of 1 kB", "per_s"),
}
"""The lines of the table. A name starts with that of the row that measures it."""
UNITS = {
    "per_s": "/s",
    "control_mb": "MB",
    "p99_ms": "ms",
    "read_p99_ms": "ms",
    "write_p99_ms": "ms",
    "took_s": "s",
    "size_mb": "MB",
    "cpu_us": "us",
    "protobuf_took_s": "s",
    "protobuf_size_mb": "MB",
    "protobuf_cpu_us": "us",
}
"""The unit of each result. `cpu_us` is the whole control plane's CPU time per operation."""

Samples = dict[tuple[str, str], list[float]]
"""The values of each run, by row and result."""


def deployment(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure the time from a Deployment's create until a watch has seen every pod Running."""
    body = codec.to_json_bytes(density.deployment(sizes.pods))

    async def run() -> Samples:
        server = control_plane.server
        async with connected(server, 1) as (writer,), asyncio.timeout(TIMEOUT_S):
            watch = asyncio.create_task(_until_running(server, sizes.pods))
            await asyncio.sleep(CONNECT_S)
            before_s, started_at = control_plane.cpu_s(), time.monotonic()
            await writer.send(request("POST", DEPLOYMENTS, body))
            await watch
            took_s = time.monotonic() - started_at
        return {
            ("pods", "per_s"): [sizes.pods / took_s],
            ("pods", "cpu_us"): [(control_plane.cpu_s() - before_s) / sizes.pods * 1e6],
            ("memory", "control_mb"): [control_plane.memory_mb()],
        }

    return uvloop.run(run())


async def _until_running(server: Server, count: int) -> None:
    """Watch pods until `count` of them have been Running.

    A server may end a watch that falls behind. It then resumes after its last event, as an informer
    does, or starts again from the current state if that event was an error.
    """
    running: set[str] = set()
    last_line, query, is_over = b"", "", asyncio.Event()

    def on_line(line: bytes) -> None:
        nonlocal last_line
        last_line = line
        if b'"phase":"Running"' in line:
            running.add(orjson.loads(line)["object"]["metadata"]["name"])
            if len(running) == count:
                is_over.set()

    while len(running) < count:
        async with connected(server, 1) as (connection,):
            watch = request("GET", f"{PODS_PATH}?watch=1{query}")
            response = connection.send(watch, https.lines(on_line))
            response.add_done_callback(lambda _: is_over.set())
            await is_over.wait()
            is_over.clear()
            if response.done():
                response.result()
        metadata = orjson.loads(last_line)["object"]["metadata"] if last_line else {}
        query = f"&resourceVersion={metadata.get('resourceVersion', '')}"


def gets(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure reads of one pod."""
    call(control_plane.server, "POST", PODS_PATH, codec.to_json_bytes(rest.gated_pod("read")))
    return load("get", control_plane, sizes, f"{PODS_PATH}/read", "")


def creates(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure creates of ConfigMaps, each with a name of its own."""
    return load("create", control_plane, sizes, MAPS, rest.config_map("NAME").decode())


def load(row: str, control_plane: ControlPlane, sizes: Sizes, path: str, body: str) -> Samples:
    """Run wrk once to warm the server up, and then `sizes.runs` times."""
    server, rates, costs_us = control_plane.server, [], []
    for number, seconds in enumerate((WARM_UP_S, *[sizes.seconds] * sizes.runs)):
        argv = ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{seconds}s", "--timeout=30s"]
        argv += ["-s", str(WRK_SCRIPT), "-H", f"Authorization: Bearer {server.token}"]
        argv += [f"https://127.0.0.1:{server.port}{path}", "--", body, f"run{number}-"]
        before_s = control_plane.cpu_s()
        count, took_s = parse_wrk(subprocess.check_output(argv, text=True))
        rates.append(count / took_s)
        costs_us.append((control_plane.cpu_s() - before_s) / count * 1e6)
    return {(row, "per_s"): rates[1:], (row, "cpu_us"): costs_us[1:]}


def parse_wrk(output: str) -> tuple[int, float]:
    """Return the number of responses and the seconds that they took. Exit unless all succeeded."""
    summary = orjson.loads(output.splitlines()[-1])
    if summary["failed"] or not summary["responses"]:
        failed, responses = summary["failed"], summary["responses"]
        raise SystemExit(f"wrk had {failed} failures and {responses} responses:\n{output}")
    return summary["responses"], summary["duration_us"] / 1e6


def watches(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure the time from sending a change until it has arrived at each watcher."""
    p99s_ms, costs_us = [], []
    with watchers.watching(control_plane.server, sizes.watchers) as change:
        control_plane.settle()
        change()  # to warm the server up
        for _ in range(sizes.runs):
            before_s = control_plane.cpu_s()
            delays_s = [delay_s for _ in range(CHANGES) for delay_s in change()]
            p99s_ms.append(percentile(delays_s, 0.99) * 1e3)
            costs_us.append((control_plane.cpu_s() - before_s) / len(delays_s) * 1e6)
    return {("watch", "p99_ms"): p99s_ms, ("watch", "cpu_us"): costs_us}


def lists(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure lists of all pods. Each pod changes before each list, so no list repeats another."""
    server, numbers = control_plane.server, range(sizes.pods)
    samples: Samples = defaultdict(list)

    async def write(requests: Iterable[bytes]) -> None:
        async with connected(server, CONNECTIONS) as connections:
            await rest.send_all(connections, requests)

    def status_write(number: int, restarts: int) -> bytes:
        path = f"{PODS_PATH}/{listed_pods.name(number)}/status"
        return request("PATCH", path, listed_pods.status_patch(number, restarts))

    async def measure(prefix: str) -> None:
        async with connected(server, 1) as (connection,):
            before_s, started_at = control_plane.cpu_s(), time.monotonic()
            size = await connection.send(request("GET", PODS_PATH, accept=LIST_ENCODINGS[prefix]))
            samples["list", f"{prefix}took_s"].append(time.monotonic() - started_at)
        cpu_us = (control_plane.cpu_s() - before_s) / sizes.pods * 1e6
        samples["list", f"{prefix}cpu_us"].append(cpu_us)
        samples["list", f"{prefix}size_mb"].append(size / 1e6)

    uvloop.run(write(request("POST", PODS_PATH, listed_pods.pod(number)) for number in numbers))
    for restarts, prefix in enumerate([*LIST_ENCODINGS] * sizes.runs):
        uvloop.run(write(status_write(number, restarts) for number in numbers))
        control_plane.settle()
        uvloop.run(measure(prefix))
    return samples


REQUEST_ROWS: dict[str, Callable[[ControlPlane, Sizes], Samples]] = {
    "get": gets,
    "watch": watches,
    "create": creates,
}
"""The rows that share a cluster with one node. Those that leave many objects behind come last."""

"""Measure what API workers take off the leader: `bin/bench workers`.

32 connections create ConfigMaps of 1 kB and read one, first without workers and then with them, as
the administrator and as a service account, which flow control limits. `leader_cpu_us` is the CPU of
the control process alone, and `total_cpu_us` includes its workers. `python -m bench.workers 3`
measures the leader of three control nodes.
"""

from __future__ import annotations

import itertools
import os
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator

import orjson
import psutil
import uvloop

from bench import cluster
from bench.https import Server, connected, request
from bench.rest import CONNECTIONS, MAPS, admin, config_map, quiet, send_all
from bench.results import emit
from holdfast.control.workers import sizing

RUNS = 3
CREATES, GETS = 3_000, 6_000
CROWD = 256
"""So many connections that batches are as large as those of a saturated leader."""
WORKERS_MIN = 2
"""The number of workers on a machine that is too small to get any automatically."""
ACCOUNTS = "/api/v1/namespaces/default/serviceaccounts"
BINDING = {
    "metadata": {"name": "bench"},
    "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"},
    "subjects": [{"kind": "ServiceAccount", "name": "bench", "namespace": "default"}],
}
_UNITS = {"per_s": "/s", "leader_cpu_us": "us", "total_cpu_us": "us"}

Samples = dict[str, list[float]]
"""The results of each run, by name."""


async def account_token(server: Server) -> str:
    """Create a service account that may write ConfigMaps, and return its token."""
    bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
    parts: list[bytes] = []
    async with connected(server, 1) as (connection,):
        await connection.send(request("POST", ACCOUNTS, b'{"metadata":{"name":"bench"}}'))
        await connection.send(request("POST", bindings, orjson.dumps(BINDING)))
        await connection.send(request("POST", f"{ACCOUNTS}/bench/token", b"{}"), parts.append)
    return str(orjson.loads(b"".join(parts))["status"]["token"])


def workers_cpu_s(control: psutil.Process) -> float:
    return sum(sum(child.cpu_times()[:2]) for child in control.children())


async def rate(server: Server, requests: list[bytes], count: int) -> dict[str, float]:
    """Measure requests on `count` connections."""
    async with connected(server, count) as connections:
        await quiet(server)
        leader_s, workers_s = server.cpu_s(), workers_cpu_s(server.process)
        started_at = time.monotonic()
        await send_all(connections, requests)
        took_s = time.monotonic() - started_at
        await quiet(server)  # the change history is written afterwards
        leader_s, workers_s = server.cpu_s() - leader_s, workers_cpu_s(server.process) - workers_s
    return {
        "per_s": len(requests) / took_s,
        "leader_cpu_us": leader_s / len(requests) * 1e6,
        "total_cpu_us": (leader_s + workers_s) / len(requests) * 1e6,
    }


async def measure(local_cluster: cluster.BenchmarkCluster) -> Samples:
    _, tls = admin(local_cluster.kubeconfig)
    # The first control node leads, because it created the cluster.
    as_admin = Server(cluster.PORT - 1, tls, local_cluster.process("control"))
    token_tls = type(tls)(tls.protocol)
    token_tls.load_verify_locations(local_cluster.data_dir / "control/authority/ca.pem")
    as_account = as_admin._replace(tls=token_tls, token=await account_token(as_admin))
    creates: Iterator[bytes] = (
        request("POST", MAPS, config_map(f"map-{number}")) for number in itertools.count()
    )
    gets = itertools.repeat(request("GET", f"{MAPS}/map-0"))
    cases = (
        ("create.admin", as_admin, creates, CREATES, CONNECTIONS),
        ("create.crowd", as_admin, creates, CREATES, CROWD),
        ("create.account", as_account, creates, CREATES, CONNECTIONS),
        ("get.admin", as_admin, gets, GETS, CONNECTIONS),
        ("get.account", as_account, gets, GETS, CONNECTIONS),
    )
    await rate(as_admin, [*itertools.islice(creates, 300)], CONNECTIONS)  # warms up every process
    samples: Samples = defaultdict(list)
    for case, server, requests, count, connections in cases * RUNS:
        results = await rate(server, [*itertools.islice(requests, count)], connections)
        for name, value in results.items():
            samples[f"{case}.{name}"].append(value)
    return samples


def main() -> None:
    control = int(sys.argv[1]) if sys.argv[1:] else 1
    count = max(WORKERS_MIN, sizing.automatic_count())
    os.environ["HOLDFAST_API_WORKERS"] = "0"
    results: dict[str, Samples] = {}
    for label, workers in (("without", 0), ("with", count)):
        with cluster.hollow(1, control, workers) as local_cluster:
            results[label] = uvloop.run(measure(local_cluster))
    emit("workers.count", count, "processes")
    for name, without in results["without"].items():
        unit, with_workers = _UNITS[name.rpartition(".")[2]], results["with"][name]
        emit(f"workers.{name}", with_workers, unit)
        emit(f"workers.{name}.reference", without, unit)
        ratio = statistics.median(with_workers) / statistics.median(without)
        emit(f"workers.{name}.ratio", ratio, "times")


if __name__ == "__main__":
    main()

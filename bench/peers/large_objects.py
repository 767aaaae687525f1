"""The rows of `bench/peers` with the data of real clusters: Helm's history and operators' rules."""

from __future__ import annotations

import asyncio
import base64
import itertools
import os
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import orjson
import uvloop

from bench import rest
from bench.https import Server, connected, request
from bench.load import percentile
from bench.peers import rows
from bench.peers.control_planes import ControlPlane, call, new_user
from bench.peers.rows import Samples, Sizes

SECRETS = "/api/v1/namespaces/default/secrets"
SECRET_BYTES = 200_000
RULE_SETS = "/apis/bench.example/v1/namespaces/default/rulesets"
LARGE_GROUPS = 1000
"""A RuleSet with this many groups has 1 MB."""
LISTS = 3
APPLIES = 3
BYSTANDER_INTERVAL_S = 0.025
BYSTANDER_CONNECTIONS = 32


def define_rule_sets(server: Server) -> None:
    """Create a CRD that is shaped like Prometheus' rules, and wait until it is served."""

    def record(**fields: object) -> dict[str, object]:
        return {"type": "object", "properties": fields}

    text = {"type": "string"}
    texts = {"type": "object", "additionalProperties": text}
    rule = record(alert=text, expr=text, labels=texts, annotations=texts)
    groups = {
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
        "items": record(name=text, rules={"type": "array", "items": rule}) | {"required": ["name"]},
    }
    schema = {"openAPIV3Schema": record(spec=record(groups=groups))}
    spec = {
        "group": "bench.example",
        "scope": "Namespaced",
        "names": {"kind": "RuleSet", "plural": "rulesets"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    body = orjson.dumps({"metadata": {"name": "rulesets.bench.example"}, "spec": spec})
    call(server, "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", body)
    time.sleep(6)  # Kubernetes delays the creates of a CRD's first five seconds.


def rule_set(name: str, groups: int, version: int = 0) -> bytes:
    """Return a RuleSet with about 1 kB for each group. `version` changes one field."""
    extras = {"labels": {"severity": "page"}, "annotations": {"summary": "it is down"}}
    rules = [{"alert": f"Down{n}", "expr": f"up=={n}", **extras} for n in range(10)]
    items = [{"name": f"group-{number}", "rules": rules} for number in range(groups)]
    items[0]["rules"] = [{"alert": "Version", "expr": str(version)}, *rules[1:]]
    head = {"apiVersion": "bench.example/v1", "kind": "RuleSet", "metadata": {"name": name}}
    return orjson.dumps(head | {"spec": {"groups": items}})


async def _apply(server: Server, version: int) -> float:
    body = rule_set("large", LARGE_GROUPS, version)
    sent = request("PATCH", f"{RULE_SETS}/large?fieldManager=bench", body)
    async with connected(server, 1) as (connection,):
        started_at = time.monotonic()
        await connection.send(sent.replace(b"merge-patch+json", b"apply-patch+yaml", 1))
        return time.monotonic() - started_at


async def _list_secrets(server: Server) -> None:
    async with connected(server, 1) as (connection,):
        await connection.send(request("GET", SECRETS))


def custom_resources(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure server-side applies that change a large object, and creates of small ones."""
    server = control_plane.server
    define_rule_sets(server)
    _, *took_s = (uvloop.run(_apply(server, n)) for n in range(1 + APPLIES * sizes.runs))
    creates = rows.load("custom", control_plane, sizes, RULE_SETS, rule_set("NAME", 1).decode())
    return {("custom", "took_s"): took_s, **creates}


def secrets(control_plane: ControlPlane, sizes: Sizes) -> Samples:
    """Measure the memory during lists of many Secrets, and then the latencies of another user."""
    server, samples = control_plane.server, defaultdict[tuple[str, str], list[float]](list)
    define_rule_sets(server)
    uvloop.run(_create_secrets(server, sizes.secrets))
    control_plane.settle()
    for _ in range(sizes.runs):
        samples["secrets", "control_mb"].append(uvloop.run(_peak_during_lists(control_plane)))
    bystander = new_user(server, "bystander")
    call(server, "POST", rest.MAPS, rest.config_map("read"))
    for _ in range(sizes.runs):
        until = time.monotonic() + 4 * sizes.seconds
        with ThreadPoolExecutor(1) as thread:
            disturbance = thread.submit(uvloop.run, _disturb(server, until))
            reads_s, writes_s = uvloop.run(_latencies(bystander, until))
            disturbance.result()
        samples["secrets", "read_p99_ms"].append(percentile(reads_s, 0.99) * 1e3)
        samples["secrets", "write_p99_ms"].append(percentile(writes_s, 0.99) * 1e3)
    return samples


async def _create_secrets(server: Server, count: int) -> None:
    def create(number: int) -> bytes:
        data = {"release": base64.b64encode(os.urandom(SECRET_BYTES)).decode()}
        body = {"metadata": {"name": f"release.v{number}"}, "data": data}
        return request("POST", SECRETS, orjson.dumps(body))

    async with connected(server, 4) as connections:
        await rest.send_all(connections, map(create, range(count)))


async def _peak_during_lists(control_plane: ControlPlane) -> float:
    lists = asyncio.gather(*(_list_secrets(control_plane.server) for _ in range(LISTS)))
    peak_mb = 0.0
    while not lists.done():
        await asyncio.sleep(0.1)
        peak_mb = max(peak_mb, control_plane.memory_mb())
    await lists
    return peak_mb


async def _disturb(server: Server, until: float) -> None:
    async def apply() -> None:
        while time.monotonic() < until:
            await _apply(server, time.time_ns())

    async def read() -> None:
        while time.monotonic() < until:
            await _list_secrets(server)

    await asyncio.gather(apply(), read())


async def _latencies(server: Server, until: float) -> tuple[list[float], list[float]]:
    """Read and create ConfigMaps at a fixed rate. Each request counts from when it was due."""
    delays_s: tuple[list[float], list[float]] = [], []
    async with connected(server, BYSTANDER_CONNECTIONS) as connections:
        started_at, numbers = time.monotonic(), itertools.count()

        async def use(index: int) -> None:
            for number in numbers:
                if (due_at := started_at + number * BYSTANDER_INTERVAL_S) > until:
                    return
                await asyncio.sleep(due_at - time.monotonic())
                write = request("POST", rest.MAPS, rest.config_map(f"map-{time.time_ns()}"))
                read = request("GET", f"{rest.MAPS}/read")
                await connections[index].send(write if number % 2 else read)
                delays_s[number % 2].append(time.monotonic() - due_at)

        await asyncio.gather(*map(use, range(len(connections))))
    return delays_s


ROWS = {"secrets": secrets, "custom": custom_resources}
"""Each of these rows gets a new cluster."""

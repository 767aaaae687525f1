"""Test promise I18 on three control nodes, each of which may use 1 GB.

HOLDFAST_SEED chooses the contents, the order of the reads and the control node of each request.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import sys
from collections.abc import AsyncIterator, Iterator
from io import BytesIO
from pathlib import Path
from random import Random

import aiohttp
import orjson
import psutil
import pytest

from bench import rest
from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.errors import ApiError
from tests.integration.large_objects.shapes import CRD, REJECTED_SHAPES, SHAPES, ObjectShape
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]

SEED = int(os.environ.get("HOLDFAST_SEED", "1"))
MEMORY_BYTES = 10**9
CONTROL = "holdfast.control"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
FORMATS = (
    "application/json",
    "application/yaml",
    "application/vnd.kubernetes.protobuf,application/json",
    TABLE,
)
MERGE_PATCH = b'{"metadata": {"annotations": {"merged": "yes"}}}'
JSON_PATCH = b'[{"op": "add", "path": "/metadata/labels/patched", "value": "yes"}]'


def limit_memory(pid: int, cleanup: contextlib.ExitStack) -> None:
    """Move a process to a cgroup. What it has so far is not charged to that, so subtract it."""
    root, file = Path("/sys/fs/cgroup/memory"), "memory.limit_in_bytes"
    if not root.exists():
        root, file = root.parent, "memory.max"
    (group := root / f"holdfast-test-{pid}").mkdir()
    cleanup.callback(group.rmdir)
    (group / file).write_text(str(MEMORY_BYTES - psutil.Process(pid).memory_info().rss))
    (group / "cgroup.procs").write_text(str(pid))


def ports(lab: Cluster, flag: str) -> list[str]:
    lines = [psutil.Process(pid).cmdline() for pid in lab.pids(CONTROL)]
    return [words[words.index(flag) + 1] for words in lines]


def stability(lab: Cluster) -> tuple[object, ...]:
    """Return what an election, a killed control node or a lost node would change."""
    urls = [f"127.0.0.1:{port}/metrics" for port in ports(lab, "--metrics-port")]
    elections = re.findall(r"(?m)^\w+leader_changes\w+ (.*)", lab.run("curl", "-s", *urls))
    ready_since = [
        condition["lastTransitionTime"]
        for node in lab.items("nodes")
        for condition in node["status"]["conditions"]
        if condition["type"] == "Ready"
    ]
    assert len(elections) == len(ready_since) == 3
    return lab.pids(CONTROL), elections, ready_since


@pytest.fixture(scope="module")
def limited() -> Iterator[Cluster]:
    with contextlib.ExitStack() as cleanup, cluster() as lab:
        lab.run(
            HOLDFAST,
            "up",
            "--detach",
            "--runtime=hollow",
            "--nodes=3",
            "--control=3",
            timeout_s=300,
        )
        for pid in lab.pids(CONTROL):
            limit_memory(pid, cleanup)
        lab.holdfast("apply", "--wait", "-f", "-", stdin=json.dumps(CRD))
        yield lab


@pytest.fixture
def lab(limited: Cluster, tmp_path: Path) -> Iterator[Cluster]:
    before = stability(limited)
    yield limited
    for log in (limited.data_dir / "logs").glob("control*.log"):
        (tmp_path / log.name).write_bytes(log.read_bytes())
    statuses = [Path(f"/proc/{pid}/status").read_text() for pid in limited.pids(CONTROL)]
    sys.stdout.write(f"peaks: {[text.split('VmHWM:')[1].split()[0] for text in statuses]} kB\n")
    assert stability(limited) == before


def grpc_client(lab: Cluster) -> Client:
    return Client.connect(kubeconfig.load((lab.data_dir / "admin.kubeconfig",)), "test")


@contextlib.asynccontextmanager
async def rest_call(
    lab: Cluster, rng: Random, method: str, path: str, *, succeeds: bool = True, **options
) -> AsyncIterator[aiohttp.ClientResponse]:
    url = f"https://127.0.0.1:{int(rng.choice(ports(lab, '--port'))) - 1}{path}"
    _, tls = rest.admin(lab.data_dir / "admin.kubeconfig")
    async with (
        aiohttp.ClientSession(read_bufsize=8 << 20) as session,
        session.request(method, url, ssl=tls, **options) as response,
    ):
        assert response.ok == succeeds, (method, path, (await response.text())[:500])
        yield response


async def use_rest(lab: Cluster, shape: ObjectShape, rng: Random) -> None:
    async def send(method: str, suffix: str, body: bytes, subtype: str = "json") -> None:
        options = {"data": BytesIO(body), "headers": {"Content-Type": f"application/{subtype}"}}
        async with rest_call(lab, rng, method, shape.path + suffix, **options) as response:
            await response.read()

    selected = f"{shape.path}?fieldSelector=metadata.name=rest"
    async with rest_call(lab, rng, "GET", f"{selected}&watch=1") as watch:
        await send("POST", "", orjson.dumps(shape.tree("rest", rng)))
        assert len(await watch.content.readline()) > 10**6
    await send("PUT", "/rest", orjson.dumps(shape.tree("rest", rng)))
    await send("PATCH", "/rest", MERGE_PATCH, "merge-patch+json")
    await send("PATCH", "/rest", JSON_PATCH, "json-patch+json")
    for _ in range(2):
        body = orjson.dumps(shape.tree("rest-applied", rng, shape.applied_parts))
        await send("PATCH", "/rest-applied?fieldManager=test", body, "apply-patch+yaml")
    for accept in rng.sample(FORMATS, len(FORMATS)):
        path = rng.choice((f"{shape.path}/rest", selected))
        async with rest_call(lab, rng, "GET", path, headers={"Accept": accept}) as response:
            assert b"patched" in await response.read()
    await send("DELETE", "/rest", b"")
    await send("DELETE", "?fieldSelector=metadata.name=rest-applied", b"")


async def use_grpc(lab: Cluster, shape: ObjectShape, rng: Random) -> None:
    resource, own = shape.resource, "metadata.name=grpc"
    async with grpc_client(lab) as client:
        await client.create(resource, shape.message("grpc", rng))
        await client.update(resource, shape.message("grpc", rng))
        (outcome,) = await client.batch(
            [Write(WriteVerb.UPDATE, resource, shape.message("grpc", rng))]
        )
        assert not outcome.error
        await client.patch(resource, "grpc", "default", "merge", MERGE_PATCH)
        await client.patch(resource, "grpc", "default", "json", JSON_PATCH)
        for _ in range(2):
            body = orjson.dumps(shape.tree("grpc-applied", rng, shape.applied_parts))
            await client.apply(resource, "grpc-applied", "default", body)
        assert (await client.get(resource, "grpc", "default")).ByteSize() > 10**6
        assert len((await client.list(resource, "default", labels="large")).objects) >= 2
        async with contextlib.aclosing(client.watch(resource, "default", fields=own)) as batches:
            assert "patched" in (await anext(batches))[0].object.metadata.labels
        await client.delete(resource, "grpc-applied", "default")
        assert await client.delete_collection(resource, "default", fields=own) == 1


@pytest.mark.parametrize("name", SHAPES)
async def test_every_verb_with_the_largest_objects(lab: Cluster, name: str) -> None:
    await asyncio.gather(
        lab.home.inside(lambda: use_rest(lab, SHAPES[name], Random(SEED))),
        lab.home.inside(lambda: use_grpc(lab, SHAPES[name], Random(SEED))),
    )


async def send_rejected(lab: Cluster, shape: ObjectShape) -> None:
    rng = Random(SEED)
    for method, suffix, subtype, parts in (
        ("POST", "?fieldValidation=Strict", "json", shape.parts),
        ("PATCH", "/bad?fieldManager=test", "apply-patch+yaml", shape.applied_parts),
    ):
        body = BytesIO(orjson.dumps(shape.tree("bad", rng, parts)))
        options = {"data": body, "headers": {"Content-Type": f"application/{subtype}"}}
        path = shape.path + suffix
        async with rest_call(lab, rng, method, path, succeeds=False, **options) as response:
            assert response.status in (400, 413, 422), (await response.text())[:500]
            assert len(await response.read()) < 2 << 20


@pytest.mark.parametrize("name", REJECTED_SHAPES)
async def test_a_rejection_costs_no_more_than_a_write(lab: Cluster, name: str) -> None:
    await lab.home.inside(lambda: send_rejected(lab, REJECTED_SHAPES[name]))


async def fill_and_list(lab: Cluster) -> int:
    shape, rng, created = SHAPES["one-string"], Random(SEED), 0
    async with grpc_client(lab) as client:
        with pytest.raises(ApiError, match="memory quota"):
            while created < 1000:
                await client.create("secrets", shape.message(f"release-{created}", rng))
                created += 1

    async def list_all(accept: str) -> None:
        headers = {"Accept": accept, "Accept-Encoding": "identity"}
        async with rest_call(lab, rng, "GET", shape.path, headers=headers) as response:
            assert sum([len(part) async for part in response.content.iter_any()]) > created * 10**6

    await asyncio.gather(*map(list_all, (FORMATS[0], FORMATS[0], FORMATS[2])))
    return created


async def test_full_memory_is_reported_and_deleting_frees_it(lab: Cluster) -> None:
    created = await lab.home.inside(lambda: fill_and_list(lab))
    assert f"{created} secrets in default" in lab.holdfast("why", "-A", "-o", "json")
    assert lab.holdfast("get", "secrets").count("release-") == created
    lab.holdfast("delete", "secrets", "--all")
    until(lambda: "memory quota" not in lab.holdfast("why", "-A"), "free memory", 60, 2)
    lab.holdfast("create", "secret", "generic", "new", "--from-literal=a=b")


def test_mistyped_replicas_hold_up_no_other_rollout(lab: Cluster) -> None:
    for name in ("typo", "other"):
        lab.holdfast("create", "deployment", name, "--image=web:1", "--replicas=10")
    scaled = lab.attempt(HOLDFAST, "scale", "deployment/typo", "--replicas=100000")
    assert "more than the nodes could hold" in scaled.stderr
    until(
        lambda: "100000 pods are far" in lab.holdfast("why", "-A", "-o", "json"),
        "the report",
        90,
        2,
    )
    lab.holdfast("rollout", "restart", "deployment/other")
    lab.holdfast("rollout", "status", "deployment/other")
    lab.holdfast("scale", "deployment/typo", "--replicas=10")
    until(lambda: "typo" not in lab.holdfast("why", "-A"), "the end of the report", 90, 2)

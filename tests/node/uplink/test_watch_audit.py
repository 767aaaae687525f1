"""Test that a watch is found to be stale whatever the cause, and that a busy one is not."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from holdfast.api.client import Client, EventType, Reflector
from holdfast.api.client.watch_audit import AuditedWatch, StaleWatchError, WatchAuditor
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.system.process.concurrency import in_background
from tests.support.async_waiting import until
from tests.support.rpc_server import Site, site


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Site]:
    async with site(tmp_path) as running:
        await add_node(running.client, "n1")
        yield running


async def add_node(client: Client, name: str) -> None:
    await client.create("nodes", core.Node(metadata={"name": name}))


async def change_node(client: Client, value: int = 0) -> None:
    await client.patch("nodes", "n1", "", "merge", b'{"metadata":{"labels":{"a":"%d"}}}' % value)


@pytest.mark.parametrize("missed", ["creation", "change", "deletion"])
async def test_a_stale_watch_is_a_problem_only_if_a_new_one_is_stale_too(
    server: Site, missed: str
) -> None:
    client, auditor = server.client, WatchAuditor(recheck_s=0.001)
    reflector = Reflector(client, "nodes", on_batch=lambda _: None)
    async with in_background(reflector.run()):
        await reflector.synced.wait()
    if missed == "creation":
        await add_node(client, "n2")
    else:
        await (change_node(client) if missed == "change" else client.delete("nodes", "n1"))
    watches = [AuditedWatch(reflector, "nodes")]
    for expected in ("", "misses changes of nodes"):
        with pytest.raises(StaleWatchError):
            await auditor.run(client, watches, lambda: 0.001)
        assert auditor.problem == expected
    async with in_background(reflector.run()):
        await until(lambda: reflector.connected, "a new watch")
        async with in_background(auditor.run(client, watches, lambda: 0.01)):
            await until(lambda: not auditor.problem, "the end of the problem")


async def test_a_watch_of_an_object_that_keeps_changing_is_not_stale(server: Site) -> None:
    client, auditor = server.client, WatchAuditor(recheck_s=0.2)
    reflector = Reflector(client, "nodes", on_batch=lambda _: None, latest_only=True)
    async with in_background(reflector.run()):
        await reflector.synced.wait()
        watches = [AuditedWatch(reflector, "nodes")]
        async with in_background(auditor.run(client, watches, lambda: 0.001)) as auditing:
            for value in range(30):
                await change_node(client, value)
                await asyncio.sleep(0.001)
            assert not auditing.done()


async def test_a_list_that_fails_is_a_problem(server: Site) -> None:
    auditor = WatchAuditor()
    async with server.connect("nobody") as client:
        watch = AuditedWatch(Reflector(client, "nodes", on_batch=lambda _: None), "nodes")
        async with in_background(auditor.run(client, [watch], lambda: 0.001)):
            await until(lambda: "nobody knows you" in auditor.problem, "the problem")


async def test_a_namesake_ends_an_object_whose_deletion_the_watch_never_saw(server: Site) -> None:
    events = []
    reflector = Reflector(server.client, "nodes", on_batch=events.extend)
    async with in_background(reflector.run()):
        await reflector.synced.wait()
        reflector.objects["", "n2"] = core.Node(metadata={"name": "n2", "uid": "lost"})
        events.clear()
        await add_node(server.client, "n2")
        await until(lambda: events, "the change")
    assert [event.type for event in events] == [EventType.DELETED, EventType.ADDED]
    assert events[0].object.metadata.uid == "lost"

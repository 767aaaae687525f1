"""Test netproxy's informer over mutual TLS: initial sync, watch events and renewed credentials."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.client import Endpoint, Event, EventType
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.tls import credentials
from holdfast.api.transport import servicers
from holdfast.api.transport.server import GrpcServer
from holdfast.control.access.ca import CertificateAuthority, open_ca
from holdfast.control.access.listeners import ServerCertificate
from holdfast.netproxy import informer
from holdfast.netproxy.cluster_state import ENDPOINT_SLICES, NODES, SERVICES
from holdfast.netproxy.informer import ProxyInformer
from tests.netproxy.builders import endpoints, node, service
from tests.netproxy.dns.zones import example_state
from tests.support.async_waiting import until


class FakeResourcesService:
    """A fake API server that holds only Services. Each watch gets all of them, then the changes."""

    def __init__(self) -> None:
        self.watches: list[asyncio.Queue[resources_pb2.WatchReply]] = []
        self.services = {"web": service("web", "10.96.1.1", ports=[("http", 80)])}
        self.revision = 1

    async def Watch(self, request: Any, _context: Any) -> AsyncIterator[resources_pb2.WatchReply]:  # noqa: N802
        reply = resources_pb2.WatchReply()
        if request.resource == SERVICES:
            for message in self.services.values():
                message.metadata.resourceVersion = "1"
                data = message.SerializeToString()
                reply.events.add(type=resources_pb2.ADDED, revision=1, object=data)
        reply.events.add(type=resources_pb2.BOOKMARK, revision=self.revision)
        yield reply
        queue: asyncio.Queue[resources_pb2.WatchReply] = asyncio.Queue()
        if request.resource == SERVICES:
            self.watches.append(queue)
        while True:
            yield await queue.get()

    def send_event(self, kind: Any, changed: Any) -> None:
        self.revision += 1
        changed.metadata.resourceVersion = str(self.revision)
        reply = resources_pb2.WatchReply()
        reply.events.add(type=kind, revision=self.revision, object=changed.SerializeToString())
        for queue in self.watches:
            queue.put_nowait(reply)


class InformerHarness:
    """An informer with a fake API server, its CA and a credentials directory."""

    def __init__(self, directory: Path) -> None:
        self.control = FakeResourcesService()  # type: ignore[abstract]
        self.ca: CertificateAuthority = open_ca(
            directory / "control", time.time, random.SystemRandom()
        )
        self.directory = directory / "credentials"
        self.server: Any = GrpcServer()
        self.server.add_services(
            [servicers.service_handler(resources_pb2, "Resources", self.control)]
        )
        self.address = ""
        self.state = example_state()
        self.changes = asyncio.Event()
        self.informer = ProxyInformer(self.state, self.directory, self.changes.set)

    async def listen(self) -> None:
        tls = ServerCertificate(self.ca, ()).mutual_tls()
        self.address = await self.server.listen("127.0.0.1:0", tls)

    def join(self) -> Endpoint:
        """Save new credentials in the informer's directory, as joining the cluster does."""
        endpoint = self.ca.admin([self.address])
        credentials.save(self.directory, endpoint)
        return endpoint


@pytest.fixture
async def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[InformerHarness]:
    """Yield an informer that is running against a fake API server."""
    monkeypatch.setattr(informer, "CREDENTIALS_WAIT_S", 0.01)
    monkeypatch.setattr(informer, "CREDENTIALS_CHECK_S", 0.05)
    harness = InformerHarness(tmp_path)
    await harness.listen()
    task = asyncio.create_task(harness.informer.run())
    yield harness
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await harness.server.stop(None)


async def test_initial_sync_replaces_stale_state(world: InformerHarness) -> None:
    world.state.put(NODES, node("gone", "10.244.9.0/24", "192.168.7.9"))
    assert world.state.zone.find("db.default.svc.cluster.local").exists
    await asyncio.sleep(0.03)
    assert not world.informer.synced.is_set()
    world.join()
    async with asyncio.timeout(30):
        await world.informer.synced.wait()
    assert world.changes.is_set()
    assert [port.name for port in world.state.ports] == ["default/web:http"]
    assert world.state.nodes == []
    assert not world.state.zone.find("db.default.svc.cluster.local").exists


async def test_changes_arrive(world: InformerHarness) -> None:
    world.join()
    await until(lambda: len(world.control.watches) == 1)
    world.control.send_event(resources_pb2.ADDED, service("new", "10.96.9.9"))
    await until(lambda: len(world.state.ports) == 2)
    world.control.send_event(resources_pb2.DELETED, service("new", "10.96.9.9"))
    await until(lambda: len(world.state.ports) == 1)


async def test_renewed_credentials_cause_a_reconnect(world: InformerHarness) -> None:
    world.join()
    await until(lambda: len(world.control.watches) == 1)
    world.join()
    await until(lambda: len(world.control.watches) == 2)
    world.control.send_event(resources_pb2.ADDED, service("new", "10.96.9.9"))
    await until(lambda: len(world.state.ports) == 2)


class ScriptedSlices:
    """A client whose watch of EndpointSlices yields or raises what the test puts into `slices`.

    The other resources are empty, and are listed once `may_list_others` is set.
    """

    def __init__(self) -> None:
        self.slices: asyncio.Queue[list[Event] | ApiError] = asyncio.Queue()
        self.slice_watches = 0
        self.may_list_others = asyncio.Event()

    async def watch(self, resource: str, **_options: object) -> AsyncIterator[list[Event]]:
        if resource != ENDPOINT_SLICES:
            await self.may_list_others.wait()
            yield [Event(EventType.BOOKMARK, 1, None)]
            await asyncio.Future()
        self.slice_watches += 1
        while not isinstance(response := await self.slices.get(), ApiError):
            yield response
        raise response

    def list_slices(self, revision: int, **revision_by_service: int) -> None:
        """Answer with an initial list whose slices each have a terminating endpoint."""
        events = []
        for name, written in revision_by_service.items():
            message = endpoints(name, "10.244.1.2")
            message.metadata.resourceVersion = str(written)
            message.endpoints[0].conditions.terminating = True
            events.append(Event(EventType.ADDED, written, message))
        self.slices.put_nowait([*events, Event(EventType.BOOKMARK, revision, None)])

    def expire(self) -> None:
        self.slices.put_nowait(ApiError(Reason.EXPIRED, "too old"))


@pytest.fixture
async def scripted(tmp_path: Path) -> AsyncIterator[tuple[ScriptedSlices, ProxyInformer]]:
    """Yield an informer that is running against a scripted client."""
    client: Any = ScriptedSlices()
    proxy = ProxyInformer(example_state(), tmp_path, lambda: None)
    task = asyncio.create_task(proxy._watch(client))
    yield client, proxy
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_a_second_list_reports_its_newest_slice(
    scripted: tuple[ScriptedSlices, ProxyInformer],
) -> None:
    client, proxy = scripted
    client.may_list_others.set()
    client.list_slices(10)
    await until(proxy.synced.is_set)
    client.expire()
    client.list_slices(30, a=30, b=20)
    await until(lambda: proxy.drain_revision > 10)
    assert (proxy.drain_revision, proxy.slices_revision) == (30, 30)


async def test_revision_is_reported_if_the_slices_expire_before_the_first_sync(
    scripted: tuple[ScriptedSlices, ProxyInformer],
) -> None:
    client, proxy = scripted
    client.list_slices(10)
    client.expire()
    await until(lambda: client.slice_watches == 2)
    client.may_list_others.set()
    await until(proxy.synced.is_set)
    assert proxy.drain_revision == 10

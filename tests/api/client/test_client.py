"""Test the client and its reflector against real servers: restarts, failover, TLS, identities.

`site` runs a control node's gRPC server and yields an object, called `server` here, with these
parts: `server.server` is the gRPC server itself, `server.world` the store, cache and registry
behind it, `server.hub` the source of its watch events, and `server.client` an admin's client.
"""

from __future__ import annotations

import asyncio
import datetime
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from holdfast.api.client import Client, Endpoint, Event, EventType, Reflector
from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport import tls_contexts
from holdfast.control.rpc.server import GrpcListener, serve
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.verbs.watch import REPLAYED_MIN
from tests.support.registry import config_map
from tests.support.rpc_server import site, start_server


class EventLog:
    """Records the events of a reflector. `until` waits for a condition on them."""

    def __init__(self) -> None:
        self.events: list[tuple[EventType, str]] = []
        self._changed = asyncio.Event()

    def batch(self, events: list[Event]) -> None:
        self.events += [(event.type, event.object.metadata.name) for event in events]
        self._changed.set()

    async def until(self, wanted: Callable[[], bool]) -> None:
        async with asyncio.timeout(10):
            while not wanted():
                self._changed.clear()
                await self._changed.wait()


async def test_reflector_resumes_after_a_server_restart(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        await server.client.create("configmaps", config_map("a"))
        log = EventLog()
        reflector = Reflector(server.client, "configmaps", namespace="default", on_batch=log.batch)
        task = asyncio.create_task(reflector.run())
        await asyncio.wait_for(reflector.synced.wait(), 10)
        assert log.events == [(EventType.ADDED, "a")]
        assert reflector.connected
        await server.world.update("configmaps", config_map("a", key="2"))
        await log.until(lambda: len(log.events) == 2)
        await server.server.stop(0)
        await server.world.create("configmaps", config_map("b"))
        await server.world.delete("configmaps", "a")
        server.server = await start_server(server.world, server.hub, server.address)
        await log.until(lambda: len(log.events) == 4)
        assert log.events[1:] == [
            (EventType.MODIFIED, "a"),
            (EventType.ADDED, "b"),
            (EventType.DELETED, "a"),
        ]
        assert list(reflector.objects) == [("default", "b")]
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_reflector_relists_when_its_revision_is_compacted(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        await server.client.create("configmaps", config_map("a"))
        await server.client.create("configmaps", config_map("b"))
        log = EventLog()
        reflector = Reflector(server.client, "configmaps", namespace="default", on_batch=log.batch)
        task = asyncio.create_task(reflector.run())
        await log.until(lambda: len(log.events) == 2)
        await server.server.stop(0)
        server.hub.close()
        await server.world.delete("configmaps", "a")
        await server.world.create("configmaps", config_map("c"))
        await server.world.engine.compact(server.world.engine.revision)
        server.hub = type(server.hub)(server.world.cache)
        server.server = await start_server(server.world, server.hub, server.address)
        await log.until(lambda: len(log.events) == 4)
        assert log.events[2:] == [(EventType.DELETED, "a"), (EventType.ADDED, "c")]
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_exception_in_the_callback_stops_the_reflector(tmp_path: Path) -> None:
    def fail(_events: list[Event]) -> None:
        raise ValueError("mine")

    async with site(tmp_path) as server:
        await server.client.create("configmaps", config_map())
        with pytest.raises(ValueError, match="mine"):
            await asyncio.wait_for(Reflector(server.client, "configmaps", on_batch=fail).run(), 10)


async def test_the_next_address_is_used_when_one_does_not_answer(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        endpoint = Endpoint((f"unix:{tmp_path}/nobody.sock", server.address))
        async with Client.connect(endpoint) as client:
            await client.create("configmaps", config_map())
            assert client.address == server.address
            assert (await client.get("configmaps", "settings", "default")).data.get("key")
        unreachable = Endpoint((f"unix:{tmp_path}/nobody.sock",))
        async with Client.connect(unreachable) as client:
            with pytest.raises(ApiError, match="cannot reach the control node at unix:"):
                await client.get("configmaps", "settings", "default")


async def test_several_identities_share_one_connection(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        n1 = server.client.acting_as(lambda: "Bearer node:n1")
        assert n1.channel is server.client.channel
        with pytest.raises(ApiError) as excinfo:
            await n1.list("pods")
        assert excinfo.value.reason is Reason.FORBIDDEN
        assert 'User "system:node:n1"' in str(excinfo.value)
        await server.client.list("pods")


async def test_invalid_arguments_are_rejected(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        with pytest.raises(ApiError, match='unknown patch type "apply"'):
            await server.client.patch("pods", "p", "default", "apply", b"{}")
        with pytest.raises(ApiError, match="unknown propagation policy"):
            await server.client.delete("pods", "p", "default", propagation="sideways")
        with pytest.raises(ApiError, match="no control node address"):
            Client.connect(Endpoint(()))


def _self_signed(name: str) -> tuple[bytes, bytes, bytes]:
    """Return the CA, certificate and key in PEM for a self-signed localhost certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(minutes=1))
        .not_valid_after(now + datetime.timedelta(minutes=5))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = certificate.public_bytes(serialization.Encoding.PEM)
    private = key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )
    return pem, pem, private


async def test_certificate_of_another_cluster_is_reported() -> None:
    our_ca, certificate, key = _self_signed("ours")
    other_ca, _, _ = _self_signed("theirs")
    context = tls_contexts.certificate_context(our_ca, certificate, key)
    credentials = tls_contexts.server_context(our_ca, lambda: context, client_certificate=False)
    server = await serve([GrpcListener("localhost:0", credentials)], [], [])
    address = server.addresses[0]
    try:
        async with Client.connect(Endpoint((address,), ca_pem=other_ca)) as client:
            with pytest.raises(ApiError, match="signed by an unknown authority") as refused:
                await client.status()
            assert address in str(refused.value)
        async with Client.connect(Endpoint((address,), ca_pem=our_ca)) as client:
            with pytest.raises(ApiError) as rejected:
                await client.status()
            assert rejected.value.reason is Reason.METHOD_NOT_ALLOWED
    finally:
        await server.stop(0)


async def test_only_a_watch_that_may_relist_is_spared_a_long_history(tmp_path: Path) -> None:
    async with site(tmp_path) as server:
        after = (await server.world.create("configmaps", config_map("a"))).revision
        unrelated = [
            StoreWrite(Key("~unrelated", "", str(number)), b"", ANY)
            for number in range(REPLAYED_MIN + 10)
        ]
        await server.world.engine.commit(Commit(b"", unrelated))
        await server.world.create("configmaps", config_map("b"))
        await server.server.stop(0)
        server.hub.close()
        server.hub = type(server.hub)(server.world.cache)
        server.server = await start_server(server.world, server.hub, server.address)

        async def first_names(after: int, *, may_relist: bool) -> list[str]:
            watch = server.client.watch("configmaps", "default", after=after, may_relist=may_relist)
            async with aclosing(watch):
                return [event.object.metadata.name for event in await anext(watch)]

        assert await first_names(after, may_relist=False) == ["b"]
        assert await first_names(after + REPLAYED_MIN, may_relist=True) == ["b"]
        with pytest.raises(ApiError) as excinfo:
            await first_names(after, may_relist=True)
        assert excinfo.value.reason is Reason.EXPIRED


class ScriptedWatches:
    """A client whose watches each yield one batch, or raise an error."""

    def __init__(self, *responses: list[Event] | ApiError) -> None:
        self._responses = list(responses)

    async def watch(self, _resource: str, **_options: object) -> AsyncIterator[list[Event]]:
        if not self._responses:
            await asyncio.Future()
        response = self._responses.pop(0)
        if isinstance(response, ApiError):
            raise response
        yield response


async def test_reflector_ignores_a_list_that_is_older_than_what_it_has_delivered() -> None:
    def listing(revision: int, *names: str) -> list[Event]:
        added = [Event(EventType.ADDED, 1, config_map(name)) for name in names]
        return [*added, Event(EventType.BOOKMARK, revision, None)]

    expired = ApiError(Reason.EXPIRED, "too old")
    client: Any = ScriptedWatches(listing(10, "a"), expired, listing(9), listing(11, "a", "b"))
    log = EventLog()
    task = asyncio.create_task(Reflector(client, "configmaps", on_batch=log.batch).run())
    await log.until(lambda: len(log.events) >= 2)
    assert log.events == [(EventType.ADDED, "a"), (EventType.ADDED, "b")]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)

"""Test the client's leader redirects and failover against real servers, one of them the leader."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.transport.http2.connection import Http2Connection
from holdfast.control.rpc import cluster, resources
from holdfast.control.rpc.server import ControlGrpcServer, GrpcListener, serve
from holdfast.control.verbs.verbs import ApiVerbs
from tests.api.transport.servers import raw_server, timeout_without_stalls
from tests.support.registry import config_map
from tests.support.rpc_server import Site, authenticate, site


class Follower:
    """A second server on the same store that rejects writes with a NotLeader error.

    `says` is the leader address that the error reports, or "" if no leader is known. `asked`
    counts the rejected writes.
    """

    def __init__(self, rpc_site: Site, leader_address: str) -> None:
        self.says = leader_address
        self.asked = 0
        self._site = rpc_site
        self._changed = asyncio.Event()

    async def require(self) -> None:
        """Act as the server's leadership check before a write: count the write and reject it."""
        self.asked += 1
        self._changed.set()
        raise not_leader("another leads", [self.says] if self.says else [])

    async def until_asked(self, times: int) -> None:
        """Wait up to 30 s until the follower has rejected at least `times` writes."""
        async with asyncio.timeout(30):
            while self.asked < times:
                self._changed.clear()
                await self._changed.wait()

    def members(self) -> list:
        """Act as the membership, whose leader has the address `says`."""
        (leader,) = self._site.world.engine.members()
        endpoints = (self.says,) if self.says else ()
        return [replace(leader, member=replace(leader.member, endpoints=endpoints))]

    async def start(self, address: str) -> ControlGrpcServer:
        world = self._site.world
        verbs = ApiVerbs(
            world.engine,
            world.cache,
            self._site.hub,
            world.registry,
            self._site.share,
            self.require,
        )
        service = resources.ResourcesService(verbs, authenticate)
        cluster_service = cluster.ClusterService(
            world.engine, world.cache, authenticate, self, time.time
        )
        names = [resources.NAME, cluster.NAME]
        return await serve(
            [GrpcListener(address)], [service.handler(), cluster_service.handler()], names
        )


@contextlib.asynccontextmanager
async def leader_and_follower(
    path: Path, leader_hint: str | None = None
) -> AsyncIterator[tuple[Site, Follower, str]]:
    """Yield a leader, a follower and the follower's address.

    The follower redirects writes to `leader_hint`, which defaults to the real leader's address.
    """
    async with site(path) as leader:
        follower = Follower(leader, leader.address if leader_hint is None else leader_hint)
        server = await follower.start(f"unix:{path}/follower.sock")
        yield leader, follower, server.addresses[0]
        await server.stop(0)


async def test_a_write_goes_to_the_leader_that_the_follower_names(tmp_path: Path) -> None:
    async with (
        leader_and_follower(tmp_path) as (leader, follower, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        await client.create("configmaps", config_map())
        await client.delete("configmaps", "settings", "default")
        assert follower.asked == 1, "after one redirect, the client must keep using the leader"
        assert client.address == leader.address


async def test_a_follower_serves_reads(tmp_path: Path) -> None:
    async with (
        leader_and_follower(tmp_path) as (_, follower, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        await client.list("configmaps")
        assert follower.asked == 0
        assert client.address == address


async def test_a_call_waits_for_an_election(tmp_path: Path) -> None:
    async with (
        leader_and_follower(tmp_path, "") as (leader, follower, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        writing = asyncio.create_task(client.create("configmaps", config_map()))
        await follower.until_asked(3)
        assert not writing.done()
        follower.says = leader.address
        await asyncio.wait_for(writing, 30)


async def test_call_times_out_if_there_is_no_leader(tmp_path: Path) -> None:
    async with (
        leader_and_follower(tmp_path, "") as (_, _, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        path, messages = "/holdfast.api.rpc.v1.Resources/Delete", resources.resources_pb2
        with pytest.raises(ApiError) as refused:
            await client.unary(
                path, messages.DeleteRequest(), messages.ObjectReply.FromString, timeout_s=0.3
            )
        assert refused.value.reason in (Reason.NOT_LEADER, Reason.TIMEOUT)


async def test_redirect_to_a_dead_leader_is_retried_with_backoff(tmp_path: Path) -> None:
    """The client retries at the follower until it names a live leader, without a tight loop."""
    dead = f"unix:{tmp_path}/dead.sock"
    async with (
        leader_and_follower(tmp_path, dead) as (leader, follower, address),
        Client.connect(Endpoint((dead, address))) as client,
    ):
        writing = asyncio.create_task(client.create("configmaps", config_map()))
        await follower.until_asked(3)
        follower.says = leader.address
        await asyncio.wait_for(writing, 30)
        assert follower.asked < 10


async def test_client_discovers_all_addresses_from_one(tmp_path: Path) -> None:
    """A client that starts a watch discovers the addresses of the other control nodes."""
    async with (
        leader_and_follower(tmp_path) as (leader, _, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        watch = client.watch("configmaps")
        await anext(watch)
        assert client.addresses == (leader.address, address)
        await watch.aclose()  # type: ignore[attr-defined]


async def test_write_can_be_resent_after_an_unknown_outcome(tmp_path: Path) -> None:
    """A write that fails with an unknown outcome, without being applied, can be sent again."""
    async with (
        leader_and_follower(tmp_path) as (leader, follower, address),
        Client.connect(Endpoint((address,))) as client,
    ):
        write_failed = asyncio.Event()
        original_require = follower.require

        async def raise_unknown_outcome() -> None:
            write_failed.set()
            raise ApiError(Reason.UNKNOWN_OUTCOME, "it may or may not have happened")

        follower.require = raise_unknown_outcome  # type: ignore[method-assign]
        server = await follower.start(f"unix:{tmp_path}/lost.sock")
        async with Client.connect(Endpoint((server.addresses[0],))) as other:
            with pytest.raises(ApiError, match="may or may not"):
                await other.create("configmaps", config_map())
        await server.stop(0)
        follower.require = original_require  # type: ignore[method-assign]
        await client.create("configmaps", config_map())
        assert write_failed.is_set()
        assert leader.world.cache.count("configmaps", "default") == 1


async def test_watch_resumes_on_another_control_node(tmp_path: Path) -> None:
    """The resumed watch neither repeats nor skips an event."""
    async with leader_and_follower(tmp_path) as (leader, follower, _):
        stopping_server = await follower.start(f"unix:{tmp_path}/lost.sock")
        endpoint = Endpoint((stopping_server.addresses[0], leader.address))
        async with Client.connect(endpoint) as client:
            await leader.world.create("configmaps", config_map("a"))
            batches = client.watch("configmaps", "default")
            received = [event.object for event in await anext(batches) if event.object]
            turn = asyncio.Semaphore(1)
            client.before_resuming = turn.acquire
            await stopping_server.stop(0)
            await leader.world.create("configmaps", config_map("b"))
            received += [event.object for event in await anext(batches) if event.object]
            assert turn.locked()
            assert [message.metadata.name for message in received] == ["a", "b"]
            assert client.address == leader.address
            await batches.aclose()  # type: ignore[attr-defined]


@contextlib.asynccontextmanager
async def behind_a_frozen_node(path: Path) -> AsyncIterator[tuple[Client, str]]:
    """Yield a client and the address of its second control node, which works.

    The kernel accepts connections for the first, but no process responds.
    """
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        frozen_address = f"127.0.0.1:{frozen.getsockname()[1]}"
        async with (
            site(path) as server,
            Client.connect(Endpoint((frozen_address, server.address))) as client,
        ):
            yield client, server.address


async def test_frozen_control_node_is_skipped(tmp_path: Path) -> None:
    async with behind_a_frozen_node(tmp_path) as (client, working_address):
        async with timeout_without_stalls(2.5):
            await client.create("configmaps", config_map())
        assert client.address == working_address


async def test_calls_share_the_search_for_a_control_node(tmp_path: Path) -> None:
    async with behind_a_frozen_node(tmp_path) as (client, working_address):
        tasks_before = len(asyncio.all_tasks())
        first, *others = (asyncio.create_task(client.reach()) for _ in range(50))
        for _ in range(5):
            await asyncio.sleep(0)
        assert len(asyncio.all_tasks()) < tasks_before + 60
        first.cancel()
        await asyncio.gather(*others)
        assert client.address == working_address


async def test_closing_a_client_ends_its_search_for_a_control_node() -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        port, tasks_before = frozen.getsockname()[1], asyncio.all_tasks()
        async with Client.connect(Endpoint((f"127.0.0.1:{port}", f"localhost:{port}"))) as client:
            with pytest.raises(ApiError, match="did not answer in time"):
                await client.reach(asyncio.get_running_loop().time() + 0.01)
        assert asyncio.all_tasks() == tasks_before


async def test_call_fails_over_when_its_control_node_freezes(tmp_path: Path) -> None:
    async with (
        raw_server(Http2Connection(client=False, streams_max=9)) as (freezing, _),
        site(tmp_path) as server,
        Client.connect(Endpoint((freezing, server.address))) as client,
    ):
        async with timeout_without_stalls(4):
            await client.create("configmaps", config_map())
        assert client.address == server.address


async def test_a_leader_that_is_slow_to_connect_is_still_found(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        slow = f"127.0.0.1:{listener.getsockname()[1]}"
        async with (
            leader_and_follower(tmp_path, slow) as (_, _, follower),
            Client.connect(Endpoint((slow, follower))) as client,
        ):
            await client.find_leader()
            assert client.address == slow

"""Test the agent's side of its session with the leader: writes, heartbeats and reconnection."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import status_bytes
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport import servicers
from holdfast.api.transport.server import GrpcServer
from holdfast.control.sessions import liveness
from holdfast.control.sessions.session import ACK_EVERY
from holdfast.node.uplink import session as module
from holdfast.node.uplink.session import SessionHooks, SessionIdentity, UplinkSession
from tests.node.uplink.sessions import INTERVAL_MS, FakeSessionsService, write
from tests.support.async_waiting import until


@asynccontextmanager
async def session(path, hooks=None, interval_ms=INTERVAL_MS):
    """Yield an open session with a fake Sessions service on a Unix socket in the directory `path`.

    The result has the `service`, the agent's `session`, the task `running` that runs it, and the
    event `opened`, which is set each time the session opens.
    """
    server = GrpcServer()
    service = FakeSessionsService()
    service.welcome.beat_interval_ms = interval_ms
    server.add_services([servicers.service_handler(wire, "Sessions", service)])
    address = f"unix:{path}/sessions.sock"
    await server.listen(address)
    opened = asyncio.Event()
    async with Client.connect(Endpoint((address,))) as client:
        uplink = UplinkSession(
            client, SessionIdentity("n1", "b", "v"), opened.set, lambda ticket: None, hooks
        )
        running = asyncio.create_task(uplink.run())
        await asyncio.wait_for(opened.wait(), 30)
        yield SimpleNamespace(service=service, session=uplink, opened=opened, running=running)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
    await server.stop(0)


def success_reply(number):
    """Return the leader's reply that the write with this number succeeded."""
    written = wire.Written(number=number)
    written.reply.outcomes.add(revision=number + 100)
    return wire.ControlMessage(written=written)


async def test_writes_are_answered(tmp_path):
    async with session(tmp_path) as harness:
        harness.service.answer = success_reply
        first = await harness.session.batch([write()])
        second = await harness.session.batch([write()])
    assert [first[0].revision, second[0].revision] == [101, 102]
    sent = [m.writes for m in harness.service.received if m.HasField("writes")]
    assert [message.number for message in sent] == [1, 2], "each is sent once"
    assert sent[0].batch.writes[0].name == "n1"
    assert not any(message.batch.options.request_id for message in sent), (
        "a request ID would keep the batch from sharing a commit"
    )


async def test_rejected_batch_raises_an_error(tmp_path):
    async with session(tmp_path) as harness:

        def refuse(number):
            status = status_bytes(ApiError(Reason.UNAVAILABLE, "the store is stopping"))
            return wire.ControlMessage(written={"number": number, "refusal": status})

        harness.service.answer = refuse
        with pytest.raises(ApiError, match="the store is stopping"):
            await harness.session.batch([write()])


async def test_a_stream_that_ends_leaves_the_outcome_unknown_and_is_opened_again(tmp_path):
    async with session(tmp_path) as harness:
        harness.opened.clear()
        with pytest.raises(ApiError, match="session ended") as excinfo:
            await harness.session.batch([write()])
        assert excinfo.value.reason is Reason.UNAVAILABLE
        await asyncio.wait_for(harness.opened.wait(), 30)
        harness.service.answer = success_reply
        assert (await harness.session.batch([write()]))[0].revision


@pytest.mark.parametrize("nodes", [1, 500, 501, 1000, 5000, 50_000])
def test_an_idle_node_reconnects_before_the_leader_gives_up_on_it(nodes):
    interval_s = liveness.interval_s(nodes)
    within_s = module.reconnect_within_s(interval_s)
    assert (within_s > 0) == (nodes > 500)
    assert within_s + 1 < liveness.limit_s(interval_s, silent_s=0)


@pytest.mark.parametrize(
    "work",
    [
        lambda uplink: uplink.batch([write()]),
        lambda uplink: uplink.lease(),
        lambda uplink: uplink.wait_drained("uid"),
        lambda uplink: uplink.check_policies(wire.PolicyCheck()),
    ],
    ids=["write", "lease", "drain", "policies"],
)
async def test_an_idle_node_and_its_watches_wait_to_reconnect_until_there_is_work(tmp_path, work):
    async with session(tmp_path, interval_ms=2**31 - 1) as harness:
        await harness.session.wait_to_reconnect()  # A watch that fails alone does not wait.
        harness.opened.clear()
        await harness.session.report(wire.NodeMessage(writes={}))  # This ends the stream.
        await until(lambda: not harness.session.connected)
        watch = asyncio.create_task(harness.session.wait_to_reconnect())
        await asyncio.sleep(2 * module.RETRY_FIRST_S)
        assert (harness.service.streams, watch.done()) == (1, False)
        with suppress(ApiError):
            await work(harness.session)
        await asyncio.wait_for(asyncio.gather(harness.opened.wait(), watch), 30)


async def test_a_node_reconnects_at_once_if_a_write_was_in_flight(tmp_path):
    async with session(tmp_path, interval_ms=2**31 - 1) as harness:
        harness.opened.clear()
        with pytest.raises(ApiError, match="session ended"):
            await harness.session.batch([write()])
        await asyncio.wait_for(harness.opened.wait(), 30)


async def test_a_node_reconnects_at_once_if_the_leader_has_ended_its_session(tmp_path):
    async with session(tmp_path, interval_ms=2**31 - 1) as harness:
        harness.opened.clear()
        harness.service.error = ApiError(Reason.UNAVAILABLE, 'node "n1" did not report in time')
        await harness.session.report(wire.NodeMessage(usage={}))
        await asyncio.wait_for(harness.opened.wait(), 30)


async def test_writes_replace_heartbeats(tmp_path, monkeypatch):
    """Each heartbeat needs a whole interval without a message, which a stall can also provide."""
    monkeypatch.setattr(module, "SILENT_S_MIN", 1000.0)
    clock, interval_s = asyncio.get_running_loop().time, INTERVAL_MS / 1000
    last_started_at, idle_intervals = clock(), 0
    async with session(tmp_path) as harness:

        def heartbeats():
            return sum(message.HasField("beat") for message in harness.service.received)

        harness.service.answer = success_reply
        for _ in range(20):
            await asyncio.sleep(0.02)
            started_at = clock()
            await harness.session.batch([write()])
            idle_intervals += (clock() - last_started_at) // interval_s
            last_started_at = started_at
        during_writes = heartbeats()
        assert during_writes <= idle_intervals
        await until(lambda: heartbeats() >= during_writes + 2, most_s=30)
        assert heartbeats() - during_writes <= (clock() - last_started_at) / interval_s


@pytest.mark.parametrize("shutting_down", [True, False])
async def test_host_shutdown_is_announced_to_the_leader(tmp_path, shutting_down):
    """The announcement is the `farewell` message, sent only if the host is shutting down."""
    async with session(tmp_path, SessionHooks(is_shutting_down=lambda: shutting_down)) as harness:
        harness.running.cancel()
        await asyncio.gather(harness.running, return_exceptions=True)
        assert harness.running.cancelled()
        assert (
            any(message.HasField("farewell") for message in harness.service.received)
            == shutting_down
        )


async def test_pod_is_drained_when_its_heartbeat_is_acknowledged(tmp_path):
    """The agent asks for a drain by naming the pod in a heartbeat's field `leaving`.

    The leader acknowledges that heartbeat with an `echo`, whose `served` says whether the pod had
    traffic. `wait_drained` returns that value.
    """
    async with session(tmp_path) as harness:
        drains = [asyncio.create_task(harness.session.wait_drained(uid)) for uid in ("u1", "u2")]
        (first, stream), (second, _) = [await harness.service.leaving.get() for _ in drains]
        assert (first.leaving, second.leaving) == ("u1", "u2")
        assert first.sequence % ACK_EVERY == second.sequence % ACK_EVERY == 0
        ack = {"sequence": second.sequence, "served": True}
        await stream.write(wire.ControlMessage(echo=ack))
        assert await drains[1] is True
        assert not drains[0].done()
        await stream.write(wire.ControlMessage(echo={"sequence": first.sequence}))
        assert await drains[0] is False


async def test_drain_wait_ends_on_timeout_or_without_a_session(tmp_path, monkeypatch):
    """`wait_drained` then returns True, because the pod may still have had requests in flight."""
    monkeypatch.setattr(module, "LEAVE_S", 0.05)
    async with session(tmp_path) as harness:
        assert await harness.session.wait_drained("u1") is True
        monkeypatch.setattr(module, "LEAVE_S", 60)
        drain = asyncio.create_task(harness.session.wait_drained("u2"))
        while (await harness.service.leaving.get())[0].leaving != "u2":
            pass
        harness.running.cancel()
        await asyncio.gather(harness.running, return_exceptions=True)
        assert await drain is True
        assert await harness.session.wait_drained("u3") is True


async def test_revision_applied_by_proxies_is_reported_immediately(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "APPLIED_HEARTBEATS", 1000)
    async with session(tmp_path) as harness:
        harness.session.applied(7)
        harness.session.applied(8)
        await until(
            lambda: any(message.beat.applied == 8 for message in harness.service.received), most_s=5
        )


async def test_no_report_is_sent_before_the_welcome(tmp_path):
    async with session(tmp_path) as env:
        env.service.may_welcome.clear()
        with pytest.raises(ApiError):  # This ends the first stream.
            await env.session.batch([write()])
        await until(lambda: env.service.streams >= 2)
        await env.session.report(wire.NodeMessage(pod_steps={}))
        env.opened.clear()
        env.service.answer = success_reply
        env.service.may_welcome.set()
        await env.opened.wait()
        await env.session.batch([write()])
        assert not any(message.HasField("pod_steps") for message in env.service.received)


async def test_without_a_session_nothing_is_sent():
    async with Client.connect(Endpoint(("unix:/nowhere",))) as client:
        uplink = UplinkSession(
            client, SessionIdentity("n1", "b", "v"), lambda: None, lambda ticket: None
        )
        with pytest.raises(ApiError, match="no session"):
            await uplink.batch([write()])


async def test_agent_reconnects_if_the_control_node_is_silent(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "SILENT_S_MIN", 0.5)
    monkeypatch.setattr(module, "INTERVALS_SILENT", 1)
    async with session(tmp_path) as harness:
        harness.opened.clear()
        await asyncio.wait_for(harness.opened.wait(), 30)
        assert harness.service.streams == 2


async def test_session_follows_a_redirect_to_the_leader(tmp_path):
    async with session(tmp_path) as leader:
        server, follower = GrpcServer(), FakeSessionsService()
        follower.leader = f"unix:{tmp_path}/sessions.sock"
        server.add_services([servicers.service_handler(wire, "Sessions", follower)])
        address = f"unix:{tmp_path}/follower.sock"
        await server.listen(address)
        opened = asyncio.Event()
        async with Client.connect(Endpoint((address,))) as client:
            uplink = UplinkSession(
                client, SessionIdentity("n2", "b", "v"), opened.set, lambda ticket: None
            )
            running = asyncio.create_task(uplink.run())
            await asyncio.wait_for(opened.wait(), 30)
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
        await server.stop(0)
        assert (follower.streams, leader.service.streams) == (1, 2)


async def test_added_endpoints_wait_for_a_regular_heartbeat_even_on_a_busy_node(tmp_path):
    async with session(tmp_path) as harness:
        tasks = asyncio.all_tasks()
        harness.session.applied(7, is_urgent=False)
        assert asyncio.all_tasks() == tasks, "no extra heartbeat is scheduled"
        harness.service.answer = success_reply
        async with asyncio.timeout(30):
            while not any(message.beat.applied == 7 for message in harness.service.received):
                await harness.session.batch([write()])

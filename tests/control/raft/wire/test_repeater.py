"""Test that a peer gets heartbeats from a busy event loop, and none from a blocked one."""

from __future__ import annotations

import asyncio
import threading
import time
from types import SimpleNamespace

import pytest

from holdfast.control.raft.core.role import RaftRole
from holdfast.control.raft.messages import MessageType, RaftMessage
from holdfast.control.raft.shell.interfaces import MemberState
from holdfast.control.raft.wire.repeater import INTERVAL_S, HeartbeatRepeater, heartbeats
from holdfast.control.raft.wire.transport import GrpcRaftTransport
from holdfast.control.rpc.server import GrpcListener, serve
from tests.support.async_waiting import until

LEADER = MemberState(7, 1, RaftRole.LEADER, True)
HEARTBEAT = RaftMessage(MessageType.HEARTBEAT, to=2, sender=1, term=7)
REPEATS = 10


def test_only_a_leader_and_its_followers_have_something_to_repeat() -> None:
    assert heartbeats(1, LEADER, [2]) == [HEARTBEAT]
    follower = MemberState(7, 1, RaftRole.FOLLOWER, False)
    assert heartbeats(2, follower, [1, 3]) == [
        RaftMessage(MessageType.HEARTBEAT_RESP, to=1, sender=2, term=7)
    ]
    assert heartbeats(2, MemberState(8, 0, RaftRole.CANDIDATE, False), [1, 3]) == []


async def attached(member: int, received: list[RaftMessage]) -> GrpcRaftTransport:
    transport = GrpcRaftTransport("", lambda: None, lambda _: asyncio.sleep(0, 1))
    await transport.attach(
        SimpleNamespace(
            cluster_id="test",
            member=member,
            admits=bool,
            check_release=lambda *_: "",
            receive=received.append,
        )
    )
    return transport


@pytest.mark.parametrize("is_busy", [True, False])
async def test_heartbeats_during_a_stall(is_busy: bool) -> None:
    received: list[RaftMessage] = []
    follower = await attached(2, received)
    server = await serve([GrpcListener("127.0.0.1:0", None)], [follower.handler()], [])

    async def lead() -> None:
        leader, clock = await attached(1, []), time.pthread_getcpuclockid(threading.get_ident())
        leader.repeater = HeartbeatRepeater(lambda: LEADER, lambda: time.clock_gettime(clock))
        leader.peers({2: server.addresses[0]})
        leader.send([HEARTBEAT])
        await until(lambda: len(received) > 1)
        received.clear()
        deadline = time.monotonic() + 30
        while is_busy and len(received) < REPEATS and time.monotonic() < deadline:
            continue
        threading.Event().wait(0 if is_busy else 2 * REPEATS * INTERVAL_S)
        await leader.detach()

    await asyncio.to_thread(asyncio.run, lead())
    await server.stop(0)
    assert ([message.term for message in received].count(7) >= REPEATS) == is_busy

"""Tests for node sessions over real streams: opening, loss, recovery, takeover and revocation.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node. The agent opens a session with a Hello, sends a Beat as
each heartbeat, and sends a Farewell when its machine shuts down.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import Reason
from holdfast.api.objects import conditions
from holdfast.api.objects.taints import UNREACHABLE
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions.node_updates import REASON
from tests.control.sessions.conftest import Control, hello, stream_error
from tests.support.async_waiting import until


def _node(name: str) -> core.Node:
    node = core.Node()
    node.metadata.name = name
    return node


async def _open(stub: Any, name: str) -> Any:
    call = stub.Open()
    await call.write(hello(name))
    welcome = await call.read()
    assert welcome.welcome.beat_interval_ms == 500
    return call


async def test_a_node_session_is_registered_until_it_closes(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        assert control.sessions.get("n1") is not None
        await call.done_writing()
        await until(lambda: control.sessions.get("n1") is None)
        assert control.sessions.connected() == 0


@pytest.mark.parametrize("name", ["n2", ""])
async def test_a_node_opens_only_its_own_session(control: Control, name: str) -> None:
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello(name))
        error = await stream_error(call)
        assert error.reason is Reason.FORBIDDEN
        assert control.sessions.connected() == 0


async def test_the_first_message_must_be_a_hello(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(wire.NodeMessage(beat=wire.Beat(sequence=1)))
        error = await stream_error(call)
        assert error.reason is Reason.BAD_REQUEST
        assert "must be a Hello" in error.message


async def test_a_second_session_replaces_the_first(control: Control) -> None:
    async with control.agent("n1") as first, control.agent("n1") as second:
        old = await _open(first, "n1")
        new = await _open(second, "n1")
        error = await stream_error(old)
        assert error.reason is Reason.CONFLICT
        assert "took over" in error.message
        assert control.sessions.connected() == 1
        await new.write(wire.NodeMessage(beat=wire.Beat(sequence=1)))


async def test_a_revoked_node_loses_its_session_at_once(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        await control.server.revocations.revoke("system:node:n1", control.server.clock() + 1, b"")
        error = await stream_error(call)
        assert error.reason is Reason.UNAUTHORIZED
        call = stub.Open()
        assert (await stream_error(call)).reason is Reason.UNAUTHORIZED


async def test_the_only_node_becomes_not_ready_but_keeps_its_pods(control: Control) -> None:
    await control.create("nodes", _node("n1"))
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        error = await stream_error(call)
        assert error.reason is Reason.UNAVAILABLE
        await until(lambda: len(control.node("n1").status.conditions) > 0)
        (taint,) = control.node("n1").spec.taints
        assert (taint.key, taint.effect) == (UNREACHABLE, "NoSchedule")
        ready = conditions.condition(control.node("n1").status.conditions, "Ready")
        assert ready is not None
        assert (ready.status, ready.reason) == ("Unknown", REASON)
        call = await _open(stub, "n1")
        await until(lambda: not control.node("n1").spec.taints)


async def test_a_node_whose_machine_goes_down_is_not_waited_for(control: Control) -> None:
    await control.create("nodes", _node("n1"))
    async with control.agent("n1") as stub:
        call = await _open(stub, "n1")
        await call.write(wire.NodeMessage(farewell=wire.Farewell()))
        await call.done_writing()
        await until(lambda: len(control.node("n1").spec.taints) == 2)
        await _open(stub, "n1")
        await until(lambda: not control.node("n1").spec.taints)


async def test_stale_unreachable_taints_are_removed_when_the_session_opens(
    control: Control,
) -> None:
    node = _node("n1")
    node.spec.taints.add(key=UNREACHABLE, effect="NoExecute")
    node.spec.taints.add(key="dedicated", effect="NoSchedule")
    await control.create("nodes", node)
    async with control.agent("n1") as stub:
        await _open(stub, "n1")
        await until(lambda: len(control.node("n1").spec.taints) == 1)
        assert control.node("n1").spec.taints[0].key == "dedicated"


async def test_delayed_hello_does_not_end_the_newer_session(control: Control) -> None:
    """After a network outage, the old connection's Hello can arrive after the new session opens."""
    async with control.agent("n1") as first, control.agent("n1") as second:
        later, delayed = hello("n1"), hello("n1")
        later.hello.opened_ms, delayed.hello.opened_ms = 5000, 4000
        call = second.Open()
        await call.write(later)
        await call.read()
        stale = first.Open()
        await stale.write(delayed)
        error = await stream_error(stale)
        assert (error.reason, "later session" in error.message) == (Reason.CONFLICT, True)
        session = control.sessions.get("n1")
        assert session is not None
        assert session.greeting.opened_ms == 5000

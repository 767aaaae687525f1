"""Tests for node sessions and node liveness across leader terms.

A session is the long-lived gRPC stream between a node agent and the leading control node. The
fixture `control` is such a control node. In the session's messages, `beat` is a heartbeat, `echo`
is its acknowledgement, and `welcome` carries the leader's settings for the node.
"""

from __future__ import annotations

import asyncio

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import Reason
from holdfast.api.objects.taints import UNREACHABLE
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.sessions import liveness, node_writer, sessions
from holdfast.control.sessions.node_updates import REASON
from holdfast.control.sessions.session import ACK_EVERY
from tests.control.sessions.conftest import Control, hello, stream_error
from tests.support.async_waiting import until


def _node(name: str) -> core.Node:
    node = core.Node()
    node.metadata.name = name
    return node


async def test_end_of_a_term_closes_the_sessions(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        await control.end_term()
        assert (await stream_error(call)).reason is Reason.NOT_LEADER
        call = stub.Open()
        await call.write(hello("n1"))
        assert (await stream_error(call)).reason is Reason.NOT_LEADER, "no new session is accepted"
        await until(lambda: control.sessions.connected() == 0)


async def test_scheduler_learns_of_sessions_and_waits_for_the_first_in_a_large_cluster(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "FIRST_NODES", 1)
    monkeypatch.setattr(sessions, "FIRST_NODES_S", 1000)
    await control.create("nodes", _node("n1"))
    await control.sessions.wait_for_first_nodes()
    monkeypatch.setattr(liveness, "HEARTBEATS_PER_S_MAX", 1)  # One node is now a large cluster.
    waiting = asyncio.create_task(control.sessions.wait_for_first_nodes())
    changes = []
    async with control.agent("n1") as stub:
        call = stub.Open()
        await asyncio.sleep(0)
        assert not waiting.done()
        await call.write(hello("n1"))
        await waiting
        control.sessions.observe_sessions(lambda *change: changes.append(change))
        call.cancel()
        await until(lambda: control.sessions.connected() == 0)
    assert changes == [("n1", True), ("n1", False)]


async def test_new_term_gives_every_node_a_new_grace_period(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A leader change marks no node as lost, however old the node's last heartbeat is."""
    monkeypatch.setattr(liveness, "SILENT_S", 1.25)
    await control.create("nodes", _node("n1"))
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        await control.end_term()
        control.begin_term()
        await asyncio.sleep(1.5)
        assert not control.node("n1").spec.taints
        call = stub.Open()
        await call.write(hello("n1"))
        assert (await call.read()).HasField("welcome")


async def test_ended_term_leaves_no_cache_subscriptions(control: Control) -> None:
    callbacks = control.server.cache._callbacks
    for _ in range(3):
        await until(lambda: len(callbacks.get("nodes", ())) == 2)  # sessions and NetworkPolicy
        await control.end_term()
        assert not callbacks["nodes"]
        control.begin_term()


async def test_heartbeats_are_acknowledged_periodically(control: Control) -> None:
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        for sequence in range(1, ACK_EVERY + 1):
            await call.write(wire.NodeMessage(beat=wire.Beat(sequence=sequence)))
        assert (await call.read()).echo.sequence == ACK_EVERY


async def test_nodes_receive_the_control_node_endpoints(control: Control) -> None:
    control.sessions.set_endpoints(("a:1",))
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        assert list((await call.read()).welcome.endpoints) == ["a:1"]
        control.sessions.set_endpoints(("a:1", "b:1"))
        await call.write(wire.NodeMessage(beat=wire.Beat(sequence=1)))
        assert list((await call.read()).welcome.endpoints) == ["a:1", "b:1"]


async def test_node_that_connects_before_the_term_starts_is_reconciled(control: Control) -> None:
    """The node connects before the new leader's first writes commit.

    The node still has the taint that the old leader added.
    """
    node = _node("n1")
    node.spec.taints.add(key=UNREACHABLE, effect="NoSchedule")
    await control.create("nodes", node)
    await control.end_term()
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await asyncio.sleep(0.1)  # Let the Hello arrive.
        control.begin_term()
        assert (await call.read()).HasField("welcome")
        await until(lambda: not control.node("n1").spec.taints)


async def test_session_is_rejected_if_the_term_does_not_start(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "BEGIN_S", 0.1)
    await control.end_term()
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        assert (await stream_error(call)).reason is Reason.NOT_LEADER
        assert not control.sessions.connected()


async def test_a_lost_node_stays_marked_while_a_new_leader_waits_for_it(control: Control) -> None:
    node = _node("n1")
    node.spec.taints.add(key=UNREACHABLE, effect="NoExecute")
    await control.create("nodes", node)
    await control.end_term()
    control.begin_term()
    other = _node("n2")
    await control.create("nodes", other)
    await asyncio.sleep(0.3)
    assert [taint.effect for taint in control.node("n1").spec.taints] == ["NoExecute"]


async def test_taint_that_contradicts_node_liveness_is_reverted(control: Control) -> None:
    """Reconciliation is level-triggered: it runs although the node's liveness has not changed."""
    await control.create("nodes", _node("n1"))
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        tainted = core.Node()
        tainted.CopyFrom(control.node("n1"))
        tainted.spec.taints.add(key=UNREACHABLE, effect="NoSchedule")
        revision = control.server.cache.revision
        await control.update("nodes", tainted)
        await until(lambda: control.server.cache.revision > revision + 1)
        assert not control.node("n1").spec.taints


async def test_session_is_closed_if_the_node_does_not_report_its_status(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The leader's own Unknown condition has overwritten the node's report.

    The node does not report its status again within `REPORT_S`, so the leader closes the session.
    """
    monkeypatch.setattr(node_writer, "REPORT_S", 0.2)
    node = _node("n1")
    node.status.conditions.add(type="Ready", status="Unknown", reason=REASON)
    await control.create("nodes", node)
    await control.update("nodes", node, "status")
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        error = await stream_error(call)
        assert error.reason is Reason.UNAVAILABLE
        assert "did not report its status" in error.message


async def test_longer_interval_applies_as_soon_as_it_is_sent(
    control: Control, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The heartbeat interval grows when many nodes connect at once.

    A node that starts to use the longer interval must not be marked as lost.
    """
    async with control.agent("n1") as stub:
        call = stub.Open()
        await call.write(hello("n1"))
        await call.read()
        monkeypatch.setattr(control.sessions, "_interval_s", 8.0)
        await call.write(wire.NodeMessage(beat=wire.Beat(sequence=1)))
        assert (await call.read()).welcome.beat_interval_ms == 8000
        record = control.sessions._liveness._nodes["n1"]
        assert record.limit_s == liveness.limit_s(8.0)


@pytest.mark.parametrize("ready", ["True", "Unknown"])
async def test_only_a_ready_node_may_put_off_its_status_and_only_once(
    control: Control, ready: str
) -> None:
    node = _node("n1")
    await control.create("nodes", node)
    node.status.conditions.add(type="Ready", status=ready)
    await control.update("nodes", node, "status")
    async with control.agent("n1") as stub:
        for may_wait in (ready == "True", False):
            call = stub.Open()
            await call.write(hello("n1"))
            assert bool((await call.read()).welcome.status_delay_ms) is may_wait

"""Test which machine gets a node's session, and what a live session does for a deleted Node."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import Reason
from holdfast.api.objects.node_network import CLONES
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.deleted_nodes import DELETED_AT
from holdfast.control.sessions import clones
from tests.control.sessions.conftest import ADMIN, stream_error
from tests.support.async_waiting import until

OWN, OTHER = "192.0.2.1", "192.0.2.2"


@pytest.fixture
async def agent(control):
    node = core.Node(metadata={"name": "n1"})
    node.status.nodeInfo.bootID, node.status.nodeInfo.kubeletVersion = "first", "v1"
    node.status.addresses.add(type="InternalIP", address=OWN)
    node.status.conditions.add(type="Ready", status="True")
    await control.create("nodes", node)
    async with control.agent("n1") as stub:
        yield stub


async def greet(agent, boot="first", address=OWN, **fields):
    hello = wire.Hello(
        node_name="n1", boot_id=boot, local_address=address, probes_peers=True, **fields
    )
    call = agent.Open()
    await call.write(wire.NodeMessage(hello=hello))
    return call


async def welcomed(agent, *arguments, **fields):
    call = await greet(agent, *arguments, **fields)
    assert (await call.read()).HasField("welcome")
    return call


@pytest.mark.parametrize("boot", ["second", "first"], ids=["disk", "memory"])
async def test_a_clone_is_rejected_and_listed_while_the_original_answers(control, agent, boot):
    original = await welcomed(agent)
    for _ in range(2):
        clone = await greet(agent, boot, OTHER, is_same_machine=True)
        number = (await original.read()).probe.number
        await original.write(wire.NodeMessage(probe_result={"number": number}))
        assert (await stream_error(clone)).reason is Reason.ALREADY_EXISTS
    await until(lambda: control.node("n1").metadata.annotations.get(CLONES) == OTHER)
    assert control.sessions.get("n1").greeting.local_address == OWN


@pytest.mark.parametrize(
    ("boot", "address", "is_same"),
    [
        ("first", OWN, False),
        ("first", OTHER, False),
        ("second", OWN, False),
        ("second", OTHER, True),
    ],
)
async def test_a_machine_replaces_its_own_dead_session(agent, monkeypatch, boot, address, is_same):
    monkeypatch.setattr(clones, "ANSWER_S", 0.01)
    earlier = await welcomed(agent)
    await welcomed(agent, boot, address, is_same_machine=is_same)
    assert (await stream_error(earlier)).reason is Reason.CONFLICT


async def test_a_clone_does_not_win_by_finding_a_new_leader_first(control, agent):
    for _ in range(2):
        await agent.ReportClone(wire.CloneReport(address=OTHER))
    await until(lambda: CLONES in control.node("n1").metadata.annotations)
    await control.end_term()
    control.begin_term()
    assert (await stream_error(await greet(agent, "second", OTHER))).reason is Reason.UNAVAILABLE
    await welcomed(agent)
    assert CLONES in control.node("n1").metadata.annotations


def test_clones_are_listed_from_their_second_report_until_they_fall_silent():
    tracker = clones.CloneTracker(lambda _: None)
    for expected in (0, clones.CLONES_MAX):
        for number in range(20):
            tracker.record("n1", f"192.0.2.{number}", 0.0)
        assert tracker.annotation("n1").count("192") == expected
    tracker.record("n1", OTHER, 1.0)
    tracker.expire(clones.EXPIRY_S)
    assert tracker.annotation("n1") == OTHER


async def test_a_heartbeat_ends_the_deletion_of_a_node(control, agent):
    call = await welcomed(agent)
    await control.registry.commit([Intent(IntentVerb.DELETE, "nodes", "", "n1")], ADMIN)
    assert DELETED_AT in control.node("n1").metadata.annotations
    await call.write(wire.NodeMessage(beat={"sequence": 1}))
    await until(lambda: DELETED_AT not in control.node("n1").metadata.annotations)

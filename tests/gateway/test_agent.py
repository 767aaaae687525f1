"""Test the gateway's agent between a scripted leader and a data plane that only records updates."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, NamedTuple, cast

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.features.gateway.routing.keys import STANDBY_KEY
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem, RoutingUpdate
from holdfast.gateway.agent import RoutingAgent
from holdfast.gateway.dataplane import DataPlaneStatus
from holdfast.system.process.concurrency import shield
from tests.gateway.leader import ScriptedLeader, frontends, scripted_leader


class RecordingPlane:
    """The part of a `DataPlane` that the agent uses. Updates wait while `unblocked` is clear."""

    def __init__(self) -> None:
        self.status = DataPlaneStatus(frozenset())
        self.redirect_loops: dict[str, str] = {}
        self.updates: asyncio.Queue[RoutingUpdate] = asyncio.Queue()
        self.unblocked = asyncio.Event()
        self.unblocked.set()
        self.changed = asyncio.Event()

    async def run(self) -> None:
        await asyncio.Event().wait()

    async def apply(self, update: RoutingUpdate) -> None:
        self.updates.put_nowait(update)
        await self.unblocked.wait()

    async def status_changed(self) -> None:
        await self.changed.wait()
        self.changed.clear()


class AgentLab(NamedTuple):
    leader: ScriptedLeader
    plane: RecordingPlane
    agent: RoutingAgent


@pytest.fixture
async def lab() -> AsyncIterator[AgentLab]:
    async with scripted_leader() as leader, Client.connect(Endpoint((leader.address,))) as client:
        plane = RecordingPlane()
        agent = RoutingAgent(cast(Any, plane), idle_s=0.01)
        tasks = [asyncio.create_task(agent.run()), asyncio.create_task(agent.serve(client))]
        yield AgentLab(leader, plane, agent)
        for task in tasks:
            assert task.cancel(), task.exception()
        await asyncio.gather(*tasks, return_exceptions=True)


async def test_the_parts_of_an_update_are_applied_together(lab: AgentLab) -> None:
    stream = await lab.leader.streams.get()
    await stream.send(frontends(1, 30001, complete=True, continued=True), frontends(1, 30002))
    await stream.until_applied(1)
    assert lab.plane.updates.get_nowait() == frontends(1, 30001, 30002, complete=True)


async def test_the_status_is_reported_while_an_update_is_not_served_yet(lab: AgentLab) -> None:
    lab.plane.unblocked.clear()
    stream = await lab.leader.streams.get()
    await stream.report()
    await stream.send(frontends(1, 30001, complete=True))
    await lab.plane.updates.get()
    lab.plane.status = DataPlaneStatus(frozenset({30002}), "port 30001 is taken")
    lab.plane.changed.set()
    report = await stream.report()
    assert (report.applied_sequence, report.listening_ports) == (0, [30002])
    assert report.problem == "port 30001 is taken"
    lab.plane.unblocked.set()
    await stream.until_applied(1)


async def test_a_sequence_number_is_not_reported_on_a_later_stream(lab: AgentLab) -> None:
    lab.plane.unblocked.clear()
    first = await lab.leader.streams.get()
    await first.send(frontends(7, 30001, complete=True))
    await lab.plane.updates.get()
    first.ended.set_result(ApiError(Reason.UNAVAILABLE, "the leader is stopping"))
    second = await lab.leader.streams.get()
    assert (await second.report()).applied_sequence == 0
    lab.plane.unblocked.set()
    await second.send(frontends(1, 30001, complete=True))
    assert (await second.report()).applied_sequence == 1


async def test_a_redirect_leads_to_the_leader(lab: AgentLab) -> None:
    async with scripted_leader() as successor:
        stream = await lab.leader.streams.get()
        stream.ended.set_result(not_leader("another control node leads", (successor.address,)))
        await (await successor.streams.get()).report()


@pytest.mark.parametrize("reason", [Reason.UNAUTHORIZED, Reason.INTERNAL, Reason.NOT_LEADER])
async def test_only_a_denial_retires_the_gateway(lab: AgentLab, reason: Reason) -> None:
    (await lab.leader.streams.get()).ended.set_result(ApiError(reason, "not now"))
    stream = await lab.leader.streams.get()
    assert not lab.agent.retired.done()
    stream.ended.set_result(ApiError(Reason.FORBIDDEN, "the Node has no gateway label"))
    assert await lab.agent.retired == "the Node has no gateway label"


async def test_the_gateway_retires_after_its_last_frontend(lab: AgentLab) -> None:
    stream = await lab.leader.streams.get()
    await stream.send(frontends(1, 30001, 30002, complete=True), frontends(2, removed=["30001"]))
    await stream.until_applied(2)
    assert not lab.agent.retired.done()
    await stream.send(frontends(3, removed=["30002"]))
    assert "no Ingress or Gateway" in await lab.agent.retired


async def test_the_gateway_does_not_retire_while_it_is_on_standby(lab: AgentLab) -> None:
    stream = await lab.leader.streams.get()
    standby = RoutingItem(key=STANDBY_KEY)
    await stream.send(RoutingUpdate(sequence=1, complete=True, items=[standby]))
    await stream.until_applied(1)
    await stream.send(frontends(2, 30001), frontends(3, removed=["30001"]))
    await stream.until_applied(3)
    with pytest.raises(TimeoutError):  # An idle timer would be due before this one.
        await asyncio.wait_for(shield(lab.agent.retired), 0.05)
    await stream.send(frontends(4, removed=[STANDBY_KEY]))
    assert "no Ingress or Gateway" in await lab.agent.retired

"""Test the uplink, which is a node's connection to the control plane.

The session is the node's heartbeat stream. A ticket is a message with which the control plane asks
the node to open a stream, such as logs or exec. The tests check that a ticket for a mirror pod is
served by its static pod, and that the node writes its status only while it has a session.
"""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest

from holdfast.api.client import Client, Endpoint
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import mirrors
from holdfast.api.rpc.v1 import (
    resources_pb2,
    sessions_pb2,
)
from holdfast.api.transport import servicers
from holdfast.api.transport.server import GrpcServer
from holdfast.node.hollow import hollow_node_info
from holdfast.node.pod_manager import PodManager
from holdfast.node.timers import SteadyClock, TimerHeap
from holdfast.node.uplink.link import StartupMilestones, Uplink, UplinkHandlers
from holdfast.node.uplink.recorder import NodeEventRecorder
from holdfast.node.uplink.writer import StatusWriter
from tests.node.uplink.sessions import FakeSessionsService, write
from tests.support.async_waiting import until


class FakeResourcesService:
    """A Resources service that accepts every write. The event `came` is set by the first write."""

    def __init__(self):
        self.came = asyncio.Event()

    async def Batch(self, request, _context):  # noqa: N802
        self.came.set()
        reply = resources_pb2.BatchReply()
        for _ in request.writes:
            reply.outcomes.add(revision=1)
        return reply


async def test_ticket_for_a_mirror_pod_targets_the_static_pod(tmp_path):
    node_info, timers, served = hollow_node_info(0, "n1", {}, "v"), TimerHeap(SteadyClock()), []
    writer = StatusWriter(timers, NodeEventRecorder("n1"), node_info.internal_ip, lambda uid: None)
    pods = PodManager(timers, lambda machine, instruction: None, writer.changed)
    mirror_pod = core.Pod()
    mirror_pod.metadata.annotations[mirrors.MIRROR] = "of-the-file"
    async with Client.connect(Endpoint((f"unix:{tmp_path}/nobody",))) as client:
        uplink = Uplink(
            client,
            node_info,
            timers,
            writer,
            pods,
            UplinkHandlers(served.append),
            StartupMilestones(),
        )
        uplink.watch.objects["default", "web-n1"] = mirror_pod
        for request in (
            {"logs": {"namespace": "default", "pod": "web-n1", "uid": "of-the-mirror"}},
            {"exec": {"namespace": "default", "pod": "other", "uid": "its-own"}},
            {"driver": {"driver": "disk.example.com"}},
        ):
            uplink._on_ticket(sessions_pb2.Ticket(**request))
    assert [served[0].logs.uid, served[1].exec.uid] == ["of-the-file", "its-own"]
    assert served[2].driver.driver == "disk.example.com"


@asynccontextmanager
async def running_uplink(address, service):
    """Yield an uplink, its timers and the Resources service that gets its writes."""
    server, resources = GrpcServer(), FakeResourcesService()
    server.add_services([servicers.service_handler(sessions_pb2, "Sessions", service)])
    server.add_services([servicers.service_handler(resources_pb2, "Resources", resources)])
    await server.listen(address)
    node_info = hollow_node_info(0, "n1", {}, "v")
    timers = TimerHeap(SteadyClock())
    writer = StatusWriter(timers, NodeEventRecorder("n1"), node_info.internal_ip, lambda uid: None)
    pods = PodManager(timers, lambda machine, instruction: None, writer.changed)
    async with Client.connect(Endpoint((address,))) as client:
        uplink = Uplink(
            client,
            node_info,
            timers,
            writer,
            pods,
            UplinkHandlers(lambda ticket: None),
            StartupMilestones(),
        )
        running = asyncio.create_task(uplink.run())
        yield uplink, timers, resources
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
    await server.stop(0)


async def test_node_without_a_session_does_not_report_status(tmp_path):
    """Without a session no heartbeats arrive, so the node would become Ready and then be lost."""
    service = FakeSessionsService()
    # While `service.leader` is set, the service answers "not the leader", so no session opens.
    service.leader = f"unix:{tmp_path}/control.sock"
    async with running_uplink(service.leader, service) as (uplink, _, resources):
        uplink.set_conditions("the runtime is down")
        await until(lambda: service.streams >= 2)
        assert not resources.came.is_set()
        service.leader = None
        await until(resources.came.is_set)


@pytest.mark.parametrize("has_changed", [False, True])
async def test_only_an_unchanged_status_is_put_off(tmp_path, has_changed):
    service = FakeSessionsService()
    service.welcome.status_delay_ms = 1
    async with running_uplink(f"unix:{tmp_path}/s", service) as (uplink, timers, resources):
        await until(uplink._milestones.registered.is_set)
        resources.came.clear()
        with pytest.raises(ApiError):
            await uplink.session.batch([write()])  # The service ends the session.
        if has_changed:
            uplink.set_conditions("the runtime is down")
        else:
            await until(lambda: uplink.session.connected)
            await asyncio.sleep(0.05)
            assert not resources.came.is_set()
            timers.run_on_loop()
        await until(resources.came.is_set)
        timers.stop()

"""Test the node's writes of pod status, Events and final deletions against a real API server."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, asynccontextmanager

from holdfast.api.client import EventType
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.machine import events
from holdfast.node.machine.instructions import RecordPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.timers import SteadyClock, TimerHeap
from holdfast.node.uplink.recorder import NodeEventRecorder
from holdfast.node.uplink.writer import StatusWriter
from tests.support import async_waiting
from tests.support.rpc_server import site


class WriterHarness:
    """The status writer of node-1, with one pod bound to that node.

    `at` is the test's API server, and `client` is the node's connection to it. `gone` collects the
    UIDs of the pods that the writer found to be deleted.
    """

    def __init__(self, api_server, client, writer, gone_uids, machine):
        self.at, self.client, self.writer, self.gone, self.machine = (
            api_server,
            client,
            writer,
            gone_uids,
            machine,
        )

    async def stored(self):
        """Return the pod as the API server has it."""
        return await self.at.client.get("pods", "web", "default")

    async def until(self, check):
        await async_waiting.until(check, most_s=8)

    def run(self):
        """Bring the pod's state machine to Running, and notify the writer."""
        machine = self.machine
        now = 1000.0
        machine.handle(events.PodChanged(machine.pod), now)
        machine.handle(events.ImageReady("main", "there", False), now)
        machine.handle(events.SandboxStarted(0, "s", "10.0.0.9"), now)
        machine.handle(events.ContainerStarted("main", 0, "c", "ref", now), now)
        self.writer.changed(machine)


@asynccontextmanager
async def writer_harness(path):
    async with site(path) as test_site:
        node = core.Node()
        node.metadata.name = "node-1"
        await test_site.client.create("nodes", node)
        pod = core.Pod()
        pod.metadata.name, pod.metadata.namespace = "web", "default"
        pod.spec.containers.add(name="main", image="i:1")
        pod.spec.automountServiceAccountToken = False
        await test_site.client.create("pods", pod, "default")
        binding = core.Binding()
        binding.metadata.name, binding.target.name = "web", "node-1"
        await test_site.client.create("pods", binding, "default", subresource="binding", name="web")
        stored = await test_site.client.get("pods", "web", "default")
        client = test_site.connect("node:node-1")
        timers, gone_uids = TimerHeap(SteadyClock()), []
        timers.run_on_loop()
        writer = StatusWriter(timers, NodeEventRecorder("node-1"), "192.0.2.1", gone_uids.append)
        writer.connect(client)
        try:
            yield WriterHarness(test_site, client, writer, gone_uids, PodMachine(stored, 1000.0))
        finally:
            timers.stop()
            await writer.stop()
            await client.close()


async def test_a_status_is_written_once(tmp_path):
    async with writer_harness(tmp_path) as harness:
        harness.run()

        async def running():
            return (await harness.stored()).status.phase == "Running"

        await harness.until(running)
        revision = (await harness.stored()).metadata.resourceVersion
        harness.writer.changed(harness.machine)
        await asyncio.sleep(0.1)
        assert (await harness.stored()).metadata.resourceVersion == revision


async def test_a_new_session_resends_only_a_status_that_is_not_stored(tmp_path):
    async with writer_harness(tmp_path) as harness:
        writer, machine = harness.writer, harness.machine

        async def is_idle():
            return not writer.is_behind

        harness.run()
        await harness.until(is_idle)
        machine.handle(events.PodChanged(await harness.stored()), 1000.0)
        writer.resend([machine])
        writer.verify(machine)
        assert not writer.is_behind

        # The watch was behind, and now delivers a change from before the session.
        changed = await harness.stored()
        changed.status.containerStatuses[0].ready = False
        machine.handle(events.PodChanged(changed), 1000.0)
        writer.verify(machine)
        assert writer.is_behind
        await harness.until(is_idle)

        writer.resend([machine])
        assert writer.is_behind


async def test_a_final_delete_and_an_event(tmp_path):
    async with writer_harness(tmp_path) as harness:
        harness.writer.record(
            harness.machine, RecordPodEvent("Normal", "Killing", "Stopping", "main")
        )
        harness.writer.delete(harness.machine)

        async def absent():
            return not (await harness.at.client.list("pods", "default")).objects

        await harness.until(absent)
        (event,) = (await harness.at.client.list("events", "default")).objects
        assert event.reason == "Killing"
        assert event.source.host == "node-1"


async def test_write_to_a_missing_pod_reports_it_as_gone(tmp_path):
    async with writer_harness(tmp_path) as harness:
        await harness.at.client.delete("pods", "web", "default", grace_period_s=0)
        harness.run()

        async def is_gone():
            return harness.gone == [harness.machine.uid]

        await harness.until(is_gone)


async def test_unsent_status_is_written_after_reconnecting(tmp_path):
    async with writer_harness(tmp_path) as harness:
        harness.writer.connect(None)
        harness.run()
        await asyncio.sleep(0.1)
        harness.writer.connect(harness.client)

        async def running():
            return (await harness.stored()).status.phase == "Running"

        await harness.until(running)


async def test_deleted_pod_with_a_finalizer_gets_its_final_status(tmp_path):
    async with writer_harness(tmp_path) as harness:
        stored = await harness.stored()
        stored.metadata.finalizers.append("example.com/counting")
        await harness.at.client.update("pods", stored)
        harness.run()
        await harness.at.client.delete("pods", "web", "default")
        for event in (
            events.PodChanged(await harness.stored()),
            events.ServicesLeft(),
            events.ContainerExited("main", "c", 0, "Completed", "", 1000.0, 1001.0),
            events.PodCleaned(),
        ):
            harness.machine.handle(event, 1001.0)
        assert harness.machine.deleting
        harness.writer.delete(harness.machine)

        async def deleted():
            return not (await harness.stored()).metadata.deletionGracePeriodSeconds

        await harness.until(deleted)
        assert (await harness.stored()).status.phase == "Succeeded"


async def test_a_pod_is_not_shown_as_running_when_it_is_removed(tmp_path):
    async with writer_harness(tmp_path) as harness:
        harness.run()

        async def running():
            return (await harness.stored()).status.phase == "Running"

        await harness.until(running)
        await harness.at.client.delete("pods", "web", "default")
        terminating = await harness.stored()
        for event in (
            events.PodChanged(terminating),
            events.ServicesLeft(),
            events.ContainerExited("main", "c", 1, "Error", "", 1000.0, 1001.0),
            events.PodCleaned(),
        ):
            harness.machine.handle(event, 1001.0)
        harness.writer.delete(harness.machine)
        revision = int(terminating.metadata.resourceVersion)
        watch = harness.at.client.watch("pods", "default", after=revision)
        async with asyncio.timeout(8), aclosing(watch) as batches:
            async for batch in batches:
                if deleted := [event for event in batch if event.type is EventType.DELETED]:
                    break
        assert deleted[0].object.status.phase == "Failed"
        assert deleted[0].object.status.containerStatuses[0].state.terminated.exitCode == 1

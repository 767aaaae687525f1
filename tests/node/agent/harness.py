"""A test harness that runs the node agent (Holdfast's kubelet) without a control node.

It uses the hollow runtime, which simulates containers in memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.node.agent._orphans import OrphanReaper
from holdfast.node.agent.executor import InstructionExecutor
from holdfast.node.agent.pleg import Pleg
from holdfast.node.agent.policy_gate import PolicyGate
from holdfast.node.cgroups import CgroupManager
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import status
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.pod_manager import PodManager
from holdfast.node.specs.builder import NodeContext
from holdfast.node.specs.pod_dns import ClusterDns
from holdfast.node.streams.termination_log import TerminationMessages
from holdfast.node.timers import SteadyClock, TimerHeap
from holdfast.node.uplink.recorder import NodeEventRecorder
from holdfast.node.uplink.writer import StatusWriter
from holdfast.runtime.hollow import INSTANT, HollowMachine, HollowTimings, consecutive_addresses
from holdfast.runtime.hollow_runtime import HollowRuntime
from tests.node.machine.driver import pod as bare
from tests.support import async_waiting

IMAGE = "localhost/demo:1"


class FakeObjectCache(NodeObjectCache):
    """An object cache that serves the ConfigMaps and Secrets in `found`.

    If `found` is None, the control node is unreachable.
    """

    def __init__(self, clock):
        super().__init__(clock)
        self.found = {}

    async def _fetch(self, resource, namespace, name):
        if self.found is None:
            raise ApiError(Reason.UNAVAILABLE, "cannot reach the control node")
        return self.found.get((resource, name))

    async def token(self, account, namespace, spec):
        """Fail like a control node of Holdfast 0.2.0, which issues no service account tokens."""
        raise ApiError(Reason.NOT_FOUND, "a control node of release 0.2.0 has no tokens")

    async def _list_services(self, namespace):
        return []


class AgentHarness:
    """All components of a node agent except its connection to the control plane.

    `hollow` is the state of the simulated host. `tools` bundles the dependencies that the
    components share. `pods.machines` holds each pod's state machine, by UID. `problems` collects
    the runtime errors that the PLEG (pod lifecycle event generator) reports.
    """

    def __init__(self, directory: Path, timings: HollowTimings = INSTANT) -> None:
        clock, rng = SteadyClock(), random.Random(1)
        self.hollow = HollowMachine(
            rng,
            consecutive_addresses(0x0A000001),
            frozenset({IMAGE}),
            frozenset({"localhost/none:1"}),
        )
        self.runtime = HollowRuntime(self.hollow, clock, timings, rng)
        mount = directory / "cgroup"
        mount.mkdir()
        node_context = NodeContext(
            "node-1", "192.0.2.1", directory / "data", "/h", 1 << 30, ClusterDns()
        )
        self.objects = FakeObjectCache(clock)
        self.tools = NodeDependencies(
            self.runtime, node_context, self.objects, CgroupManager("/h", mount), {}
        )
        self.timers = TimerHeap(clock)
        self.recorder = NodeEventRecorder("node-1")
        self.writer = StatusWriter(self.timers, self.recorder, "192.0.2.1", lambda uid: None)
        self.changed = asyncio.Event()  # Set whenever a pod changes.
        self.pods = PodManager(self.timers, self._execute, lambda _: self.changed.set())
        self.problems: list[str] = []
        deliver = TerminationMessages(
            self.tools, self.timers, self.pods.machines, self.pods.deliver
        ).deliver
        self.reaper = OrphanReaper(self.tools, self.pods.machines, deliver, kill_s=0.2)
        deliver = self.reaper.deliver
        self.pleg = Pleg(
            self.tools,
            self.pods.machines,
            deliver,
            self.problems.append,
            lambda: True,
        )
        self.policies = PolicyGate(self._no_session, clock)
        self.executor = InstructionExecutor(
            self.tools,
            self.writer,
            deliver,
            self.pleg.handle_event,
            self._drain_endpoints,
            policies=self.policies,
        )
        self._task: asyncio.Task[None] | None = None

    async def _no_session(self, _check):
        return None

    async def _drain_endpoints(self, _uid):
        """Stand in for endpoint draining: report that no proxy sent traffic to the pod."""
        return False

    def _execute(self, machine, instruction):
        self.executor.execute(machine, instruction)

    async def __aenter__(self):
        self.timers.run_on_loop()
        self._task = asyncio.create_task(self.pleg.run())
        return self

    async def __aexit__(self, *_):
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task
        await self.executor.stop()
        await self.reaper.stop()
        await self.writer.stop()
        self.timers.stop()

    def status(self, uid: str = "uid-1") -> core.PodStatus:
        return status.build(self.pods.machines[uid], "192.0.2.1", self.timers.now())

    def container(self, uid: str = "uid-1"):
        """Return the status of the pod's first container."""
        return self.status(uid).containerStatuses[0]

    async def until(self, check, description: str):
        """Poll `check` for up to 5 s, and return its first truthy result."""
        return await async_waiting.until(check, description, 5)


def pod(**changes):
    """Return a test pod whose containers use the image that the hollow runtime has."""
    message = bare(**changes)
    for container in message.spec.containers:
        container.image = IMAGE
    return message


def running(stage):
    """Return a check for whether the first container in the agent harness `stage` is running."""
    return lambda: stage.container().state.HasField("running")

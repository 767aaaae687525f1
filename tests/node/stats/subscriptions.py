"""A node's reporter of subscribed metrics, and a pod that serves some."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import SandboxState
from holdfast.node.stats.counters import PodCounters, UsageCounters
from holdfast.node.stats.subscriptions import SubscriptionReporter


def machine(name: str = "a", *, namespace: str = "default", ready_at: int = 0, **annotations: str):
    """Return a pod's state machine. The keywords become its prometheus.io annotations."""
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.metadata.uid = name, namespace, name
    pod.metadata.labels["app"] = name
    pod.metadata.annotations.update({f"prometheus.io/{k}": v for k, v in annotations.items()})
    pod_machine = PodMachine(pod, 100.0)
    pod_machine.sandbox_state, pod_machine.ip = SandboxState.READY, "127.0.0.1"
    pod_machine.conditions["Ready"] = ("True", ready_at)
    return pod_machine


class Agent:
    """A subscription reporter on a manual clock. Each of its pods uses one core.

    `reports` holds the messages sent to the control plane, and `counted` the UIDs of the pods whose
    counters were read in each measurement.
    """

    def __init__(self, *machines: PodMachine) -> None:
        self.now = 200.0
        self.reports: list[wire.Followed] = []
        self.counted: list[list[str]] = []
        self.begun = asyncio.Event()  # Set by the first call of `count`.
        by_uid = {pod_machine.uid: pod_machine for pod_machine in machines}
        self.subscription = SubscriptionReporter(
            by_uid, lambda: self.now, self.count, self.reports.append
        )

    async def count(self, machines):
        """Return the pods' cumulative counters by UID, in place of reading their cgroups."""
        self.begun.set()
        self.counted.append([pod_machine.uid for pod_machine in machines])
        used = UsageCounters(100.0, round((self.now - 100) * 1e6), 5 << 20)
        return {pod_machine.uid: PodCounters(used, {"main": used}) for pod_machine in machines}

    async def measure(self, *times: float):
        """Measure at each of these times, and return the pods of the last report, by UID."""
        for time in times:
            self.now = time
            await self.subscription.measure()
        return {pod.usage.uid: pod for pod in self.reports[-1].pods}


@asynccontextmanager
async def server(*answers: bytes):
    """Serve the responses in order, repeating the last one. Yield the server's port."""
    remaining = list(answers)

    async def respond(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(remaining.pop(0) if len(remaining) > 1 else remaining[0])
        writer.close()

    listening = await asyncio.start_server(respond, "127.0.0.1", 0)
    async with listening:
        yield listening.sockets[0].getsockname()[1]


def page(text: str) -> bytes:
    """Return an HTTP response with the given metrics text."""
    return f"HTTP/1.1 200 OK\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()

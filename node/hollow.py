"""Hollow nodes: thousands of nodes in one process, with simulated containers, as in kubemark.

Each node has its own identity, session, watch and Node object, and makes its own writes, but the
nodes share their connections to the control plane.
All nodes share one timer heap, so a pod needs neither a task nor an event loop timer.

Two things are called a machine here. A `PodMachine` is a pod's state machine, the same as on a real
node. A `HollowMachine` is a simulated host with its containers, on which the state machine's
instructions are carried out. A node's `uplink` is its connection to the control plane.

A `Follow` message is the control plane's subscription to pod metrics, and `Followed` is a report of
those metrics.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.listening_ports import PodListeners
from holdfast.api.objects.readiness import pod_finished
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.api.rpc.v1.usage_pb2 import Follow, Followed, NodeUsage
from holdfast.node.extensions import node_hooks
from holdfast.node.machine import adoption, events, instructions
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.pod import PodMachine
from holdfast.node.metrics import hollow as hollow_metrics
from holdfast.node.nodestatus import NodeDescription
from holdfast.node.pod_manager import PodManager
from holdfast.node.renewal import CertificateRenewal
from holdfast.node.stats import hollow_usage, subscriptions
from holdfast.node.streams import dial, portforward
from holdfast.node.streams import exec as commands
from holdfast.node.timers import TimerHeap
from holdfast.node.uplink.link import StartupMilestones, Uplink, UplinkHandlers
from holdfast.node.uplink.recorder import NodeEventRecorder
from holdfast.node.uplink.session import SessionHooks
from holdfast.node.uplink.writer import StatusWriter
from holdfast.runtime import hollow_processes
from holdfast.runtime.hollow import (
    SIGTERMED,
    HollowMachine,
    HollowTimings,
    consecutive_addresses,
    simulated_run,
)
from holdfast.runtime.interface import ContainerRuntimeError, ContainerSpec, SandboxSpec
from holdfast.system.network import ip_families
from holdfast.system.process.concurrency import TaskSet

FIRST_ADDRESS = 0x64400000  # 100.64.0.0, the shared address space of RFC 6598
IPV6_BASE = IPv6Address("fd00:64::")
"""A simulated IPv6 address is this plus the IPv4 address."""
ADDRESSES_PER_NODE = 1024
CONNECTING_MAX = 16
"""The most nodes that join and connect at once."""
RENEWAL_CHECK_S = 60.0
PROBE_S = 0.001
"""The mean duration of a simulated probe."""

Connect = Callable[[int, str], Awaitable[Client]]
"""Returns the API client for a node, given its number and name."""


class HollowNode:
    """One hollow node. It is alive while `uplink.run` runs."""

    def __init__(
        self,
        client: Client,
        node_info: NodeDescription,
        machine: HollowMachine,
        timers: TimerHeap,
        timings: HollowTimings,
        rng: random.Random,
        milestones: StartupMilestones,
    ) -> None:
        self.machine = machine
        self._client = client
        self._tasks = TaskSet()
        self._timers = timers
        self._timings = timings
        self._rng = rng
        self.writer = StatusWriter(
            timers,
            NodeEventRecorder(node_info.name),
            node_info.internal_ip,
            self._on_pod_gone,
            node_info.additional_ips,
        )
        self._handlers: dict[type, Callable[..., None]] = {
            instructions.RunSandbox: self._run_sandbox,
            instructions.EnsureImage: self._ensure_image,
            instructions.StartContainer: self._start,
            instructions.ResizeContainer: self._resize,
            instructions.LeaveServices: self._leave_services,
            instructions.StopContainer: self._stop,
            instructions.RunProbe: self._probe,
            instructions.RunHook: self._hook,
            instructions.CleanPod: self._clean,
            instructions.StopSandbox: self._stop_sandbox,
            instructions.RemoveSandbox: self._remove_sandbox,
            instructions.RemoveContainer: self._remove_container,
            instructions.DeletePod: self._delete,
            instructions.RecordPodEvent: self.writer.record,
        }
        self.pods = PodManager(
            timers, self._execute, self.writer.changed, _new_pod_machine, node_info.allocatable
        )
        self.renewal = CertificateRenewal(RENEWAL_CHECK_S)
        hooks = SessionHooks(subscribe=self._subscribe, refresh=self.renewal.on_request)
        handlers = UplinkHandlers(self._on_ticket, hooks)
        self.uplink = Uplink(
            client, node_info, timers, self.writer, self.pods, handlers, milestones
        )
        node_ips = (node_info.internal_ip, *node_info.additional_ips)
        self._families = tuple(map(ip_families.family_of, node_ips))
        self._subscription = Follow()
        self._meter = hollow_usage.HollowUsageMeter()
        self.now = timers.now
        self.usage: NodeUsage | None = None
        """The usage that was last reported."""
        # Add jitter, so that a thousand nodes do not all report at once.
        timers.at(timers.now() + timings.usage_s * rng.random(), self._measure)

    def _measure(self) -> None:
        """Report simulated usage."""
        self._timers.at(self._timers.now() + self._timings.usage_s, self._measure)
        running = {uid: machine.pod for uid, machine in self.pods.machines.items() if machine.ip}
        self.usage = self._meter.measure(running)
        self.uplink.report(self.usage)

    def _subscribe(self, subscription: Follow) -> None:
        """Replace the subscription, which lists the pod metrics that the control plane wants."""
        self._subscription = subscription
        self._report_pod_metrics(subscription)

    def _report_pod_metrics(self, subscription: Follow) -> None:
        """Report the subscribed pod metrics periodically, until the subscription is replaced."""
        if subscription is not self._subscription or not subscription.interests:
            return
        now = self._timers.now()
        self._timers.at(
            now + subscription.interval_ms / 1000, self._report_pod_metrics, subscription
        )
        chosen = subscriptions.select_pods(
            self.pods.machines, subscriptions.parse_subscriptions(subscription)
        )
        reported = [
            hollow_usage.pod_report(pod.machine.pod, pod.metrics, now, counts=pod.usage)
            for pod in chosen
        ]
        self.uplink.report_pod_metrics(Followed(at_ms=round(now * 1000), pods=reported))

    def _on_pod_gone(self, uid: str) -> None:
        self.pods.remove(uid)

    def _on_ticket(self, ticket: sessions_pb2.Ticket) -> None:
        """Serve a ticket: the control plane's request for a stream, such as exec or attach."""
        self._tasks.spawn(dial.serve(self._client, ticket, self._serve_ticket))

    async def _serve_ticket(self, ticket: sessions_pb2.Ticket, stream: dial.TicketStream) -> None:
        """Serve exec, attach and port forwarding with simulated processes. There are no logs."""
        if perform := node_hooks().hollow_performers.get(ticket.WhichOneof("request") or ""):
            await perform(self, ticket, stream)
            return
        try:
            await self._connect_stream(ticket, stream)
        except ContainerRuntimeError as failure:
            raise commands.to_api_error(failure) from None

    async def _connect_stream(self, ticket: sessions_pb2.Ticket, stream: dial.TicketStream) -> None:
        """Connect a ticket's stream to the simulated process or port that the ticket names."""
        if ticket.HasField("metrics"):
            node_info, now = self.uplink.node_info, self._timers.now()
            await hollow_metrics.serve(ticket, stream, node_info, self.pods.machines, now)
            return
        if ticket.HasField("image_import"):
            raise ApiError(Reason.NOT_BUILT, "a hollow node has no runtime to import into")
        if ticket.HasField("port_forward"):
            sandbox_id = dial.find_sandbox_id(self.pods.machines, ticket.port_forward)
            port = ticket.port_forward.port
            connection = await hollow_processes.connect(self.machine, sandbox_id, port)
            await portforward.serve(connection, stream)
            return
        if ticket.HasField("attach"):
            container_id = dial.running_container_id(self.pods.machines, ticket.attach)
            stdin = ticket.attach.stdin
            process = hollow_processes.attach(self.machine, container_id, stdin=stdin)
            await commands.serve(process, stream)
            return
        if not ticket.HasField("exec"):
            raise ApiError(Reason.NOT_BUILT, "a hollow node's containers have no logs")
        container_id = dial.running_container_id(self.pods.machines, ticket.exec)
        command = commands.command(ticket.exec)
        process = hollow_processes.start(self.machine, container_id, command)
        await commands.serve(process, stream)

    def _execute(self, machine: PodMachine, instruction: Instruction) -> None:
        self._handlers[type(instruction)](machine, instruction)

    def _schedule(self, mean_s: float, call: Callable[..., None], *args: Any) -> None:
        """Call `call(*args)` after a random delay whose mean is `mean_s`."""
        delay_s = self._timings.draw(mean_s, self._rng)
        self._timers.at(self._timers.now() + delay_s, call, *args)

    def _run_sandbox(self, machine: PodMachine, instruction: instructions.RunSandbox) -> None:
        self._schedule(
            self._timings.sandbox_s, self._on_sandbox_created, machine, instruction.attempt
        )

    def _on_sandbox_created(self, machine: PodMachine, attempt: int) -> None:
        spec, meta = machine.pod.spec, machine.pod.metadata
        sandbox = self.machine.add_sandbox(
            SandboxSpec(
                meta.name, meta.namespace, meta.uid, attempt, host_network=spec.hostNetwork
            ),
            self._timers.now(),
        )
        ip, *others = _in_families(sandbox.ip, self._families) if sandbox.ip else ("",)
        started = events.SandboxStarted(attempt, sandbox.id, ip, tuple(others))
        self.pods.deliver(machine.uid, started)

    def _ensure_image(self, machine: PodMachine, instruction: instructions.EnsureImage) -> None:
        container = instruction.container
        message = f'Container image "{container.image}" already present on machine'
        event = events.ImageReady(container.name, message, False)
        self._schedule(0.0, self.pods.deliver, machine.uid, event)

    def _start(self, machine: PodMachine, instruction: instructions.StartContainer) -> None:
        mean_s = self._timings.create_s + self._timings.start_s
        self._schedule(mean_s, self._on_container_started, machine, instruction)

    def _on_container_started(
        self, machine: PodMachine, instruction: instructions.StartContainer
    ) -> None:
        container, now = instruction.container, self._timers.now()
        spec = ContainerSpec(container.name, instruction.attempt, container.image)
        container_id = self.machine.create(instruction.sandbox_id, spec, now)
        self.machine.start(container_id, now)
        image_ref = self.machine.container(container_id).image_ref
        event = events.ContainerStarted(
            container.name, instruction.attempt, container_id, image_ref, now
        )
        self.pods.deliver(machine.uid, event)
        if instruction.init and container.restartPolicy != "Always":
            self._exit(machine, container.name, container_id, 0)
        elif duration_and_exit_code := simulated_run((*container.command, *container.args)):
            run_s, exit_code = duration_and_exit_code
            self._timers.at(
                now + run_s, self._exit, machine, container.name, container_id, exit_code
            )

    def _resize(self, machine: PodMachine, instruction: instructions.ResizeContainer) -> None:
        event = events.ContainerResized(
            instruction.name, instruction.id, instruction.container.resources, ""
        )
        self._schedule(0.0, self.pods.deliver, machine.uid, event)

    def _leave_services(self, machine: PodMachine, _: instructions.LeaveServices) -> None:
        self._tasks.spawn(self._leave(machine.uid))

    async def _leave(self, uid: str) -> None:
        """Wait until no proxy sends new connections to the pod, then notify its state machine."""
        await self.uplink.session.wait_drained(uid)
        self.pods.deliver(uid, events.ServicesLeft())

    def _stop(self, machine: PodMachine, instruction: instructions.StopContainer) -> None:
        mean_s = self._timings.stop_s if instruction.grace_s else 0.0
        self._schedule(
            mean_s, self._exit, machine, instruction.container, instruction.id, SIGTERMED
        )

    def _exit(self, machine: PodMachine, name: str, container_id: str, exit_code: int) -> None:
        now = self._timers.now()
        if not self.machine.exit(container_id, exit_code, now):
            return
        container = self.machine.container(container_id)
        self.pods.deliver(
            machine.uid,
            events.ContainerExited(
                name, container_id, exit_code, container.reason, "", container.started_at, now
            ),
        )

    def _probe(self, machine: PodMachine, instruction: instructions.RunProbe) -> None:
        name, container_id, kind, _ = instruction
        event: events.Event = events.ProbeFinished(name, container_id, kind, True, "")
        if kind is events.ProbeKind.LISTENING:
            event = events.ListenersRead(name, container_id, PodListeners())
        self._schedule(PROBE_S, self.pods.deliver, machine.uid, event)

    def _hook(self, machine: PodMachine, instruction: instructions.RunHook) -> None:
        event = events.HookFinished(instruction.container, instruction.id, instruction.hook, "")
        done_at = self._timers.now() + max(PROBE_S, instruction.handler.sleep.seconds)
        self._timers.at(done_at, self.pods.deliver, machine.uid, event)

    def _clean(self, machine: PodMachine, _: instructions.CleanPod) -> None:
        self._schedule(self._timings.stop_s, self._report_cleaned, machine)

    def _report_cleaned(self, machine: PodMachine) -> None:
        self.machine.remove_sandbox(machine.sandbox_id, self._timers.now())
        self.pods.deliver(machine.uid, events.PodCleaned())

    def _stop_sandbox(self, _: PodMachine, instruction: instructions.StopSandbox) -> None:
        self.machine.stop_sandbox(instruction.id, self._timers.now())

    def _remove_sandbox(self, _: PodMachine, instruction: instructions.RemoveSandbox) -> None:
        self.machine.remove_sandbox(instruction.id, self._timers.now())

    def _remove_container(self, _: PodMachine, instruction: instructions.RemoveContainer) -> None:
        self.machine.remove(instruction.id)

    def _delete(self, machine: PodMachine, _: instructions.DeletePod) -> None:
        self.writer.delete(machine)


def _new_pod_machine(pod: core.Pod, now: float) -> PodMachine:
    """Create a pod's state machine. Its volumes count as mounted, because nothing reads them."""
    runs_once = pod.spec.restartPolicy == "Never" or pod_finished(pod)
    # Hollow containers die with their agent. Those that must not run again count as lost.
    has_lost_containers = runs_once and pod.status.containerStatuses
    machine = adoption.adopt(pod, (), (), now) if has_lost_containers else PodMachine(pod, now)
    machine.assume_volumes_ready()
    return machine


def _in_families(ipv4: str, families: tuple[str, ...]) -> list[str]:
    """Return the simulated address of each family, given the IPv4 one."""
    return [
        ipv4 if family == ip_families.IPV4 else str(IPV6_BASE + int(IPv4Address(ipv4)))
        for family in families
    ]


def hollow_node_info(
    number: int,
    name: str,
    capacity: dict[str, str],
    version: str,
    families: tuple[str, ...] = (ip_families.IPV4,),
) -> NodeDescription:
    """Describe the hollow node with this zero-based number.

    `capacity` maps resources to quantities.
    """
    first = FIRST_ADDRESS + number * ADDRESSES_PER_NODE
    ip, *others = _in_families(next(consecutive_addresses(first)), families)
    return NodeDescription(
        name=name,
        internal_ip=ip,
        additional_ips=tuple(others),
        capacity=capacity,
        allocatable=capacity,
        labels={"node.kubernetes.io/instance-type": "hollow"},
        os_image="hollow",
        runtime_version=f"hollow://{version}",
        agent_version=version,
    )


class HollowFleet:
    """A set of hollow nodes that share one timer heap. Start `run` as a task."""

    def __init__(
        self,
        connect: Connect,
        capacity: dict[str, str],
        version: str,
        timings: HollowTimings,
        rng: random.Random,
        families: tuple[str, ...] = (ip_families.IPV4,),
    ) -> None:
        """`connect` returns the client for a node's number and name, and may wait."""
        self.nodes: list[HollowNode] = []
        self.on_created: Callable[[str, HollowNode], None] = lambda _name, _node: None
        """Called with each node before it runs."""
        self._connect = connect
        self._families = families
        self._capacity = capacity
        self._version = version
        self._timings = timings
        self._rng = rng
        self._milestones: list[StartupMilestones] = []

    def registered(self, count: int) -> list[asyncio.Event]:
        """Return one event for each of `count` nodes, which is set once that node is registered.

        Call this before `run`.
        """
        self._milestones = [StartupMilestones() for _ in range(count)]
        return [milestones.registered for milestones in self._milestones]

    async def run(self, names: list[str], timers: TimerHeap) -> None:
        """Connect and run all nodes until cancelled."""
        timers.run_on_loop()
        if not self._milestones:
            self.registered(len(names))
        gate = asyncio.Semaphore(CONNECTING_MAX)
        try:
            async with asyncio.TaskGroup() as group:
                for number, name in enumerate(names):
                    group.create_task(self._run_node(number, name, timers, gate))
        finally:
            timers.stop()
            await asyncio.gather(*(node.writer.stop() for node in self.nodes))

    async def _run_node(
        self, number: int, name: str, timers: TimerHeap, gate: asyncio.Semaphore
    ) -> None:
        async with gate:
            client = await self._connect(number, name)
        node_info = hollow_node_info(number, name, self._capacity, self._version, self._families)
        pod_addresses = consecutive_addresses(FIRST_ADDRESS + number * ADDRESSES_PER_NODE + 1)
        machine = HollowMachine(self._rng, pod_addresses)
        milestones = self._milestones[number]
        milestones.inventory_taken.set()  # There are no earlier containers to adopt.
        node = HollowNode(client, node_info, machine, timers, self._timings, self._rng, milestones)
        self.nodes.append(node)
        self.on_created(name, node)
        await node.uplink.run()

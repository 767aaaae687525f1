"""The uplink: a node's connection to the control plane.

It ties together the pod watch, the Node object, the status writer and the session, which is the
heartbeat stream to the control plane's leader. The leader opens each session with a Welcome
message. Over the session it also sends tickets, which are requests for a stream such as logs or
exec.

Except for static pods, the node gets its pods only from the watch, which feeds the `PodManager`
directly. After each Welcome the node's status is sent again, and so is each pod's unless the watch
shows it unchanged, because the control plane may have marked the node unreachable meanwhile.
Without a session the node does not report Ready: the leader would miss its heartbeats and
immediately mark it unreachable again. A new leader may let a Ready node put off these repetitions,
but never a change.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import NamedTuple

import structlog

from holdfast.api.client import Client, Event, EventType, Reflector, Write, WriteVerb
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import unreachable
from holdfast.api.objects.pods import mirrors
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.api.rpc.v1.usage_pb2 import Followed, NodeUsage
from holdfast.node import nodestatus
from holdfast.node.pod_manager import PodManager
from holdfast.node.timers import TimerHeap
from holdfast.node.uplink.mirror_pods import MirrorPodSyncer
from holdfast.node.uplink.session import SessionHooks, SessionIdentity, UplinkSession
from holdfast.node.uplink.size_reporter import LimitSize, VolumeSizeReporter
from holdfast.node.uplink.volume_deleter import LocalVolumeDeleter, Remove, remove_nothing
from holdfast.node.uplink.writer import StatusWriter
from holdfast.system.process.concurrency import wait_for_event

STATUS_EVERY_S = 300.0
POD_TICKETS = ("logs", "exec", "port_forward", "attach")
"""The types of ticket whose request names a pod."""

log = structlog.get_logger()


class StartupMilestones:
    """Events that mark the steps of a node's startup.

    - `admitted`: the leader has accepted a session, so this machine is not a clone.
    - `registered`: the uplink has created the Node object.
    - `inventory_taken`: the agent has listed the existing containers. No pod is delivered before
      that.
    - `static_pods_loaded`: the static pods, if there are any, have been read.

    `is_cordoned` says whether the Node was last seen cordoned. If it is deleted then, it stays
    deleted until the agent restarts, as on Kubernetes.
    """

    def __init__(self) -> None:
        self.is_cordoned = False
        self.admitted = asyncio.Event()
        self.registered = asyncio.Event()
        self.static_pods_loaded = asyncio.Event()
        self.inventory_taken = asyncio.Event()


class UplinkHandlers(NamedTuple):
    """The callbacks through which an uplink serves the control plane's requests."""

    ticket: Callable[[sessions_pb2.Ticket], None]
    """Starts serving a stream request, such as logs or exec. It must not block."""
    session: SessionHooks = SessionHooks()
    remove_volume: Remove = remove_nothing
    """Deletes the data of a built-in volume."""
    limit_volume_size: LimitSize | None = None
    observe_volumes: Callable[[list[Event]], None] = lambda _batch: None
    """Gets the events of the node's volumes."""


class Uplink:
    """All communication between one node and the control plane. Start `run` as a task."""

    def __init__(
        self,
        client: Client,
        node_info: nodestatus.NodeDescription,
        timers: TimerHeap,
        writer: StatusWriter,
        pods: PodManager,
        handlers: UplinkHandlers,
        milestones: StartupMilestones,
    ) -> None:
        self.node_info = node_info
        self.health = nodestatus.NodeHealth().observe("", {}, timers.now())
        self.writer = writer
        self._client = client
        self._timers = timers
        self._pods = pods
        self._milestones = milestones
        self._status_changed = asyncio.Event()
        self._is_status_written = False  # whether the latest attempt to write it has succeeded
        self._usage: NodeUsage | None = None
        # The latest unsent report of each type. `_send_usage` takes them.
        self._unsent_usage: dict[str, sessions_pb2.NodeMessage] = {}
        self._usage_changed = asyncio.Event()
        identity = SessionIdentity(
            node_info.name, node_info.boot_id, node_info.agent_version, node_info.is_same_machine
        )
        self._serve_ticket = handlers.ticket
        self.session = UplinkSession(
            client, identity, self._on_session_opened, self._on_ticket, handlers.session
        )
        client.before_resuming = self.session.wait_to_reconnect
        limit_size = handlers.limit_volume_size
        self._sizes = VolumeSizeReporter(client, limit_size) if limit_size else None
        self._observe_volumes = handlers.observe_volumes
        self.volumes = LocalVolumeDeleter(
            client, node_info.name, handlers.remove_volume, self._on_volumes
        )
        self.watch = Reflector(
            client,
            "pods",
            fields=f"spec.nodeName={node_info.name}",
            on_batch=self._on_pods,
            latest_only=True,
        )

        self._mirrors = MirrorPodSyncer(client, node_info, pods, self.watch, timers)
        writer.connect(self.session, self._mirrors.changed.set)
        self._mirrors.changed.set()

    async def run(self) -> None:
        """Register the node, then run the session and the watches until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.session.run())
            group.create_task(self._send_usage())
            await self._register()
            self._milestones.registered.set()
            group.create_task(self._watch())
            group.create_task(self._write_status_forever())
            group.create_task(self.volumes.run())
            if self._sizes is not None:
                group.create_task(self._sizes.run())
            group.create_task(self._mirrors.run(self._milestones.static_pods_loaded))

    def set_conditions(
        self, not_ready_message: str, problems: Mapping[str, str] = MappingProxyType({})
    ) -> None:
        """Update the node's conditions, and write a change at once.

        `not_ready_message` is why the node is not ready, or "". `problems` maps condition types to
        messages.
        """
        before = self.health
        self.health = before.observe(not_ready_message, problems, self._timers.now())
        if self.health != before:
            self._status_changed.set()

    def set_node_info(self, node_info: nodestatus.NodeDescription) -> None:
        """Update the node's description, and write a change at once."""
        if node_info != self.node_info:
            self.node_info = node_info
            self._status_changed.set()

    def observe_node(self, event: Event) -> None:
        """Handle an event of this node's Node, which is created again if it is deleted."""
        self._milestones.is_cordoned = event.object.spec.unschedulable
        if event.type is EventType.DELETED:
            self._status_changed.set()

    def report(self, usage: NodeUsage) -> None:
        """Report the node's usage now, and again to every new leader."""
        self._usage = usage
        self._unsent_usage["usage"] = sessions_pb2.NodeMessage(usage=usage)
        self._usage_changed.set()

    def report_pod_metrics(self, followed: Followed) -> None:
        """Report the metrics of the pods that autoscalers have subscribed to (`followed`).

        These metrics are dropped if there is no session.
        """
        self._unsent_usage["followed"] = sessions_pb2.NodeMessage(followed=followed)
        self._usage_changed.set()

    async def _send_usage(self) -> None:
        while True:
            await self._usage_changed.wait()
            self._usage_changed.clear()
            unsent, self._unsent_usage = self._unsent_usage, {}
            if self.session.connected:
                for usage in unsent.values():
                    await self.session.report(usage)

    async def _watch(self) -> None:
        await self._milestones.inventory_taken.wait()
        async with asyncio.TaskGroup() as group:
            group.create_task(self.watch.run())
            await self.watch.synced.wait()
            api_uids = {pod.metadata.uid for pod in self.watch.objects.values()}
            for uid in set(self._pods.machines) - api_uids:
                if not mirrors.is_static(self._pods.machines[uid].pod):
                    self._pods.remove(uid)

    def _on_session_opened(self) -> None:
        """Resend the node's status, its usage and pod statuses when a session opens."""
        self._milestones.admitted.set()
        if self._usage is not None:
            self.report(self._usage)
        if self._is_status_written and (delay_s := self.session.status_delay_s):
            self.writer.resend([])  # Failed writes are retried at once.
            self._timers.at(self._timers.now() + delay_s, self._resend_statuses)
        else:
            self._resend_statuses()

    def _resend_statuses(self) -> None:
        self._status_changed.set()
        self.writer.resend(list(self._pods.machines.values()))

    def _on_ticket(self, ticket: sessions_pb2.Ticket) -> None:
        """Serve a ticket, redirecting a request for a mirror pod to its static pod."""
        kind = ticket.WhichOneof("request")
        if kind in POD_TICKETS:
            request = getattr(ticket, kind)
            pod = self.watch.objects.get((request.namespace, request.pod))
            if pod is not None and mirrors.is_mirror(pod):
                request.uid = pod.metadata.annotations.get(mirrors.MIRROR)
        elif kind in ("volume_move", "volume_task"):
            self.volumes.wanted.set()  # The node may get a volume that no pod of it uses.
        self._serve_ticket(ticket)

    def _on_volumes(self, batch: list[Event]) -> None:
        self._observe_volumes(batch)
        if self._sizes is not None:
            self._sizes.observe(batch)

    def _on_pods(self, batch: list[Event]) -> None:
        for event in batch:
            if mirrors.is_mirror(event.object):
                self._mirrors.changed.set()
            elif event.type is EventType.DELETED:
                uid = event.object.metadata.uid
                self.writer.forget(uid)
                self._pods.remove(uid)
            else:
                self.volumes.observe_pod(event.object)
                self._pods.upsert(event.object)
                self._resend_if_overwritten(event.object)

    def _resend_if_overwritten(self, pod: core.Pod) -> None:
        """Resend the status of a pod that the leader marked as not Ready, or that changed unseen.

        The leader's write can land after this node has returned and sent its statuses.
        """
        machine = self._pods.machines.get(pod.metadata.uid)
        if machine is None:
            return
        if unreachable.is_marked_unready(pod):
            self.writer.repeat(machine)
        else:
            self.writer.verify(machine)

    async def _register(self) -> None:
        """Create the Node object, retrying until that succeeds.

        This first waits for a session. The leader's Welcome also calls for a status write, so the
        object is created and its status written in one batch.
        """
        while not self.session.connected:
            self._status_changed.clear()
            await self._status_changed.wait()
        self._status_changed.clear()
        backoff = JitteredBackoff()
        while True:
            try:
                await self._write_node(create=not self._milestones.is_cordoned)
            except ApiError as error:
                log.warning("cannot register", node=self.node_info.name, why=error.message)
                await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311
            else:
                return

    async def _write_status_forever(self) -> None:
        """Write the node's status whenever it changes, and periodically."""
        backoff = JitteredBackoff()
        while True:
            await wait_for_event(self._status_changed, STATUS_EVERY_S)
            self._status_changed.clear()
            self._is_status_written = False
            if not self.session.require():
                continue  # The next Welcome triggers the write.
            try:
                await self._write_node(create=False)
            except ApiError as error:
                log.warning("node status not written", node=self.node_info.name, why=error.message)
                self._status_changed.set()
                await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311
            else:
                backoff.reset()

    async def _write_node(self, *, create: bool) -> None:
        """Write the Node's status, and create the object in the same batch if needed."""
        node = nodestatus.build_node(self.node_info)
        writes = [Write(WriteVerb.CREATE, "nodes", message=node)] if create else []
        status_update = core.Node(
            status=nodestatus.build_status(self.node_info, self.health, self._timers.now())
        )
        status_update.metadata.name = self.node_info.name
        writes.append(Write(WriteVerb.UPDATE, "nodes", message=status_update, subresource="status"))
        *created, written = await self._client.batch(writes)
        for outcome in created:
            if outcome.error is not None and outcome.error.reason is not Reason.ALREADY_EXISTS:
                raise outcome.error
        if written.error is None:
            self._is_status_written = True
            return
        if create or written.error.reason is not Reason.NOT_FOUND:
            raise written.error
        if not self._milestones.is_cordoned:
            await self._write_node(create=True)

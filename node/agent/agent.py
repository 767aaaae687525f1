"""The node agent, which wires together the components of a real (not simulated) node.

These are one state machine per pod, the executor that runs their instructions on the container
runtime, the pod lifecycle event generator (PLEG), and the uplink, which is the connection to the
control plane.

At startup the agent must list the existing containers before it receives any pod. That way a
running pod is adopted and never started twice.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from holdfast.api.client import Client, Event, EventType, Reflector, watch_audit
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.local import podstop
from holdfast.api.objects import readiness
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.node_network import NETPROXY_DOWN
from holdfast.api.objects.owners import is_stateful
from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck, PolicyCheckResult, RefreshCredentials
from holdfast.api.rpc.v1.usage_pb2 import Followed, NodeUsage
from holdfast.node import admission, checkpoints, directories, host
from holdfast.node.agent import allocatable, deleted_volumes, disk_reserve, reclaim, shutdown
from holdfast.node.agent._orphans import OrphanReaper
from holdfast.node.agent.cni import CniConfigurator, PodNetwork
from holdfast.node.agent.effects import EffectCallbacks, EffectChecker
from holdfast.node.agent.executor import InstructionExecutor
from holdfast.node.agent.housekeeping import NodeHousekeeper
from holdfast.node.agent.image_maintenance import ImageMaintenance, create_collector
from holdfast.node.agent.network_repair import PodNetworkRepairer
from holdfast.node.agent.observability import AgentObservability
from holdfast.node.agent.pleg import Inventory, Pleg, take_inventory
from holdfast.node.agent.policy_gate import PolicyGate
from holdfast.node.agent.proxy_listener import ProxyListener
from holdfast.node.agent.proxy_monitor import ProxyMonitor
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.agent.shutdown import CompletionGuard, EventDelivery
from holdfast.node.csi import csinode, layout
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.deviceplugins.manager import DeviceManager
from holdfast.node.eviction.manager import EvictionCallbacks, EvictionManager
from holdfast.node.eviction.thresholds import EvictionSignal
from holdfast.node.extensions import AgentParts, node_hooks
from holdfast.node.fencing.manager import FencingManager
from holdfast.node.images import image_gc
from holdfast.node.machine import adoption, events
from holdfast.node.machine.instructions import RecordPodEvent
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.nodestatus import NETWORK_UNAVAILABLE, PRESSURE_REASONS, NodeDescription
from holdfast.node.pod_manager import PodManager
from holdfast.node.renewal import CertificateRenewal
from holdfast.node.stats.collector import StatsCollector
from holdfast.node.stats.subscriptions import SubscriptionReporter
from holdfast.node.streams import termination_log
from holdfast.node.streams.dial import TicketDialer
from holdfast.node.streams.termination_log import TerminationMessages
from holdfast.node.timers import TimerHeap
from holdfast.node.uplink import peers
from holdfast.node.uplink._seen_revision import SeenRevision
from holdfast.node.uplink.link import StartupMilestones, Uplink, UplinkHandlers
from holdfast.node.uplink.recorder import REAL_NODE_SCALE, NodeEventRecorder
from holdfast.node.uplink.session import SessionHooks
from holdfast.node.uplink.volume_auditor import VolumeAuditor
from holdfast.node.uplink.writer import StatusWriter
from holdfast.node.volumedata.context import VolumeContext
from holdfast.node.volumedata.executor import VolumeTaskExecutor
from holdfast.node.volumemanager import pvc
from holdfast.runtime.interface import ContainerRuntimeError
from holdfast.runtime.runtime_config import RuntimeConfig

HEALTH_EVERY_S = 10.0
"""The interval between checks of the runtime's status and of the Node's image list."""
UNREADY_EVERY_S = 0.2
"""The interval between checks of the runtime's status while it is not ready."""
REFRESH_EVERY_S = 60.0
"""The interval between refreshes of the contents of ConfigMap, Secret and similar volumes."""
INVENTORY_RETRY_S = 0.5
"""The delay before startup retries to reach the runtime and list its containers."""

log = structlog.get_logger()


class NodeAgent:
    """The agent of one real node.

    `run` does the local work, and `serve` can be restarted with a new client.

    `network_plan` is None if something else configures the pod network. `proxies` is the socket on
    which this host's proxies report. `images` is a function that imports the built-in images, given
    the name of the runtime's sandbox image.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        node_info: NodeDescription,
        network_plan: PodNetwork | None,
        timers: TimerHeap,
        proxies: Path,
        images: Callable[[str], Awaitable[object]] | None = None,
        settings: AgentSettings | None = None,
    ) -> None:
        settings = settings or AgentSettings()
        self._devices = self._device_manager(deps.node_context.data, settings.plugin_directories)
        self._deps = deps = replace(deps, devices=self._devices)
        self._features = admission.NodeFeatures()
        self._node_info = node_info
        self._network = CniConfigurator(network_plan)
        self._timers = timers
        self._images = images
        self._crash_backoff_s = settings.crash_max_s, settings.crash_first_s
        self._image_gc = create_collector(deps, settings.image_gc, timers.now)
        self.milestones = StartupMilestones()
        self._recorder = NodeEventRecorder(node_info.name, REAL_NODE_SCALE)
        self._inventory: Inventory = {}
        self._runtime_error = "container runtime was not reached yet"
        self._not_ready_message = "container runtime status check may not have completed yet"
        self._shutdown_reason = ""
        self._stopping = False  # Set by `holdfast down`: no new pod starts.
        self._image_maintenance = ImageMaintenance(deps.runtime, self._image_gc, timers.now)
        self._runtime_config: RuntimeConfig | None = None  # None until the runtime has answered.
        self._pressure_conditions: Mapping[str, str] = {}
        address, others = node_info.internal_ip, node_info.additional_ips
        self.writer = StatusWriter(timers, self._recorder, address, self._on_pod_gone, others)
        self.pods = PodManager(
            timers, self._execute, self._on_pod_changed, self._new_pod_machine, deps.allocatable
        )
        deliver = self._event_delivery(deps, timers)
        self.pleg = Pleg(
            deps, self.pods.machines, deliver, self._set_runtime_error, self._pods_synced
        )
        self._parts = self._attach_features(settings, proxies.parent)
        self._records = self._observability(proxies)
        self._fencing = self._fencing_manager(deps)
        self._policy_gate = PolicyGate(self._check_policies, timers.now)
        self.executor = InstructionExecutor(
            deps,
            self.writer,
            deliver,
            self.pleg.handle_event,
            self._leave_services,
            self._fencing.check_start,
            self._policy_gate,
        )
        self._repairer = PodNetworkRepairer(
            network_plan, deps.owners, self.pods.machines, self.record_node_warning, deliver
        )
        self._proxies = self._proxy_listener(proxies)
        self._network_problems: str | None = None  # None until a proxy has connected.
        self._had_proxy = False  # Whether the Node shows that a proxy has run on it.
        self._housekeeper = NodeHousekeeper(deps, self.pods, self._network, images)
        probed = self.pods.machines if network_plan else {}  # Other plugins may drop the probes.
        self._proxy_monitor = ProxyMonitor(proxies.parent, probed, self._update_conditions)
        self._proxy_revision = 0
        self.renewal = CertificateRenewal()
        self.uplink: Uplink | None = None
        self.stats = self._stats_collector(deps, timers)
        self._usage: NodeUsage | None = None
        self._subscriptions = SubscriptionReporter(
            self.pods.machines, timers.now, self.stats.count, self._report_pod_metrics
        )
        self.eviction = self._eviction_manager(deps, timers)
        self._allocatable = allocatable.AllocatableEnforcer(
            deps, self._parts.settings, self.pods.machines, self._set_allocatable
        )
        self._auditor = watch_audit.WatchAuditor()
        self.effects = self._effect_checker(deps)
        self._volume_auditor = VolumeAuditor(
            node_info.name, deps.node_context.data, timers.now, self._expect_volumes
        )
        self._deleted_volumes = deleted_volumes.create_keeper(
            node_info.name, self._parts, timers.now, self.record_node_warning
        )
        self._seen_revision = SeenRevision.load(deps.node_context.data)

    def _expect_volumes(self) -> None:
        if self.uplink is not None:
            self.uplink.volumes.wanted.set()

    def _effect_checker(self, deps: NodeDependencies) -> EffectChecker:
        callbacks = EffectCallbacks(
            self._recorded_pods,
            self._program_problems,
            self.pleg.request_relist,
            self._reaper.adopt,
            self.writer.record,
            self._update_conditions,
        )
        return EffectChecker(deps, self.pods.machines, callbacks)

    def _attach_features(self, settings: AgentSettings, credentials_dir: Path) -> AgentParts:
        node, deps = self._node_info.name, self._deps
        context = VolumeContext(
            node,
            deps.node_context.data,
            deps.cgroups,
            self.pods.machines,
            reserved_disk_bytes=partial(settings.eviction.hard_minimum, EvictionSignal.NODE_DISK),
            expect_volumes=self._expect_volumes,
            untouched_disk_bytes=partial(
                disk_reserve.untouched_bytes, settings, deps.node_context.data
            ),
        )
        parts = AgentParts(
            deps,
            settings,
            self.pods,
            VolumeTaskExecutor(context),
            self._synced_pods,
            self._leave_services,
            self.writer,
            lambda: self.executor.images,
            credentials_dir=credentials_dir,
        )
        parts.performers["volume_task"] = lambda ticket, stream: parts.volume_tasks.serve(
            ticket.volume_task, stream.write, stream.read
        )
        for attach in node_hooks().on_agent:
            attach(parts)
        return parts

    def _observability(self, proxies: Path) -> AgentObservability:
        return AgentObservability(
            self._deps,
            self.pods.machines,
            self.writer.record,
            self.pleg.relist_durations,
            proxies,
            self._parts.usage_recorder,
            self._parts.claim_observers,
        )

    def _stats_collector(self, deps: NodeDependencies, timers: TimerHeap) -> StatsCollector:
        history = self._records.history
        return StatsCollector(
            deps, self.pods.machines, timers.now, self._report_usage, self.pods.deliver, history
        )

    def _proxy_listener(self, socket: Path) -> ProxyListener:
        applied = self._on_proxies_applied
        added, restored = partial(applied, is_urgent=False), self._repairer.record_restored
        return ProxyListener(socket, applied, self._network_problems_changed, added, restored)

    def _event_delivery(self, deps: NodeDependencies, timers: TimerHeap) -> EventDelivery:
        guard = CompletionGuard(self.pods.machines, self.pods.deliver, host.is_shutting_down)
        messages = TerminationMessages(deps, timers, self.pods.machines, guard.deliver)
        self._reaper = OrphanReaper(deps, self.pods.machines, messages.deliver)
        return self._reaper.deliver

    def _fencing_manager(self, deps: NodeDependencies) -> FencingManager:
        return FencingManager(
            deps.node_context.data,
            deps.objects,
            deps.cgroups,
            self._synced_pods,
            self.writer.record,
            self._renew_lease,
        )

    def _eviction_manager(self, deps: NodeDependencies, timers: TimerHeap) -> EvictionManager:
        callbacks = EvictionCallbacks(
            self._set_pressure_conditions,
            self.record_node_warning,
            self._free_disk,
            self.pods.deliver,
            self._parts.disk_reclaimers,
        )
        return EvictionManager(
            deps,
            self.pods.machines,
            self.stats,
            self._parts.settings.eviction,
            timers.now,
            callbacks,
        )

    def _device_manager(self, data: Path, directories: Sequence[Path]) -> DeviceManager:
        return DeviceManager(
            [*directories, layout.kubelet_dir(data) / "device-plugins"],
            data / "devices.json",
            self._set_device_capacity,
            self._active_pod_uids,
        )

    async def run(self) -> None:
        """Run the loops that do not need the control plane.

        Cancel this to stop the agent; containers keep running. Raises OSError if the data directory
        is unusable.
        """
        await asyncio.to_thread(directories.create_private, self._deps.node_context.data)
        self._timers.run_on_loop()
        self._devices.load()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._stop_pods_on_request())
                group.create_task(self._initialize_runtime())
                group.create_task(self._poll_runtime_status())
                group.create_task(self.stats.run())
                group.create_task(self._subscriptions.run())
                group.create_task(self._fencing.run())
                group.create_task(self._proxies.listen())
                group.create_task(self._proxy_monitor.run())
                group.create_task(self._repairer.run())
                group.create_task(self.effects.run())
                group.create_task(self._seen_revision.save_changes(self._deps.node_context.data))
                group.create_task(self.eviction.run())
                group.create_task(self._deps.drivers.registry.run())
                group.create_task(self._devices.run())
                group.create_task(self._records.run())
                group.create_task(self._parts.volume_tasks.run())
                group.create_task(self._deleted_volumes.run())
                keeper = self._housekeeper
                group.create_task(self._run_periodically(REFRESH_EVERY_S, keeper.refresh_volumes))
                group.create_task(self._run_periodically(image_gc.EVERY_S, self._collect_images))
                for call in (self._report_images, self._check_proxy, keeper.restore_files):
                    group.create_task(self._run_periodically(HEALTH_EVERY_S, call))
                await self.milestones.inventory_taken.wait()
                group.create_task(
                    self._run_periodically(allocatable.EVERY_S, self._enforce_allocatable)
                )
                await self._run_periodically(HEALTH_EVERY_S, keeper.restore_image)
        finally:
            self._timers.stop()
            await self._parts.on_stop.aclose()
            await self.executor.stop()
            await self._reaper.stop()
            await self.writer.stop()

    async def serve(
        self, client: Client, ca_pem: bytes, on_node: Callable[[list[Event]], None] | None = None
    ) -> None:
        """Run the uplink over this client until cancelled.

        `ca_pem` is the cluster's CA certificate. `on_node` gets the events of this node's Node.
        """
        while True:
            try:
                await self._serve_until_stale(client, ca_pem, on_node)
            except* watch_audit.StaleWatchError:
                log.info("reconnecting to the control plane")

    async def _serve_until_stale(
        self, client: Client, ca_pem: bytes, on_node: Callable[[list[Event]], None] | None
    ) -> None:
        def node_changed(batch: list[Event]) -> None:
            self._on_node(batch)
            if on_node is not None:
                on_node(batch)

        self._deps.objects.connect(client, ca_pem)
        performers = {"metrics": self._records.exporter.serve, **self._parts.performers}
        dialer = TicketDialer(
            client, self._deps, self.pods.machines, self._images_imported, performers
        )
        hooks = SessionHooks(
            host.is_shutting_down,
            self._subscriptions.subscribe,
            peers.is_reachable,
            self._policy_gate.set_status,
            searches_logs=True,
            refresh=self._refresh_credentials,
            stateful_pods=self._stateful_pods,
            seen_revision=self._seen_revision,
        )
        limit_size = partial(pvc.limit_size, data=self._deps.node_context.data)
        remove = self._deleted_volumes.remove
        handlers = UplinkHandlers(
            dialer.serve_ticket, hooks, remove, limit_size, self._volume_auditor.observe_volumes
        )
        self.uplink = Uplink(
            client, self._node_info, self._timers, self.writer, self.pods, handlers, self.milestones
        )
        self.uplink.watch.on_rewind = self._policy_gate.hold
        self.uplink.session.applied(self._proxy_revision)
        self._update_conditions()
        if self._usage is not None:
            self.uplink.report(self._usage)
        own_node = Reflector(
            client,
            "nodes",
            fields=f"metadata.name={self._node_info.name}",
            on_batch=node_changed,
            latest_only=True,
        )
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self.uplink.run())
                group.create_task(own_node.run())
                group.create_task(self.executor.steps.run(self.uplink.session.report))
                group.create_task(self._sync_csinode(client))
                group.create_task(self._audit_watches(client, self.uplink, own_node))
                group.create_task(self._audit_volumes(client, self.uplink))
                await self.uplink.watch.synced.wait()
                self.pleg.request_relist()  # Remove what is left of pods that no longer exist.
        finally:
            self.uplink = None
            await dialer.stop()

    async def _audit_watches(self, client: Client, uplink: Uplink, own_node: Reflector) -> None:
        name = self._node_info.name
        watches = (
            watch_audit.AuditedWatch(uplink.watch, "pods", f"spec.nodeName={name}"),
            watch_audit.AuditedWatch(own_node, "nodes", f"metadata.name={name}"),
        )
        await self.milestones.registered.wait()
        await self.milestones.inventory_taken.wait()  # The watch of pods waits for both.
        await self._auditor.run(
            client, watches, lambda: watch_audit.INTERVAL_S * uplink.session.pace
        )

    async def _audit_volumes(self, client: Client, uplink: Uplink) -> None:
        await self.milestones.registered.wait()
        await self._volume_auditor.run(client, lambda: uplink.session.pace)

    def _recorded_pods(self) -> list[core.Pod] | None:
        if self.uplink is None or not self.uplink.session.connected or self._shutdown_reason:
            return None
        return [*self.uplink.watch.objects.values()]

    def _program_problems(self) -> Iterator[str]:
        if self.pleg.is_relist_failing:
            yield "its agent cannot list the runtime's containers"
        if self._auditor.problem:
            yield f"its agent {self._auditor.problem}"
        if self._proxy_monitor.staleness:
            yield f"its netproxy {self._proxy_monitor.staleness}"
        now = asyncio.get_running_loop().time()
        yield from self.executor.overdue.problems(self.pods.machines, now)

    def _stateful_pods(self) -> list[str] | None:
        if self.uplink is None or not self.uplink.watch.synced.is_set():
            return None
        machines = self.pods.machines.values()
        return [machine.uid for machine in machines if is_stateful(machine.pod.metadata)]

    def _refresh_credentials(self, request: RefreshCredentials) -> bool:
        if request.old_token_key:  # The next refresh of the pods' volumes replaces its tokens.
            self._deps.objects.old_token_key = request.old_token_key
        return self.renewal.on_request(request)

    async def _sync_csinode(self, client: Client) -> None:
        await self.milestones.registered.wait()
        await csinode.run(client, self._node_info.name, self._deps.drivers.registry)

    async def shut_down(self, grace_s: int) -> None:
        """Handle a host shutdown: mark the node as not Ready and terminate its pods in order."""
        self._shutdown_reason = readiness.SHUTTING_DOWN
        self._update_conditions()
        await shutdown.end_pods(self.pods, grace_s, lambda: self.writer.is_behind)

    async def _stop_pods_on_request(self) -> None:
        """When `holdfast down` asks for it, stop every pod and start no new one.

        The node stays Ready. Otherwise its pods' tolerations would run out while it is down.
        """
        loop, requested = asyncio.get_running_loop(), asyncio.Event()
        loop.add_signal_handler(podstop.SIGNAL, requested.set)
        await requested.wait()
        self._stopping = True
        await shutdown.stop_pods(
            self.pods, self._deps.node_context.data, lambda: self.writer.is_behind
        )

    def _execute(self, machine: PodMachine, instruction: object) -> None:
        # The executor is created after the pod manager.
        self.executor.execute(machine, instruction)  # type: ignore[arg-type]

    def _images_imported(self) -> None:
        self.executor.images.count_import()
        for uid in list(self.pods.machines):
            self.pods.deliver(uid, events.ImagesImported())

    def _on_proxies_applied(self, revision: int, *, is_urgent: bool = True) -> None:
        """Pass on the EndpointSlice revision that this host's proxies have applied."""
        self._proxy_revision = revision
        if self.uplink is not None:
            self.uplink.session.applied(revision, is_urgent=is_urgent)

    def _network_problems_changed(self, problems: str) -> None:
        self._policy_gate.proxy_connected()
        self._proxy_monitor.has_proxy.set()
        if problems and problems != self._network_problems:
            self.record_node_warning(NETWORK_UNAVAILABLE, problems)
        self._network_problems = problems
        self._update_conditions()

    async def _leave_services(self, uid: str) -> bool:
        """Wait until no proxy sends new connections to a pod, and return whether any did."""
        return self.uplink is not None and await self.uplink.session.wait_drained(uid)

    async def _check_policies(self, check: PolicyCheck) -> PolicyCheckResult | None:
        return None if self.uplink is None else await self.uplink.session.check_policies(check)

    async def _renew_lease(self) -> bool:
        """Renew the self-fencing lease, and return whether the control plane granted it."""
        return self.uplink is not None and await self.uplink.session.lease()

    def _on_pod_changed(self, machine: PodMachine) -> None:
        self._records.on_pod_changed(machine)
        self.writer.changed(machine)

    def _on_pod_gone(self, uid: str) -> None:
        self.pods.remove(uid)

    def _new_pod_machine(self, pod: core.Pod, now: float) -> PodMachine:
        """Create the state machine for a newly seen pod, adopting its existing containers."""
        sandboxes, containers = self._inventory.pop(pod.metadata.uid, ([], []))
        containers = [
            termination_log.with_termination_message(self._deps.node_context, pod, container)
            for container in containers
        ]
        checkpoint = checkpoints.read(self._deps.node_context.pod_directory(pod.metadata.uid))
        machine = adoption.adopt(
            pod, sandboxes, containers, now, *self._crash_backoff_s, checkpoint
        )
        machine.runtime_name = self._deps.node_context.runtime.name
        machine.require_policies({container.sandbox_id for container in containers})
        if self._stopping and not machine.busy():
            machine.suspend()
        self._reaper.adopt(machine)
        if not sandboxes:
            self._records.exporter.pod_starts.begin(machine.uid, now)
            features, dns = self._features, self._deps.node_context.dns
            for instruction in admission.admit(
                machine, features, dns, now, self.pods.machines.values(), self._deps.allocatable
            ):
                self._execute(machine, instruction)
        return machine

    async def _initialize_runtime(self) -> None:
        """Initialize against the runtime, list its containers, then run the PLEG forever."""
        inventory_taken = self.milestones.inventory_taken
        while not inventory_taken.is_set():
            try:
                self._runtime_config = await self._deps.runtime.setup()
                self._deps.apply_runtime_config(self._runtime_config)
                self._records.exporter.sandbox_image = self._runtime_config.sandbox_image
                await self._learn_runtime_version()
                await self._enforce_allocatable()
                self._features = host.detect_features(self._runtime_config)
                self._network.detect_optional_plugins(self._runtime_config)
                self._network.set_conf_dir(self._runtime_config.cni_conf_dir)
                await self._network.remove_corrupt_state()
                self._inventory = await take_inventory(self._deps)
                self._repairer.enable(self._runtime_config.plugins)
                self.executor.order_starts([s for own, _ in self._inventory.values() for s in own])
                if self._images is not None:
                    await self._images(self._runtime_config.sandbox_image)
                inventory_taken.set()
            except ContainerRuntimeError as failure:
                self._set_runtime_error(f"container runtime is down: {failure.message}")
            except (RuntimeError, OSError, ValueError) as error:
                self._set_runtime_error(f"required images are missing: {error}")
            if not inventory_taken.is_set():
                await asyncio.sleep(INVENTORY_RETRY_S)
        await self.pleg.run()

    async def _learn_runtime_version(self) -> None:
        """Update the runtime version, which on a slow host is unknown when the agent is built."""
        version = await self._deps.identify_runtime()
        if version != self._node_info.runtime_version:
            self._set_node_info(replace(self._node_info, runtime_version=version))

    def _pods_synced(self) -> bool:
        """Return whether all of this node's pods are known, so other containers are orphans."""
        return self.uplink is not None and self.uplink.watch.synced.is_set()

    def _synced_pods(self) -> Mapping[str, PodMachine] | None:
        return self.pods.machines if self._pods_synced() else None

    def _set_runtime_error(self, message: str) -> None:
        self._runtime_error = message
        self._update_conditions()

    def _update_conditions(self) -> None:
        if self.uplink is not None:
            problems = {**self._pressure_conditions, **self.effects.conditions}
            if self._proxies.is_absent:
                problems[NETWORK_UNAVAILABLE] = problems[NETPROXY_DOWN] = "netproxy is not running"
            elif self._network_problems is not None:
                problems |= self._proxy_monitor.conditions(self._network_problems)
            self.uplink.set_conditions(
                self._shutdown_reason or self._runtime_error or self._not_ready_message, problems
            )

    def _report_usage(self, usage: NodeUsage) -> None:
        """Send the node's resource usage to the control plane, and keep it for a reconnect."""
        self._usage = usage
        if self.uplink is not None:
            self.uplink.report(usage)

    def _report_pod_metrics(self, pod_metrics: Followed) -> None:
        """Send the pod metrics that the control plane has subscribed to."""
        if self.uplink is not None:
            self.uplink.report_pod_metrics(pod_metrics)

    async def _poll_runtime_status(self) -> None:
        """Poll the runtime's readiness.

        No event reports it, so poll often while it is not ready.
        """
        while True:
            self._housekeeper.restore_cni_configuration()
            # The PLEG reports a runtime that is down.
            with contextlib.suppress(ContainerRuntimeError):
                message = host.not_ready_message(await self._deps.runtime.conditions())
                runtime_config = await self._deps.runtime.setup()
                self._housekeeper.sandbox_image = runtime_config.sandbox_image
                self._network.detect_optional_plugins(runtime_config)
                message = message or self._network.missing_plugins(runtime_config)
                if message != self._not_ready_message:
                    self._not_ready_message = message
                    self._update_conditions()
            await asyncio.sleep(UNREADY_EVERY_S if self._not_ready_message else HEALTH_EVERY_S)

    async def _run_periodically(self, seconds: float, call: Callable[[], Awaitable[None]]) -> None:
        while True:
            await call()
            await asyncio.sleep(seconds)

    async def _enforce_allocatable(self) -> None:
        await self._allocatable.sync(knows_pods=self._pods_synced())

    def _set_allocatable(self, amounts: Mapping[str, str]) -> None:
        merged = {**self._node_info.allocatable, **amounts}
        self._set_node_info(replace(self._node_info, allocatable=merged))

    def _set_device_capacity(self, devices: Mapping[str, tuple[int, int]]) -> None:
        self._set_node_info(self._node_info.with_devices(devices))

    def set_external_ips(self, addresses: tuple[str, ...]) -> None:
        """Report these as the node's ExternalIPs."""
        self._set_node_info(replace(self._node_info, external_ips=addresses))

    def _set_node_info(self, node_info: NodeDescription) -> None:
        self._node_info = node_info
        if self.uplink is not None:
            self.uplink.set_node_info(node_info)

    def _active_pod_uids(self) -> list[str] | None:
        """Return the UIDs of the pods that may have processes, or None until all pods are known."""
        if not self._pods_synced():
            return None
        machines = self.pods.machines.values()
        return [machine.uid for machine in machines if machine.lifecycle is not PodLifecycle.OVER]

    def _set_pressure_conditions(self, problems: Mapping[str, str]) -> None:
        for condition_type in problems.keys() - self._pressure_conditions.keys():
            self.record_node_warning(
                PRESSURE_REASONS[condition_type].replace("Kubelet", "Node"),
                problems[condition_type],
            )
        self._pressure_conditions = problems
        self._update_conditions()

    async def _free_disk(self) -> None:
        """Reclaim disk space, but only once all pods are known: one may need an unused image."""
        if self._runtime_config is not None and self._pods_synced():
            machines = self.pods.machines.values()
            await reclaim.reclaim_disk(
                self._deps, machines, self._image_gc, self._runtime_config.sandbox_image
            )

    async def _check_proxy(self) -> None:
        if self._network.is_enabled and (self._had_proxy or self._network_problems is not None):
            self._proxies.check_presence()
            self._update_conditions()

    async def _report_images(self) -> None:
        images = await self._image_maintenance.list_if_outdated(self.executor.images.pulled)
        if images is not None:
            self._set_node_info(replace(self._node_info, images=images))

    async def _collect_images(self) -> None:
        """Run image GC, but only once all pods are known: one may need an unused image."""
        if self._runtime_config is not None and self._pods_synced():
            sandbox_image = self._runtime_config.sandbox_image
            if problem := await self._image_maintenance.collect(self.pods.machines, sandbox_image):
                self.record_node_warning("FreeDiskSpaceFailed", problem)

    def record_node_warning(self, reason: str, message: str) -> None:
        """Record a Warning event on the Node."""
        node = core.ObjectReference(kind="Node", apiVersion="v1", name=self._node_info.name)
        self.writer.record_about(node, RecordPodEvent("Warning", reason, message))

    def _on_node(self, batch: list[Event]) -> None:
        for event in batch:
            if self.uplink is not None:
                self.uplink.observe_node(event)
            if event.type is EventType.ADDED:  # A deleted Node has taken its CSINode along.
                self._deps.drivers.registry.changed.set()
            if event.type is not EventType.DELETED:
                self.effects.observe_node(event.object)
                self._volume_auditor.observe_node(event.object)
                self._deleted_volumes.observe_node(event.object)
                self.executor.encryption.set_node(event.object, self._network.is_enabled)
                spec, conditions = event.object.spec, event.object.status.conditions
                self._had_proxy = condition(conditions, NETWORK_UNAVAILABLE) is not None
                self._network.set_pod_cidr(",".join(spec.podCIDRs) or spec.podCIDR)

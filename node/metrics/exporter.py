"""Answer the control plane's requests for the metrics of a real node.

The event loop only copies names and counters. Files are read and text is written in a thread, for
one request at a time.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Mapping
from pathlib import Path

from holdfast.api import gateway_files
from holdfast.api.metrics import kubelet, unix_socket
from holdfast.api.metrics.exposition import MetricFamily, MetricsText, format_labels
from holdfast.api.metrics.histogram import BucketCounts
from holdfast.api.metrics.process import add_process_metrics
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.node.metrics import containers, measurements, pods, replies
from holdfast.node.metrics.runtime_operations import InstrumentedRuntime
from holdfast.node.metrics.volumes import VolumeStats
from holdfast.node.streams.dial import TicketStream

_PROGRAM_UP = MetricFamily(
    "holdfast_node_program_up", "Whether a program that runs beside the node agent responds."
)
_RELIST_DURATION = MetricFamily(
    "kubelet_pleg_relist_duration_seconds", "Duration of comparing the runtime's state with pods."
)


class NodeExporter:
    """Serves /metrics, /metrics/cadvisor and /metrics/resource.

    `machines` holds each pod's state machine by UID, and `proxies` is the socket on which netproxy
    reports, next to which it serves its metrics. Set `sandbox_image` once the runtime has named it.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        machines: Mapping[str, PodMachine],
        relist_durations: BucketCounts,
        proxies: Path,
    ) -> None:
        self.pod_starts = pods.PodStartTimer(machines)
        self.terminations = pods.TerminationCounter(machines, time.time())
        self.sandbox_image = "pause"
        self._deps = deps
        self._machines = machines
        self._relist_durations = relist_durations
        self._netproxy_socket = proxies.with_name(unix_socket.NAME)
        self._has_netproxy = False
        self._volumes = VolumeStats()
        self._measuring = asyncio.Lock()

    async def serve(self, ticket: wire.Ticket, stream: TicketStream) -> None:
        """Measure what the ticket asks for, and send it. Raises ApiError or OSError."""
        path = replies.requested_path(ticket)
        async with self._measuring:
            if path == kubelet.KUBELET:
                text = await self._kubelet_text()
            else:
                sandbox_image = self.sandbox_image if path == kubelet.CADVISOR else ""
                subjects = containers.subjects(self._machines.values(), sandbox_image)
                text = await asyncio.to_thread(self._cgroup_text, path, subjects, time.time())
        await replies.send(stream, text)

    def _cgroup_text(
        self, path: str, subjects: list[containers.CgroupSubject], now: float
    ) -> bytes:
        measured = measurements.measure(self._deps.cgroups, subjects)
        if path == kubelet.RESOURCE:
            return containers.resource_text(measured, now)
        memory_bytes = self._deps.node_context.memory_bytes
        return containers.cadvisor_text(measured, os.cpu_count() or 1, memory_bytes, now)

    async def _kubelet_text(self) -> bytes:
        text, context = MetricsText(), self._deps.node_context
        pods.add_pod_counts(text, context.node_name, self._machines.values())
        self.pod_starts.collect(text)
        self.terminations.collect(text)
        runtime: object = self._deps.runtime
        if isinstance(runtime, InstrumentedRuntime):
            runtime.collect(text)
        text.add_histogram(_RELIST_DURATION, self._relist_durations)
        mounted = [
            (machine.pod, context.pod_directory(uid))
            for uid, machine in self._machines.items()
            if machine.volumes_ready and machine.lifecycle is PodLifecycle.LIVE
        ]
        await self._volumes.collect(text, mounted)
        await asyncio.to_thread(add_process_metrics, text)
        sockets = await asyncio.to_thread(self._program_sockets)
        program_texts = await asyncio.gather(*map(unix_socket.read, sockets.values()))
        for program, program_text in zip(sockets, program_texts, strict=True):
            text.add(_PROGRAM_UP, program_text is not None, format_labels(program=program))
        return b"".join((text.encode(), *filter(None, program_texts)))

    def _program_sockets(self) -> dict[str, Path]:
        """Return the socket of each program that should be running on this node."""
        sockets, data = {}, self._deps.node_context.data
        self._has_netproxy = self._has_netproxy or self._netproxy_socket.exists()
        if self._has_netproxy:
            sockets["netproxy"] = self._netproxy_socket
        if gateway_files.is_in_use(data):
            sockets["gateway"] = data / gateway_files.METRICS_SOCKET
        return sockets

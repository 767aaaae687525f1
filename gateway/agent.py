"""Receives the routing table from the leader, has the data plane apply it, and reports the result.

A sequence number is reported only once it is being served, and only on the stream that delivered
it, because the leader lets pods stop on that report. A broken stream never interrupts an update
that is being applied, and leaves the table in force.
"""

from __future__ import annotations

import asyncio
import time
from typing import Any

from holdfast.api.client import Client
from holdfast.api.client.leader_stream import follow_leader, read_update
from holdfast.api.rpc.v1 import gateways_pb2_grpc
from holdfast.api.rpc.v1.gateways_pb2 import GatewayReport, RoutingUpdate
from holdfast.gateway.dataplane import DataPlane
from holdfast.gateway.updates import UpdateBacklog
from holdfast.system.metrics.exposition import MetricFamily, MetricsText
from holdfast.system.metrics.histogram import BucketCounts

IDLE_S = 60.0
"""How long the table may be without a frontend or `STANDBY_KEY` before the gateway retires."""
UPDATE_BYTES_MAX = 256 << 20
"""The size limit of one update, summed over the stream messages that it is split into."""
_HEALTHY = MetricFamily("holdfast_gateway_healthy", "Whether HAProxy serves without a problem.")
_PORTS = MetricFamily("holdfast_gateway_listening_ports", "Ports on which HAProxy listens.")
_APPLY_DURATION = MetricFamily(
    "holdfast_gateway_update_duration_seconds", "Duration of applying a routing update."
)


class RoutingAgent:
    """Keeps a data plane up to date. It is a `GatewayComponent`."""

    def __init__(self, plane: DataPlane, idle_s: float = IDLE_S) -> None:
        self.retired: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        """Completes with the reason when this node must not or need not be a gateway any more."""
        self._plane = plane
        self._idle_s = idle_s
        self._idle_timer: asyncio.TimerHandle | None = None
        self._backlog = UpdateBacklog()
        # The number of the current stream, and of the stream that last added to the backlog.
        self._stream_number = 0
        self._backlog_stream_number = 0
        self._applied_sequence = 0
        self._apply_durations = BucketCounts()
        # Each of these is set by a change. One loop waits for it and clears it.
        self._unapplied = asyncio.Event()
        self._unreported = asyncio.Event()

    async def run(self) -> None:
        """Run the data plane and apply updates, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._plane.run())
                group.create_task(self._apply_updates())
                group.create_task(self._watch_status())
        finally:
            self._set_idle(False)

    async def serve(self, client: Client) -> None:
        """Receive updates over this client, until cancelled."""
        await follow_leader(client, "routing", self._run_stream, self.retire)

    def retire(self, reason: str) -> None:
        """Complete `retired`, unless it is complete already."""
        if not self.retired.done():
            self.retired.set_result(reason)

    def collect_metrics(self, text: MetricsText) -> None:
        """Add the metrics about the gateway's own health. The leader has those of its traffic."""
        status = self._plane.status
        text.add(_HEALTHY, not status.problem)
        text.add(_PORTS, len(status.listening_ports))
        text.add_histogram(_APPLY_DURATION, self._apply_durations)

    async def _apply_updates(self) -> None:
        while True:
            await self._unapplied.wait()
            self._unapplied.clear()
            await self._apply_backlog()

    async def _apply_backlog(self) -> None:
        stream_number, update = self._backlog_stream_number, self._backlog.take()
        started_at = time.monotonic()
        await self._plane.apply(update)
        self._apply_durations.observe(time.monotonic() - started_at)
        if stream_number == self._stream_number:
            self._applied_sequence = update.sequence
            self._unreported.set()

    async def _watch_status(self) -> None:
        while True:
            await self._plane.status_changed()
            self._unreported.set()

    async def _run_stream(self, client: Client) -> None:
        self._stream_number += 1
        self._applied_sequence = 0
        stub = gateways_pb2_grpc.GatewaysStub(client.channel)
        address, stream = client.address, stub.Serve(metadata=client.metadata())
        sender = asyncio.create_task(self._send_reports(stream))
        try:
            with client.doubted():
                is_open = await self._receive(stream)
            client.answered(address)
            while is_open:
                is_open = await self._receive(stream)
        finally:
            sender.cancel()
            stream.cancel()
            # A write fails only if the stream has ended, and the read reports why.
            await asyncio.gather(sender, return_exceptions=True)

    async def _receive(self, stream: Any) -> bool:
        """Add the next update to the backlog. Return False at the end of the stream."""
        update = await read_update(stream, RoutingUpdate, UPDATE_BYTES_MAX)
        if update is None:
            return False
        self._backlog.add(update)
        self._backlog_stream_number = self._stream_number
        self._unapplied.set()
        self._set_idle(not self._backlog.frontends and not self._backlog.is_on_standby)
        return True

    def _set_idle(self, is_idle: bool) -> None:
        if is_idle and self._idle_timer is None:
            self._idle_timer = asyncio.get_running_loop().call_later(
                self._idle_s, self.retire, "there is no Ingress or Gateway to serve"
            )
        elif not is_idle and self._idle_timer is not None:
            self._idle_timer.cancel()
            self._idle_timer = None

    async def _send_reports(self, stream: Any) -> None:
        while True:
            self._unreported.clear()
            status = self._plane.status
            report = GatewayReport(
                applied_sequence=self._applied_sequence,
                listening_ports=sorted(status.listening_ports),
                problem=status.problem,
                is_diverged=status.is_diverged,
                serves_path_responses=True,
                verifies_certificates=True,
                redirect_loops=self._plane.redirect_loops,
            )
            await stream.write(report)
            await self._unreported.wait()

"""The metrics of a hollow node: its pod counts, and the simulated CPU and memory usage."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping

from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.values import quantity
from holdfast.node.machine.pod import PodMachine
from holdfast.node.metrics import containers, pods, replies
from holdfast.node.metrics.containers import CPU, WORKING_SET, CgroupMeasurement, CgroupSubject
from holdfast.node.nodestatus import NodeDescription
from holdfast.node.stats import hollow_usage
from holdfast.node.streams.dial import TicketStream
from holdfast.system.metrics import kubelet
from holdfast.system.metrics.exposition import MetricsText


async def serve(
    ticket: wire.Ticket,
    stream: TicketStream,
    node: NodeDescription,
    machines: Mapping[str, PodMachine],
    now: float,
) -> None:
    """Send the metrics that a ticket asks for. Raises ApiError."""
    path = replies.requested_path(ticket)
    if path == kubelet.KUBELET:
        counts = MetricsText()
        pods.add_pod_counts(counts, node.name, machines.values())
        await replies.send(stream, counts.encode())
        return
    measured = list(_simulate(machines.values(), now))
    if path == kubelet.RESOURCE:
        text = await asyncio.to_thread(containers.resource_text, measured, now)
    else:
        cores, memory = (
            quantity.to_int(node.capacity.get(name, "0")) for name in ("cpu", "memory")
        )
        text = await asyncio.to_thread(containers.cadvisor_text, measured, cores, memory, now)
    await replies.send(stream, text)


def _simulate(machines: Iterable[PodMachine], now: float) -> Iterator[CgroupMeasurement]:
    """Yield the counters that the pods would have, had their usage always been what it is now."""
    node_totals = dict.fromkeys((CPU, WORKING_SET), 0.0)
    for machine in machines:
        (pod_usage,) = hollow_usage.usage([machine.pod]).pods
        amounts_by_name = {item.name: item.amounts for item in pod_usage.containers}
        amounts_by_name[""] = pod_usage.amounts
        for subject in containers.subjects([machine]):
            amounts = amounts_by_name.get(subject.container)
            if amounts is None:  # An init container has no simulated usage.
                continue
            cpu_s = amounts.cpu_micros / 1e6 * max(0.0, now - subject.started_at)
            values = {CPU: cpu_s, WORKING_SET: amounts.memory_bytes}
            path = f"pod{subject.uid}/{subject.runtime_id}".rstrip("/")
            yield CgroupMeasurement(subject, path, values)
            if not subject.container:
                for name, value in values.items():
                    node_totals[name] += value
    yield CgroupMeasurement(CgroupSubject(), "", node_totals)

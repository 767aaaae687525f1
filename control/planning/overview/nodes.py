"""Lists the nodes with their allocatable, requested and used resources."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import requests
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.api.values import node_addresses
from holdfast.control.planning.overview.scope import (
    HEALTH_ORDER,
    HealthState,
    OverviewScope,
    health_of,
    search_of,
    texts_of,
    window,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.scheduler.table import NodeTable
    from holdfast.control.verbs.usage import UsageReporters

_LOADS = (
    ("cpu_cores", requests.CPU, 1000),
    ("memory_bytes", requests.MEMORY, 1),
    ("pods", requests.PODS, 1),
)
"""Each field of a summary, its resource, and how many of the scheduler's units make one of its."""


async def list_nodes(
    scope: OverviewScope, request: wire.OverviewRequest, table: NodeTable, sessions: UsageReporters
) -> wire.NodeSummariesReply:
    """Return the requested part of the list of nodes. `table` is the scheduler's."""
    reply, summaries = wire.NodeSummariesReply(), []
    search = search_of(request)
    reply.sum.SetInParent()
    for entry in scope.cache.list("nodes"):
        await scope.slices.pause()
        summary = _summarize(scope, entry, table, sessions)
        for name, _, _ in _LOADS:
            total = getattr(reply.sum, name)
            for amount, value in getattr(summary, name).ListFields():
                setattr(total, amount.name, getattr(total, amount.name) + value)
        shown = (summary.address, summary.version, "Cordoned" if summary.unschedulable else "")
        if search.matches((*texts_of(summary.object), *shown), [entry.labels]):
            summaries.append((HEALTH_ORDER[HealthState(summary.object.health)], summary))
    summaries.sort(key=lambda pair: pair[0])
    reply.total = len(summaries)
    reply.nodes.extend(summary for _, summary in window(request, summaries))
    return reply


def _summarize(
    scope: OverviewScope, entry: CacheEntry, table: NodeTable, sessions: UsageReporters
) -> wire.NodeSummary:
    node: core.Node = entry.message
    state, problem = health_of(scope.examine(entry))
    text = problem.label if problem else "Ready"
    if node.spec.unschedulable and not problem:
        state, text = HealthState.SUSPENDED, "Cordoned"
    summary = wire.NodeSummary(
        object=scope.health(entry.key, state, text),
        unschedulable=node.spec.unschedulable,
        address=node_addresses.internal_ip(node),
        version=node.status.nodeInfo.kubeletVersion,
    )
    slot = table.slots.get(entry.key.name)
    for name, resource, scale in _LOADS:
        load, quantity = getattr(summary, name), node.status.allocatable.get(resource)
        load.allocatable = requests.amount(resource, quantity.string) / scale if quantity else 0
        if slot is not None and scope.caller.may("list", "pods"):
            row = table.rows[resource]
            load.requested = int(table.offered[row, slot] - table.free[row, slot]) / scale
    session = sessions.get(entry.key.name)
    usage = session.usage if session else None
    if usage is not None and scope.caller.may("list", "nodes.metrics.k8s.io"):
        summary.cpu_cores.used = usage.amounts.cpu_micros / 1e6
        summary.memory_bytes.used = usage.amounts.memory_bytes
        summary.pods.used = len(usage.pods)
    return summary

"""Reports a node whose HAProxy still gets requests, but no longer any changes of the routes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import repair_step
from holdfast.api.objects.readiness import condition
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.features.gateway.controllers.endpoints import GatewayConnections
from holdfast.control.features.gateway.controllers.inventory import is_gateway_node
from holdfast.control.features.gateway.health.entrances import GATEWAY_FAILURE_S

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis


def add_to_node(context: DiagnosisContext, entry: CacheEntry[Node], diagnosis: Diagnosis) -> None:
    """Add the problem, unless the whole node is away or has only just returned."""
    name, connections = entry.key.name, context.find(GatewayConnections)
    if connections is None or not is_gateway_node(entry):
        return
    ready = condition(entry.message.status.conditions, "Ready")
    if ready is None or ready.status != "True":
        return
    reason, action = "GatewayOutdated", "restart the gateway"
    if name not in connections.connected:
        reason, action = "GatewayDisconnected", "start the gateway"
        since = connections.lost_at.get(name, connections.began_at)
        cause = "its gateway is not connected to the leader, so it misses new routes and pods"
    elif name in connections.diverged:
        since, problem = connections.diverged[name]
        cause = f"its HAProxy does not have the current routes and pods: {problem}"
    elif name in connections.behind_since:
        since = connections.behind_since[name]
        cause = "its gateway applies no changes, so it misses new routes and pods"
    else:
        return
    since = max(since, ready.lastTransitionTime.seconds)
    if context.has_lasted(since, GATEWAY_FAILURE_S) and _gets_requests(context, connections, name):
        diagnosis.report(
            reason, cause, steps=[repair_step(name, action)], since=since, blocks=False
        )


def _gets_requests(context: DiagnosisContext, connections: GatewayConnections, node: str) -> bool:
    return any(
        endpoint.nodeName == node and any(port.protocol == "TCP" for port in entry.message.ports)
        for key in connections.services
        for entry in context.cluster.by_index(SLICES, SERVICE, f"{key.namespace}/{key.name}")
        for endpoint in entry.message.endpoints
    )

"""Converts a gateway's report for the controllers that count requests.

To a gateway, a connection that a NetworkPolicy has reset looks like one that a pod has refused. The
routing table omits the pods that admit no gateway, but an ipBlock can admit those of some nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.objects import network_policy
from holdfast.control.features.gateway.gateway_access import ClusterGateways, NamespaceAccess
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels

if TYPE_CHECKING:
    from collections.abc import Iterator

    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport, TrafficReport
    from holdfast.control.controllers.reconcile import ClusterView


def finished_requests(
    report: TrafficReport, now: float, gateway: str = ""
) -> Iterator[FinishedRequests]:
    """Yield the requests for Services in a report that arrived at `now`, in Unix seconds."""
    start = now - max(report.period_ms, 1) / 1000
    for item in report.series:
        succeeded, failed = dict(item.succeeded_by_latency_ms), item.failed
        if item.service and (succeeded or failed or item.stalled or item.hanging):
            route = item.route
            backend = (item.service_namespace, item.service, item.controller, item.revision)
            labels = SeriesLabels(route.namespace, route.kind, route.name, *backend)
            yield FinishedRequests(
                labels,
                start,
                now,
                succeeded,
                failed,
                unreached=item.unreached,
                abandoned=item.abandoned,
                cancelled=item.cancelled,
                stalled=item.stalled,
                hanging=item.hanging,
                gateway=gateway,
                rejected=_rejected(item),
                missing=item.missing,
            )


def _rejected(item: SeriesReport) -> int:
    """HAProxy also logs a client error for a request whose client has left."""
    return max(0, item.by_status_class.get(4, 0) - item.abandoned - item.cancelled)


def excuse_denied(view: ClusterView, node: str, report: TrafficReport) -> None:
    """Count refused requests as unreached, in place, if policies deny this node's gateway."""
    for item in report.series:
        if item.refused and _is_denied(view, node, item):
            item.unreached, item.refused = item.unreached + item.refused, 0


def _is_denied(view: ClusterView, node_name: str, item: SeriesReport) -> bool:
    policies = view.list(network_policy.RESOURCE, item.service_namespace)
    pod = view.get("pods", item.service_namespace, item.refused_by.pod)
    node = view.get("nodes", "", node_name)
    if not (policies and pod and node) or pod.message.spec.nodeName == node_name:
        return False
    access = NamespaceAccess((entry.message for entry in policies), ClusterGateways(view, node))
    end = connectivity.pod_end(pod.message, {}, 6 if ":" in item.refused_by.address else 4)
    return access.decide(end, item.refused_by.port) is connectivity.GatewayAccess.DENIED

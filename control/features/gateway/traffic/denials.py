"""Tells the connections that a NetworkPolicy has reset from those that a pod has refused.

They look the same to a gateway. The routing table omits the pods that admit no gateway at all, but
an ipBlock can admit the gateways of only some nodes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.objects import network_policy
from holdfast.control.features.gateway.gateway_access import (
    ClusterGateways,
    NamespaceAccess,
)

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.traffic_pb2 import SeriesReport, TrafficReport
    from holdfast.control.controllers.reconcile import ClusterView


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

"""The labels, annotations and values that keep traffic close to the client, or choose its path.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


ZONE_LABEL = "topology.kubernetes.io/zone"
MODE_ANNOTATION = "service.kubernetes.io/topology-mode"
DEPRECATED_MODE_ANNOTATION = "service.kubernetes.io/topology-aware-hints"
PREFER_SAME_NODE = "PreferSameNode"
TRAFFIC_DISTRIBUTIONS = ("PreferClose", "PreferSameZone", PREFER_SAME_NODE)
"""The values of `spec.trafficDistribution`. PreferClose is the older name of PreferSameZone."""
TUNNEL_LABEL = "holdfast.dev/tunnel"
"""With the value "always", this label sends all of a Node's pod traffic through the tunnel."""
SOURCE_CLUSTER_LABEL = "multicluster.kubernetes.io/source-cluster"
"""On an imported EndpointSlice or an ExportedService: the member that it comes from."""
LOCAL_CLUSTER_ANNOTATION = "holdfast.dev/local-cluster"
"""On a derived Service: the source cluster whose endpoints are preferred."""


def zone_of(node: core.Node) -> str:
    """Return a node's zone, or "" if it has none."""
    return node.metadata.labels.get(ZONE_LABEL, "")


def has_auto_mode(service: core.Service) -> bool:
    """Return whether a Service asks for topology hints in proportion to the CPU of each zone.

    This takes precedence over `spec.trafficDistribution`.
    """
    annotations = service.metadata.annotations
    mode = annotations.get(DEPRECATED_MODE_ANNOTATION, annotations.get(MODE_ANNOTATION))
    return mode in ("Auto", "auto")

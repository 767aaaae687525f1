"""The names of the watch cache's indexes, shared by the kinds that declare them and their readers.

An index that only one new kind has can be named in that kind's module instead.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

NODE = "spec.nodeName"
"""Objects by the node that they belong to. Each node agent watches its own."""
SERVICE = "service"
"""EndpointSlices by the "namespace/name" of their Service."""
INVOLVED = "involved"
"""Events by the UID of the object that they are about."""
CLAIM = "claim"
"""Pods by the claims that they mount, and PersistentVolumes by the claim that they are reserved
for. The values are "namespace/name", or `FREE`."""
FREE = "-"
"""The value in the `CLAIM` index of a PersistentVolume that is not reserved."""
DATA_SOURCE = "data-source"
"""Claims by their data source. `claims.source_key` returns the values."""
NETWORK_REPORT = "network-report"
"""Nodes by their WireGuard keys, and under the following values if they report such faults."""
BROKEN_PATHS, POOL_PROBLEM, FAILED_PROBES = "broken-paths", "pool-problem", "failed-probes"
CSI_SIDECARS = "csi-helpers"
"""Workloads whose pods contain CSI sidecar containers, under the value "yes"."""
LEASE_NAME = "lease-name"
"""Leases by their name, across all namespaces."""
INGRESS_HOST = "host"
"""Ingresses by the hosts that they claim, with "*" for rules without a host. An exact host such as
"shop.example.com" is also listed under its domain, as ".example.com"."""

SERVICE_LABEL = "kubernetes.io/service-name"
"""The label of an EndpointSlice that names its Service."""


def node_name(message: Any) -> str:
    """Return the value in the `NODE` index of an object that has `spec.nodeName`."""
    return str(message.spec.nodeName)

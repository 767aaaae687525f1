"""The names of the Multi-Cluster Services API (KEP-1645), and of the objects that implement it.

Each ServiceImport has a derived Service without a selector. Its cluster IP is the ClusterSet IP,
and its EndpointSlices hold the endpoints of all exporting clusters. netproxy therefore needs no
other kinds to forward and resolve multi-cluster Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from hashlib import sha256
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service


GROUP = "multicluster.x-k8s.io"
VERSION = "v1beta1"
EXPORTS = f"serviceexports.{GROUP}"
IMPORTS = f"serviceimports.{GROUP}"
EXPORTED_SERVICES = "exportedservices.holdfast.dev"
DOMAIN = "clusterset.local"

SERVICE_NAME_LABEL = "multicluster.kubernetes.io/service-name"
"""On a derived Service and its EndpointSlices: the name of the ServiceImport."""

CLUSTER_INDEX = "cluster"
"""The cache index of ExportedServices by the exporting member."""
ENDPOINTS_MAX = 2000
"""The most endpoints of one Service that a cluster exports."""
SLICES_MAX = 200
"""The most EndpointSlices of one Service that a cluster exports."""

DERIVED_SUFFIX = "-clusterset"
"""The end of a derived Service's name."""
_NAME_MAX = 63
_BAD_STATUSES = {"Valid": "False", "Ready": "False", "Conflict": "True"}


def derived_name(name: str) -> str:
    """Return the name of the derived Service of the ServiceImport `name`."""
    if len(name) + len(DERIVED_SUFFIX) > _NAME_MAX:
        digest = short_digest(name)
        name = f"{name[: _NAME_MAX - len(DERIVED_SUFFIX) - len(digest) - 1]}-{digest}"
    return name + DERIVED_SUFFIX


def short_digest(text: str) -> str:
    """Return ten characters that stand for `text` in an object's name."""
    return sha256(text.encode()).hexdigest()[:10]


def import_name(service: Service) -> str:
    """Return the name of the ServiceImport that a Service is derived from, or "" if it is not."""
    name = service.metadata.labels.get(SERVICE_NAME_LABEL, "")
    return name if name and service.metadata.name == derived_name(name) else ""


def problems(content: dict[str, Any]) -> list[str]:
    """Return the messages of the bad conditions in a ServiceExport's or ServiceImport's JSON."""
    conditions = (content.get("status") or {}).get("conditions") or ()
    messages = (
        condition.get("message") or condition.get("reason", "")
        for condition in conditions
        if _BAD_STATUSES.get(condition.get("type"), "") == condition.get("status")
    )
    return list(dict.fromkeys(messages))


def copy_name(service: str, cluster: str) -> str:
    """Return the name of the local copy of another member's ExportedService."""
    return f"{service}.{cluster}"


def service_name(exported_name: str) -> str:
    """Return the Service's name for the name of an ExportedService, which may be a copy."""
    return exported_name.partition(".")[0]

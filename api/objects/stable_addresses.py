"""The annotations that give a headless Service one address, on which all ports lead to its pods.

The Service stays headless, so it gets the address in place, and its ports are never translated.
Whatever does not know the annotations, such as Kubernetes or a proxy of an earlier release,
resolves its name to the pods' own addresses. The registry allocates the address like a cluster IP.
Each node's netproxy forwards it, and answers with it in DNS.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

ANNOTATION = "holdfast.dev/stable-address"
"""On a headless Service with a selector: "true" asks for an address."""
ALLOCATED_ANNOTATION = "holdfast.dev/allocated-addresses"
"""The address of each of the Service's IP families, separated by commas. The registry writes it."""
PATH = f"metadata.annotations[{ANNOTATION}]"


def is_requested(service: core.Service) -> bool:
    """Return whether a Service asks for a stable address."""
    return service.metadata.annotations.get(ANNOTATION) == "true"


def allocated(service: core.Service) -> list[str]:
    """Return a Service's stable addresses, that of its primary IP family first."""
    if service.spec.clusterIP != "None" or not is_requested(service):
        return []
    text = service.metadata.annotations.get(ALLOCATED_ANNOTATION, "")
    return text.split(",", 2)[:2] if text else []


def service_ips(service: core.Service) -> list[str]:
    """Return all that a Service has from the Service ranges: cluster IPs or stable addresses."""
    return allocated(service) or [ip for ip in service.spec.clusterIPs if ip != "None"]


def validate(service: core.Service, errors: FieldErrors) -> None:
    """Validate the request of any Service."""
    value, spec = service.metadata.annotations.get(ANNOTATION), service.spec
    if value is not None:
        errors.one_of(PATH, value, ("true", "false"))
    if value != "true":
        return
    if spec.type != "ClusterIP" or spec.clusterIP != "None" or not spec.selector:
        errors.forbidden(PATH, "may only be set on a Service with a selector and `clusterIP: None`")
    if spec.sessionAffinity == "ClientIP":
        errors.forbidden("spec.sessionAffinity", f"may not be 'ClientIP' with {ANNOTATION}")
    if spec.internalTrafficPolicy == "Local":
        errors.forbidden("spec.internalTrafficPolicy", f"may not be 'Local' with {ANNOTATION}")

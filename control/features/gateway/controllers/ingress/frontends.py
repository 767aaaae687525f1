"""The Service, the two frontends and the two listeners that all Ingresses share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import INGRESS_SERVICE, SERVICE_LABEL, SETTINGS_NAMESPACE
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.host_ports import FROM_HOST_PORTS
from holdfast.api.rpc.v1.gateways_pb2 import Frontend, HttpListener, RoutingItem
from holdfast.control.controllers.reconcile import ClusterView, Decision
from holdfast.control.features.gateway.controllers.endpoints import SERVED, STARTING_REASONS
from holdfast.control.features.gateway.controllers.exposure import (
    ExposureRequest,
    address_problem,
    expose,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.control.cache import CacheEntry

HTTP_PORT, HTTPS_PORT = PORTS = (80, 443)
SERVICE_KEY = ("services", SETTINGS_NAMESPACE, INGRESS_SERVICE)
NAME = f"{SETTINGS_NAMESPACE}/{INGRESS_SERVICE}"
NO_ADDRESS, NOT_SERVED = "NoAddress", "NotServed"
"""The reasons of the Events that say why clients cannot reach an Ingress."""
FAILS_CLOSED_MARK = "holdfast.dev/gateway-fails-closed"
"""The annotation of that Service which `unprotected_ingresses` explains."""
_KIND = "Ingress"


def frontend_key(port: int) -> str:
    """Return the key of the frontend for a public port."""
    return f"ingress/frontend/{port}"


def listener_key(port: int) -> str:
    """Return the key of the listener for a public port."""
    return f"ingress/listener/{port}"


def reconcile_frontends(view: ClusterView, *, is_needed: bool) -> Decision:
    """Create or delete the Service, and put a frontend on each of its node ports."""
    ports = PORTS if is_needed else ()
    request = ExposureRequest(
        namespace=SETTINGS_NAMESPACE,
        name=INGRESS_SERVICE,
        kind=_KIND,
        ports=ports,
        annotations={FAILS_CLOSED_MARK: "true"},
    )
    exposure = expose(view, request)
    items = []
    for port, node_port in exposure.node_ports.items():
        frontend = Frontend(port=node_port, public_port=port, tls=port == HTTPS_PORT, ingress=True)
        items += [
            RoutingItem(key=frontend_key(port), frontend=frontend),
            RoutingItem(key=listener_key(port), listener=HttpListener(frontend=frontend_key(port))),
        ]
    return Decision(exposure.actions, routing=items)


def addresses_of(service: CacheEntry[Service] | None) -> list[tuple[str, str]]:
    """Return the Service's external addresses, each as an IP address and a host name."""
    if service is None or service.message.metadata.labels.get(SERVICE_LABEL) != _KIND:
        return []
    return [(item.ip, item.hostname) for item in service.message.status.loadBalancer.ingress]


def obstacles(entry: CacheEntry | None) -> dict[str, str]:
    """Return why clients cannot reach the Service, as the reasons of Events by their messages.

    The states through which every new Service passes are left out.
    """
    if entry is None:
        return {}
    service, reasons = entry.message, {}
    if service.metadata.labels.get(SERVICE_LABEL) != _KIND:
        return {
            f"The gateway needs the name of the Service {NAME}; delete that Service": NO_ADDRESS
        }
    # This condition is written after the pool's, so the message names both ways to an address.
    if not addresses_of(entry) and condition(service.status.conditions, FROM_HOST_PORTS):
        reasons[f"The Service {NAME} has no address. {address_problem(service)}"] = NO_ADDRESS
    served = condition(service.status.conditions, SERVED)
    if served is not None and served.reason not in STARTING_REASONS:
        reasons[served.message] = NOT_SERVED
    return reasons

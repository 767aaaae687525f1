"""The names by which objects refer to the built-in gateway.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace

CONTROLLER_NAME = "holdfast.dev/gateway"
"""The controller of the IngressClasses and GatewayClasses that the built-in gateway serves."""
CLASS_NAME = "holdfast"
"""The name of the IngressClass and of the GatewayClass that every cluster has."""

STALLED_MS = 5000
"""A request has stalled when its pod has sent no response headers for this long."""
NODE_LABEL = "holdfast.dev/gateway"
"""The label, with the value "true", of the nodes that may run a gateway. A node cannot set it."""
SERVICE_LABEL = "holdfast.dev/gateway-for"
"""The label of the Services through which clients reach the gateway: "Ingress" or "Gateway"."""

SETTINGS_NAMESPACE = "kube-system"
"""The namespace whose annotations hold the gateway's settings, and that has the Ingress Service."""
INGRESS_SERVICE = "holdfast-ingress"
HOST_PORTS_ANNOTATION = "holdfast.dev/gateway-host-ports"
"""The ports of the nodes that the gateway may take, such as "80,443"."""
SWITCH_ANNOTATION = "holdfast.dev/gateway"
"""With the value "off", the classes named `CLASS_NAME` are deleted and not created again."""

ISSUER_ANNOTATION = "holdfast.dev/certificate-issuer"
"""The annotation of an Ingress or Gateway that names the issuer of its certificates."""

GROUP = "gateway.networking.k8s.io"
GATEWAY_CLASSES = f"gatewayclasses.{GROUP}"
GATEWAYS = f"gateways.{GROUP}"
LISTENER_SETS = f"listenersets.{GROUP}"
HTTP_ROUTES = f"httproutes.{GROUP}"
GRPC_ROUTES = f"grpcroutes.{GROUP}"
TLS_ROUTES = f"tlsroutes.{GROUP}"
REFERENCE_GRANTS = f"referencegrants.{GROUP}"

ROUTE_RESOURCES = {
    "Ingress": "ingresses.networking.k8s.io",
    "HTTPRoute": HTTP_ROUTES,
    "GRPCRoute": GRPC_ROUTES,
    "TLSRoute": TLS_ROUTES,
}
"""The resources whose requests the gateway measures, by kind."""
REQUEST_RATE_METRIC = "requests-per-second"
"""The name under which autoscalers get the gateway's request rates."""


def validate_switch(text: str) -> None:
    """Raise ValueError unless the text is a value of `SWITCH_ANNOTATION`."""
    if text not in ("on", "off"):
        raise ValueError('must be "on" or "off"')


def is_switched_off(settings: Namespace) -> bool:
    """Return whether the kube-system namespace switches the built-in gateway off."""
    return settings.metadata.annotations.get(SWITCH_ANNOTATION) == "off"

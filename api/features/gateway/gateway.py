"""The names by which objects refer to the built-in gateway.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.labels import GATEWAY_SWITCH_ANNOTATION
from holdfast.api.objects.network_access import GATEWAY_SERVICE_LABEL

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace

CONTROLLER_NAME = "holdfast.dev/gateway"
"""The controller of the IngressClasses and GatewayClasses that the built-in gateway serves."""
CLASS_NAME = "holdfast"
"""The name of the IngressClass and of the GatewayClass that every cluster has."""

SERVICE_LABEL = GATEWAY_SERVICE_LABEL
"""The label of the Services through which clients reach the gateway: "Ingress" or "Gateway"."""

SETTINGS_NAMESPACE = "kube-system"
"""The namespace whose annotations hold the gateway's settings, and that has the Ingress Service."""
INGRESS_SERVICE = "holdfast-ingress"

ISSUER_ANNOTATION = "holdfast.dev/certificate-issuer"
"""The annotation of an Ingress or Gateway that names the issuer of its certificates."""
COMPRESSION_ANNOTATION = "holdfast.dev/compression"
"""Whether the gateway compresses the text responses of an Ingress or HTTPRoute."""
MAINTENANCE_ANNOTATION = "holdfast.dev/maintenance"
"""Whether the gateway answers the requests of an Ingress or HTTPRoute with its maintenance page."""
MAINTENANCE_ALLOW_ANNOTATION = "holdfast.dev/maintenance-allow"
"""The comma-separated address ranges that are served as usual during maintenance."""
SERVER_NAME_ANNOTATION = "holdfast.dev/send-server-name"
"""Whether the HTTPS backends of an Ingress get the host of their rule in the TLS handshake."""
CHALLENGE_ANNOTATION = "holdfast.dev/challenge-service"
"""The Service whose port 80 gets an Ingress's HTTP-01 challenges, apart from the gateway's own."""

GROUP = "gateway.networking.k8s.io"
GATEWAY_CLASSES = f"gatewayclasses.{GROUP}"
GATEWAYS = f"gateways.{GROUP}"
LISTENER_SETS = f"listenersets.{GROUP}"
HTTP_ROUTES = f"httproutes.{GROUP}"
GRPC_ROUTES = f"grpcroutes.{GROUP}"
TLS_ROUTES = f"tlsroutes.{GROUP}"
TCP_ROUTES = f"tcproutes.{GROUP}"
UDP_ROUTES = f"udproutes.{GROUP}"
BACKEND_TLS_POLICIES = f"backendtlspolicies.{GROUP}"
REFERENCE_GRANTS = f"referencegrants.{GROUP}"


def is_switched_off(settings: Namespace) -> bool:
    """Return whether the kube-system namespace switches the built-in gateway off."""
    return settings.metadata.annotations.get(GATEWAY_SWITCH_ANNOTATION) == "off"

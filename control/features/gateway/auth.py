"""The default roles for Gateway API."""

from __future__ import annotations

from holdfast.control.access.plugins import AccessRegistry

_ROLES = """
system:aggregated-gateway-api-reader > view
    read gateway.networking.k8s.io: gateways gateways/status grpcroutes grpcroutes/status
        httproutes httproutes/status listenersets listenersets/status referencegrants tlsroutes
        tlsroutes/status
system:aggregated-gateway-api-writer > edit
    write gateway.networking.k8s.io: gateways grpcroutes httproutes listenersets referencegrants
        tlsroutes
"""


def register(access: AccessRegistry) -> None:
    """Add the roles."""
    access.roles.append(_ROLES)

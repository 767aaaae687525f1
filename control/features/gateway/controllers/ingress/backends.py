"""Resolves the backends of an Ingress to ports of Services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference

if TYPE_CHECKING:
    from holdfast.api.networking.v1.networking_pb2 import IngressBackend
    from holdfast.control.features.gateway.controllers.ingress.inputs import IngressInputs

_H2C = "kubernetes.io/h2c"


class IngressBackendError(ValueError):
    """A backend cannot get requests. The message is the start of a sentence."""

    def __init__(self, reason: IngressReason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def resolve_backend(
    inputs: IngressInputs,
    namespace: str,
    backend: IngressBackend,
    protocol: BackendReference.Protocol.ValueType | None,
) -> BackendReference:
    """Return the reference for a backend. Raises IngressBackendError.

    Without a `protocol`, the port's `appProtocol` selects HTTP/1.1 or HTTP/2.
    """
    if backend.HasField("resource"):
        resource = f'{backend.resource.kind} "{backend.resource.name}"'
        message = f"The backend {resource} is not supported, because it is not a Service"
        raise IngressBackendError(IngressReason.UNSUPPORTED_BACKEND, message)
    name, wanted = backend.service.name, backend.service.port
    service = inputs.get("services", namespace, name)
    if service is None:
        message = f'The Service "{name}" does not exist'
        raise IngressBackendError(IngressReason.BACKEND_NOT_FOUND, message)
    if service.spec.type == "ExternalName":
        message = f'The Service "{name}" has the type ExternalName, which is not supported'
        raise IngressBackendError(IngressReason.UNSUPPORTED_BACKEND, message)
    for port in service.spec.ports:
        is_wanted = port.name == wanted.name if wanted.name else port.port == wanted.number
        if is_wanted and port.protocol == "TCP":
            if protocol is None:
                is_h2c = port.appProtocol == _H2C
                protocol = BackendReference.H2C if is_h2c else BackendReference.HTTP1
            return BackendReference(
                namespace=namespace, service=name, port=port.port, protocol=protocol
            )
    message = f'The Service "{name}" has no TCP port {wanted.name or wanted.number}'
    raise IngressBackendError(IngressReason.BACKEND_NOT_FOUND, message)

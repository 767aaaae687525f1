"""The Usage service, which reports resource usage for `holdfast top`."""

from __future__ import annotations

from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.usage import UsageHandler

NAME = "holdfast.api.rpc.v1.Usage"


class UsageService:
    """Implements holdfast.api.rpc.v1.Usage."""

    def __init__(
        self,
        usage: UsageHandler,
        authenticate: Authenticate,
        flow_control: FlowController | None = None,
    ) -> None:
        """`flow_control` is shared by all services. If it is None, the service creates its own."""
        self._flow_control = flow_control or FlowController()
        self._usage = usage
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        method = flow_controlled(self._flow_control, self._usage.list, attributes=_attributes)
        handler = unary("Usage/List", self._authenticate, wire.UsageRequest, method)
        return ServiceHandler(NAME, {"List": handler})


def _attributes(request: wire.UsageRequest) -> AccessAttributes:
    return AccessAttributes("list", f"{request.resource}.metrics.k8s.io", request.namespace)

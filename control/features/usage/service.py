"""The UsageHistory service, for `holdfast top --since`, `top --advice` and the dashboard."""

from __future__ import annotations

import grpc

from holdfast.api.rpc.v1 import usage_history_pb2 as wire
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.features.usage.queries import POD_METRICS, UsageHistoryHandler
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController

NAME = "holdfast.api.rpc.v1.UsageHistory"


def handler(
    history: UsageHistoryHandler, authenticate: Authenticate, flow_control: FlowController
) -> grpc.GenericRpcHandler:
    """Return the handler to register with the gRPC server."""
    query = flow_controlled(flow_control, history.query, attributes=_attributes)
    advise = flow_controlled(flow_control, history.advise, attributes=_attributes)
    methods = {
        "Query": unary("UsageHistory/Query", authenticate, wire.UsageHistoryRequest, query),
        "Advise": unary("UsageHistory/Advise", authenticate, wire.UsageAdviceRequest, advise),
    }
    return grpc.method_handlers_generic_handler(NAME, methods)


def _attributes(request: wire.UsageHistoryRequest | wire.UsageAdviceRequest) -> AccessAttributes:
    if request.resource == "nodes":
        return AccessAttributes("list", "nodes.metrics.k8s.io", "")
    return AccessAttributes("list", POD_METRICS, request.namespace)

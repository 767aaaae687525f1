"""The lines in which HAProxy reports finished requests."""

from __future__ import annotations

from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint, BackendReference, RouteOwner
from holdfast.gateway.dataplane import RequestTarget
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator


def owner(name: str) -> RouteOwner:
    return RouteOwner(kind="Ingress", namespace="shop", name=name)


def target_of(token: bytes) -> RequestTarget:
    """Read "ROUTE/POD". The pod's controller is named after its first letter."""
    route, _, pod = token.decode().partition("/")
    if route == "-":
        return RequestTarget(None, None, None)
    endpoint = BackendEndpoint(pod=pod, controller=f"ReplicaSet/{pod[0]}")
    return RequestTarget(owner(route), BackendReference(namespace="shop", service="web"), endpoint)


def line(token: str = "web/a1", status: int = 200, ms: int = 3, path: bytes = b"/") -> bytes:
    return f"{token} {status} {ms} 12 192.0.2.7 GET shop.example ab ".encode() + path


def parts() -> tuple[RequestAggregator, AccessLog]:
    log = AccessLog(target_of)
    return RequestAggregator(target_of, log), log

"""The NodeMetrics service, through which a follower fetches a node's metrics for its caller."""

from __future__ import annotations

from holdfast.api.identity import Identity
from holdfast.api.rpc.v1.node_metrics_pb2 import NodeMetricsReply
from holdfast.api.rpc.v1.sessions_pb2 import NodeMetricsRequest
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.rpc.interceptors import Authenticate, unary
from holdfast.control.verbs import node_metrics
from holdfast.control.verbs.streams import PodStreams

NAME = "holdfast.api.rpc.v1.NodeMetrics"


class NodeMetricsService:
    """Implements holdfast.api.rpc.v1.NodeMetrics. Flow control counts each call as a stream."""

    def __init__(self, streams: PodStreams, authenticate: Authenticate) -> None:
        self._streams = streams
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        get = unary("NodeMetrics/Get", self._authenticate, NodeMetricsRequest, self._get)
        return ServiceHandler(NAME, {"Get": get})

    async def _get(self, request: NodeMetricsRequest, identity: Identity) -> NodeMetricsReply:
        gzipped = await node_metrics.fetch(self._streams, request, identity)
        return NodeMetricsReply(gzipped_text=gzipped)

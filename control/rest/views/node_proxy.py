"""Serve the proxy subresource of a Node, which in Kubernetes reaches the kubelet.

Holdfast's node agents serve no HTTP, so the control node answers for them: the node's health, its
metrics, its pods, their resource usage and their logs. Besides permission for `nodes/proxy`, the
caller needs permission to read the pods, usage or logs that it asks for.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import conditions
from holdfast.api.rpc.v1.node_metrics_pb2 import NodeMetricsReply
from holdfast.api.rpc.v1.sessions_pb2 import NodeMetricsRequest
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.messages import TEXT, RestRequest, RestResponse, UpgradeResponse
from holdfast.control.rest.objects import ResourceRequest, not_allowed
from holdfast.control.rest.streams.proxy import ProxyTargets
from holdfast.control.rest.views.metrics import MetricsApiHandler
from holdfast.control.verbs import node_metrics
from holdfast.control.verbs.streams import PodStreams
from holdfast.system.metrics import exposition, kubelet

Dispatch = Callable[[RestRequest], Awaitable[RestResponse | UpgradeResponse]]
_SERVED_PATHS = (
    "healthz, pods, runningpods, stats/summary, metrics, metrics/cadvisor, metrics/resource"
    " and containerLogs/NAMESPACE/POD/CONTAINER"
)
_GET_METRICS = "/holdfast.api.rpc.v1.NodeMetrics/Get"


class NodeProxyHandler:
    """Emulates the kubelet's HTTP endpoints."""

    def __init__(
        self,
        targets: ProxyTargets,
        metrics: MetricsApiHandler,
        streams: PodStreams,
        leader: LeaderClient,
    ) -> None:
        self._streams = streams
        self._leader = leader
        self._targets = targets
        self._metrics = metrics

    async def handle(
        self, asked: ResourceRequest, dispatch: Dispatch
    ) -> RestResponse | UpgradeResponse:
        """Answer the node proxy request `asked`. Raises ApiError.

        `dispatch` handles another request as the same caller.
        """
        request, name = asked.request, asked.target.name
        if request.method != "GET":
            raise not_allowed(request, asked.target)
        node = self._targets.node(asked.identity, name)
        path = request.path.partition(f"/{name}/proxy")[2].strip("/")
        name = node.metadata.name
        match path.split("/"):
            case ["healthz"]:
                if not conditions.is_true(node.status.conditions, "Ready"):
                    raise ApiError(Reason.UNAVAILABLE, f'node "{name}" is not Ready', "nodes", name)
                return RestResponse(b"ok", TEXT)
            case ["pods" | "runningpods"]:
                phase = ",status.phase=Running" if path == "runningpods" else ""
                node_query = {"fieldSelector": [f"spec.nodeName={name}{phase}"]}
                return await dispatch(
                    dataclasses.replace(request, path="/api/v1/pods", query=node_query)
                )
            case _ if f"/{path}" in kubelet.PATHS:
                return await self._scrape(asked, NodeMetricsRequest(node=name, path=f"/{path}"))
            case ["stats", "summary"]:
                return await self._metrics.summary(asked, name)
            case ["containerLogs", namespace, pod, container]:
                path = f"/api/v1/namespaces/{namespace}/pods/{pod}/log"
                query = dict(request.query) | {"container": [container]}
                return await dispatch(dataclasses.replace(request, path=path, query=query))
        message = f"the node proxy serves {_SERVED_PATHS}, not {path[:80] or '/'}"
        raise ApiError(Reason.NOT_FOUND, message, "nodes", name)

    async def _scrape(self, asked: ResourceRequest, request: NodeMetricsRequest) -> RestResponse:
        """Return a node's metrics. A follower asks the leader, which has the node's session."""
        if asked.release_seats is not None:
            asked.release_seats()  # A slow node must not keep other requests waiting.
        try:
            gzipped = await node_metrics.fetch(self._streams, request, asked.identity)
        except ApiError as error:
            if error.reason is not Reason.NOT_LEADER:
                raise
            credentials = asked.request.credentials
            reply = await self._leader.call(_GET_METRICS, request, NodeMetricsReply, credentials)
            gzipped = reply.gzipped_text
        return RestResponse(await node_metrics.decompress(gzipped), exposition.CONTENT_TYPE)

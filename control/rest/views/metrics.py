"""Serve the metrics API (metrics.k8s.io/v1beta1), from which `kubectl top` reads resource usage.

Only the leader has the data, so a follower asks the leader. A parameter called `asked` is the
client's request, and a `wire.Used` message is the usage of one node, pod or container.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import orjson

from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.control.rest import negotiation
from holdfast.control.rest.documents import reencode
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.messages import RestResponse
from holdfast.control.rest.objects import ResourceRequest, not_allowed
from holdfast.control.sessions.pod_metrics import USAGE_S
from holdfast.control.verbs.usage import UsageHandler

_LIST = "/holdfast.api.rpc.v1.Usage/List"


class MetricsApiHandler:
    """Handles metrics API requests. `clock` returns Unix seconds."""

    def __init__(
        self, usage: UsageHandler, leader: LeaderClient, clock: Callable[[], float]
    ) -> None:
        self._usage = usage
        self._leader = leader
        self._clock = clock

    async def handle(self, asked: ResourceRequest) -> RestResponse:
        """Return the usage of one node or pod, or of all that are selected. Raises ApiError."""
        request, target = asked.request, asked.target
        if request.method != "GET" or request.flag("watch"):
            raise not_allowed(request, target)
        media_type = negotiation.negotiate(request.headers.get("Accept", ""))
        fields = (
            f"metadata.name={target.name}" if target.name else request.parameter("fieldSelector")
        )
        reply = await self._list_usage(
            asked,
            wire.UsageRequest(
                resource=target.kind.plural,
                namespace=target.namespace,
                label_selector=request.parameter("labelSelector"),
                field_selector=fields,
            ),
        )
        head = {"kind": target.kind.kind, "apiVersion": target.kind.api_version}
        timestamp = _format_time(self._clock())
        items = [
            head | _metrics(used, timestamp) for used in reply.items if used.HasField("amounts")
        ]
        if not target.name:
            tree = {**head, "kind": target.kind.list_kind, "metadata": {}, "items": items}
        elif items:
            tree = items[0]
        elif reply.items:  # The object exists, and `unknown` says why it has no usage.
            reason = reply.items[0].unknown
            raise ApiError(Reason.NOT_FOUND, reason, target.kind.resource, target.name)
        else:
            raise not_found(target.kind.resource, target.name)
        pretty = request.flag("pretty")
        data = reencode(orjson.dumps(tree), media_type.encoding, pretty=pretty)
        return RestResponse(data, str(media_type.encoding))

    async def summary(self, resource_request: ResourceRequest, node: str) -> RestResponse:
        """Return the usage of a node and its pods in the format of the kubelet's stats/summary."""
        node_request = wire.UsageRequest(resource="nodes", field_selector=f"metadata.name={node}")
        pods_request = wire.UsageRequest(resource="pods", field_selector=f"spec.nodeName={node}")
        timestamp = _format_time(self._clock())
        nodes = await self._list_usage(resource_request, node_request)
        (node_usage,) = nodes.items or [wire.Used(name=node)]
        pod_stats = [
            {
                "podRef": {"name": used.name, "namespace": used.namespace},
                **_stats(used.amounts, timestamp),
                "containers": [
                    {"name": container.name, **_stats(container.amounts, timestamp)}
                    for container in used.containers
                ],
            }
            for used in (await self._list_usage(resource_request, pods_request)).items
            if used.HasField("amounts")
        ]
        tree = {
            "node": {"nodeName": node, **node_stats(node_usage, timestamp)},
            "pods": pod_stats,
        }
        return RestResponse(orjson.dumps(tree))

    async def _list_usage(
        self, resource_request: ResourceRequest, message: wire.UsageRequest
    ) -> wire.UsageReply:
        with tolerating(Reason.NOT_LEADER):
            return await self._usage.list(message, resource_request.identity)
        credentials = resource_request.request.credentials
        reply: wire.UsageReply = await self._leader.call(
            _LIST, message, wire.UsageReply, credentials
        )
        return reply


def _metrics(usage: wire.Used, timestamp: str) -> dict[str, Any]:
    """Return a NodeMetrics or PodMetrics object, without its apiVersion and kind."""
    metadata = {"name": usage.name, "creationTimestamp": timestamp}
    if usage.namespace:
        metadata["namespace"] = usage.namespace
    tree: dict[str, Any] = {"metadata": metadata, "timestamp": timestamp, "window": f"{USAGE_S:g}s"}
    if not usage.namespace:
        return tree | {"usage": _usage(usage.amounts)}
    containers = [
        {"name": container.name, "usage": _usage(container.amounts)}
        for container in usage.containers
    ]
    return tree | {"containers": containers}


def _usage(amounts: wire.Amounts) -> dict[str, str]:
    return {"cpu": f"{amounts.cpu_micros}u", "memory": f"{amounts.memory_bytes >> 10}Ki"}


def _stats(amounts: wire.Amounts, timestamp: str) -> dict[str, Any]:
    return {
        "cpu": {"time": timestamp, "usageNanoCores": amounts.cpu_micros * 1000},
        "memory": {"time": timestamp, "workingSetBytes": amounts.memory_bytes},
    }


def node_stats(usage: wire.Used, timestamp: str) -> dict[str, Any]:
    """Return a node's `cpu` and `memory` for stats/summary.

    If the node reports totals, the time is that of their measurement instead of `timestamp`,
    because clients compute rates from it.
    """
    if not usage.HasField("totals"):
        return _stats(usage.amounts, timestamp)
    totals = usage.totals
    stats = _stats(usage.amounts, _format_time(totals.measured_at))
    stats["cpu"]["usageCoreNanoSeconds"] = totals.cpu_ns
    stats["memory"] |= {"usageBytes": totals.memory_bytes, "rssBytes": totals.rss_bytes}
    return stats


def _format_time(unix_s: float) -> str:
    return datetime.fromtimestamp(unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")

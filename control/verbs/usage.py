"""List the resource usage of nodes and pods, as their agents last reported it.

The data is kept in the node sessions (each agent's long-lived stream to the leader), so only the
leader has it, and it disappears with the session. A node's report counts only for pods bound to
that node. Requests are authorized as the resources of Kubernetes' metrics API, nodes.metrics.k8s.io
and pods.metrics.k8s.io.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.cache import Cache
from holdfast.control.verbs.read import iterate_in_slices
from holdfast.control.verbs.selection import RequestSelection
from holdfast.control.verbs.verbs import RequireLeader, always_leader

GROUP = "metrics.k8s.io"


class UsageReporter(Protocol):
    """A node session. `usage` is its latest report, or None if it has sent none."""

    @property
    def usage(self) -> wire.NodeUsage | None: ...


class UsageReporters(Protocol):
    """Looks up open node sessions by node name."""

    def get(self, node: str, /) -> UsageReporter | None: ...


class UsageHandler:
    """Handles usage requests."""

    def __init__(
        self, cache: Cache, sessions: UsageReporters, require: RequireLeader = always_leader
    ) -> None:
        """`require` raises ApiError unless this control node is the leader."""
        self._cache = cache
        self._sessions = sessions
        self._require = require

    async def list(self, request: wire.UsageRequest, identity: Identity) -> wire.UsageReply:
        """Return the usage of the nodes or running pods that match. Raises ApiError."""
        await self._require()
        if request.resource not in ("nodes", "pods"):
            text = f'usage is reported only for nodes and pods, not for "{request.resource}"'
            raise ApiError(Reason.BAD_REQUEST, text)
        selection = RequestSelection(request, self._cache)
        resource, namespace = f"{request.resource}.{GROUP}", selection.namespace
        authorize(identity, "list", resource, namespace=namespace, view=self._cache)
        entries = self._cache.candidates(request.resource, selection.namespace, selection.required)
        reply = wire.UsageReply()
        usage_index = _UsageIndex(self._sessions)
        async for entry in iterate_in_slices(entries):
            if not selection.selects(entry):
                continue
            if request.resource == "nodes":
                usage_index.fill_node(reply.items.add(name=entry.key.name), entry.message)
            elif entry.message.status.phase == "Running":
                used = reply.items.add(namespace=entry.key.namespace, name=entry.key.name)
                usage_index.fill_pod(used, entry.message)
        return reply


class _UsageIndex:
    """The usage reports for one request, with each node's pods indexed by UID."""

    def __init__(self, sessions: UsageReporters) -> None:
        self._get_session = sessions.get
        self._pods: dict[str, Mapping[str, wire.PodUsage]] = {}

    def fill_node(self, usage_item: wire.Used, node: core.Node) -> None:
        """Fill in the reply item `usage_item` with a node's usage.

        If there is none, set the item's `unknown` field to the reason.
        """
        usage = self._usage(node.metadata.name)
        if usage is None:
            usage_item.unknown = self._explain_no_usage(node.metadata.name)
            return
        usage_item.amounts.CopyFrom(usage.amounts)
        if usage.HasField("totals"):
            usage_item.totals.CopyFrom(usage.totals)

    def fill_pod(self, usage_item: wire.Used, pod: core.Pod) -> None:
        """Fill in the reply item `usage_item` with a pod's usage, like `fill_node`."""
        node = pod.spec.nodeName
        pods = self._pods.get(node)
        if pods is None:
            usage = self._usage(node)
            pods = {} if usage is None else {pod_usage.uid: pod_usage for pod_usage in usage.pods}
            self._pods[node] = pods
        pod_usage = pods.get(pod.metadata.uid)
        if pod_usage is None:
            usage_item.unknown = self._explain_no_usage(node)
            return
        usage_item.amounts.CopyFrom(pod_usage.amounts)
        usage_item.containers.MergeFrom(pod_usage.containers)

    def _usage(self, node: str) -> wire.NodeUsage | None:
        session = self._get_session(node)
        return None if session is None else session.usage

    def _explain_no_usage(self, node: str) -> str:
        """Explain why a node has reported no usage for itself or for one of its pods."""
        session = self._get_session(node)
        if session is None:
            return f'node "{node}" is not connected'
        if session.usage is None:
            return f'node "{node}" has not reported its usage yet'
        return f'node "{node}" has not measured it yet'

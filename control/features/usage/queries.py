"""Answer requests for usage history and for advice, from the histories that the nodes keep.

Both are authorized as listing nodes.metrics.k8s.io or pods.metrics.k8s.io. Advice also shows parts
of workloads, so it covers only the kinds that the caller may read. A node's reply is matched to its
request by position, so the node cannot name any other pod or node.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from holdfast.api import selectors
from holdfast.api.core.v1.core_pb2 import Container, PodTemplateSpec
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.features.usage import rings
from holdfast.api.features.usage.rings import Aggregation, TimeGrid
from holdfast.api.identity import Identity
from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1 import usage_history_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.audit import recording
from holdfast.control.cache import Cache
from holdfast.control.features.usage import advice
from holdfast.control.features.usage.ledger import PodPlacement, UsageLedger, placement_of
from holdfast.control.features.usage.node_queries import AskNode, ask_nodes
from holdfast.control.timeslice import Slices
from holdfast.control.verbs.verbs import RequireLeader, always_leader

POINTS_DEFAULT = 120
POINTS_MAX = 1440
REPLY_POINTS_MAX = 100_000
"""The most items of a reply, times their points."""
ITEMS_MAX = 2000
"""The most nodes, pods or workloads of a reply."""
POD_METRICS = "pods.metrics.k8s.io"
WORKLOAD_KINDS = {
    "cronjobs.batch": "CronJob",
    "daemonsets.apps": "DaemonSet",
    "deployments.apps": "Deployment",
    "jobs.batch": "Job",
    "replicasets.apps": "ReplicaSet",
    "replicationcontrollers": "ReplicationController",
    "statefulsets.apps": "StatefulSet",
}
_ADVISED = ("cronjobs.batch", "daemonsets.apps", "deployments.apps", "statefulsets.apps")
"""The workloads that get advice unless the request names a resource."""

_Key = tuple[str, str]
"""The namespace and name of an item. Both are empty for a sum."""
_Groups = dict[str, dict[_Key, list[str]]]
"""The UIDs of pods, by node and item."""


class UsageHistoryHandler:
    """Handles the requests of the UsageHistory service. Its methods raise ApiError."""

    def __init__(
        self,
        cache: Cache,
        ledger: UsageLedger | None,
        ask: AskNode,
        clock: Callable[[], float],
        require: RequireLeader = always_leader,
    ) -> None:
        """`ledger` is None if the history is switched off. `clock` returns Unix seconds."""
        self._cache = cache
        self._optional_ledger = ledger
        self._ask = ask
        self._clock = clock
        self._require = require

    @property
    def _ledger(self) -> UsageLedger:
        if self._optional_ledger is None:
            raise ApiError(Reason.BAD_REQUEST, "the control node runs with --no-usage-history")
        return self._optional_ledger

    async def query(
        self, request: wire.UsageHistoryRequest, identity: Identity
    ) -> wire.UsageHistoryReply:
        """Return the series of the selected nodes or pods, or their sum."""
        await self._require()
        if request.resource == "nodes":
            self._authorize(identity, "nodes.metrics.k8s.io", "")
        else:
            self._authorize(identity, POD_METRICS, request.namespace)
        _check_query(request)
        points_max = min(request.points_max or POINTS_DEFAULT, POINTS_MAX)
        grid, slices = rings.grid_until(self._clock(), request.since_s, points_max), Slices()
        reply = wire.UsageHistoryReply(start_time=grid.start, step_s=grid.step_s)
        pods: list[PodPlacement] = []
        if request.resource == "nodes":
            groups = await self._node_groups(request, slices)
        else:
            pods = await self._select_pods(request, identity, grid.start, slices)
            groups = await _group(pods, slices, _sum_key if request.sum else _pod_key)
        items_max = min(REPLY_POINTS_MAX // grid.points, ITEMS_MAX)
        keys = await _limit(groups, items_max, reply.warnings, slices)
        items = {key: reply.items.add(namespace=key[0], name=key[1]) for key in keys}

        async def on_reply(node: str, node_reply: wire.NodeHistoryReply) -> None:
            for key, series in zip(groups[node], node_reply.series, strict=False):
                _merge(items[key], series, grid.points, is_sum=request.sum)
                await slices.pause()

        template = wire.NodeHistoryRequest(
            start_time=grid.start, step_s=grid.step_s, points=grid.points, sum=request.sum
        )
        requests = await _node_requests(template, groups, slices)
        reply.warnings.extend(await ask_nodes(self._ask, requests, on_reply, self._clock))
        if request.sum and items and not (request.resource == "pods" and request.name):
            await self._add_requests(reply.items[0], pods, grid, slices)
        elif request.resource != "nodes" and not request.sum:
            for item in reply.items:
                item.deleted = self._cache.get("pods", item.namespace, item.name) is None
        return reply

    async def advise(
        self, request: wire.UsageAdviceRequest, identity: Identity
    ) -> wire.UsageAdviceReply:
        """Return suggested requests for the containers of the selected workloads."""
        await self._require()
        self._authorize(identity, POD_METRICS, request.namespace)
        reply, slices = wire.UsageAdviceReply(), Slices()
        workloads = await self._select_workloads(request, identity, slices)
        keys = sorted(workloads)[:ITEMS_MAX]
        if len(workloads) > ITEMS_MAX:
            reply.warnings.append(_truncated(ITEMS_MAX, len(workloads)))
        observed: dict[_Key, dict[str, advice.ObservedUsage]] = {}
        for key in keys:
            observed[key] = {
                item.name: advice.ObservedUsage() for item in _containers(workloads[key])
            }
            await slices.pause()

        def workload_key(pod: PodPlacement) -> _Key | None:
            candidates = ((pod.namespace, pod.workload), (pod.namespace, pod.controller))
            return next((key for key in candidates if key in observed), None)

        pods = await self._pods(request.namespace, self._clock() - rings.DAY_S, slices)
        groups = await _group(pods, slices, workload_key)

        async def on_reply(node: str, node_reply: wire.NodeHistoryReply) -> None:
            asked = list(groups[node])
            for item in node_reply.observations:
                if item.group < len(asked) and (
                    usage := observed[asked[item.group]].get(item.name)
                ):
                    usage.add(item)
                await slices.pause()

        requests = await _node_requests(wire.NodeHistoryRequest(observe=True), groups, slices)
        reply.warnings.extend(await ask_nodes(self._ask, requests, on_reply, self._clock))
        for key in keys:
            kind, _, name = key[1].partition("/")
            item = reply.items.add(namespace=key[0], kind=kind, name=name)
            for container in _containers(workloads[key]):
                item.containers.append(
                    advice.advise(item, container, observed[key][container.name])
                )
            await slices.pause()
        return reply

    def _authorize(self, identity: Identity, resource: str, namespace: str) -> None:
        recording.record_read("list", resource, namespace)
        authorize(identity, "list", resource, namespace=namespace, view=self._cache)

    async def _node_groups(self, request: wire.UsageHistoryRequest, slices: Slices) -> _Groups:
        if request.name and self._cache.get("nodes", "", request.name) is None:
            raise not_found("nodes", request.name)
        selector = selectors.parse_labels(request.label_selector)
        groups: _Groups = {}
        for entry in self._cache.list("nodes"):
            name = entry.key.name
            if request.name in ("", name) and selector.matches(entry.message.metadata.labels):
                groups[name] = {("", "" if request.sum else name): []}
            await slices.pause()
        return groups

    async def _pods(self, namespace: str, since: float, slices: Slices) -> list[PodPlacement]:
        """Return the pods that exist, and those that were deleted after `since`.

        Those of an earlier namespace of the same name are left out, as its owners may differ.
        """
        # Both are read before the first pause, so that a pod is in exactly one of them.
        deleted, entries = list(self._ledger.deleted_pods), self._cache.list("pods", namespace)
        pods = []
        for old in deleted:
            if old.deleted_at > since and namespace in ("", old.namespace):
                current = self._cache.get("namespaces", "", old.namespace)
                if current is None or current.created < old.deleted_revision:
                    pods.append(old)
                await slices.pause()
        for entry in entries:
            if pod := placement_of(entry.message):
                pods.append(pod)
            await slices.pause()
        return pods

    async def _select_pods(
        self, request: wire.UsageHistoryRequest, identity: Identity, since: float, slices: Slices
    ) -> list[PodPlacement]:
        selector = selectors.parse_labels(request.label_selector)
        kind, name = WORKLOAD_KINDS.get(request.resource), request.name

        def is_selected(pod: PodPlacement) -> bool:
            if kind is None:
                return name in ("", pod.name)
            owners = (pod.controller, pod.workload)
            if name:
                return f"{kind}/{name}" in owners
            return any(owner.startswith(f"{kind}/") for owner in owners)

        pods = []
        for pod in await self._pods(request.namespace, since, slices):
            if is_selected(pod) and selector.matches(pod.labels):
                pods.append(pod)
            await slices.pause()
        if name and not pods:
            resource, namespace = request.resource, request.namespace
            if kind is not None:  # Pod metrics do not reveal whether an idle workload exists.
                authorize(
                    identity, "get", resource, namespace=namespace, name=name, view=self._cache
                )
            if self._cache.get(resource, namespace, name) is None:
                raise not_found(resource, name)
        return pods

    async def _select_workloads(
        self, request: wire.UsageAdviceRequest, identity: Identity, slices: Slices
    ) -> dict[_Key, Any]:
        """Return each workload's pod template, by namespace and "Kind/name"."""
        namespace, name = request.namespace, request.name
        if (request.resource or name) and request.resource not in WORKLOAD_KINDS:
            message = f'resource must be that of a workload, not "{request.resource}"'
            raise ApiError(Reason.BAD_REQUEST, message)
        templates = {}
        for resource in (request.resource,) if request.resource else _ADVISED:
            try:
                verb = "get" if name else "list"
                authorize(
                    identity, verb, resource, namespace=namespace, name=name, view=self._cache
                )
            except ApiError:
                if request.resource:
                    raise
                continue
            named = self._cache.get(resource, namespace, name) if name else None
            if name and named is None:
                raise not_found(resource, name)
            for entry in [named] if named else self._cache.list(resource, namespace):
                spec = entry.message.spec
                spec = spec.jobTemplate.spec if resource == "cronjobs.batch" else spec
                workload = f"{WORKLOAD_KINDS[resource]}/{entry.key.name}"
                templates[entry.key.namespace, workload] = spec.template
                await slices.pause()
        return templates

    async def _add_requests(
        self, item: wire.UsageSeries, pods: Iterable[PodPlacement], grid: TimeGrid, slices: Slices
    ) -> None:
        """Add the requests to the pods' controllers. Gateways do not count them by pod."""
        history = self._ledger.requests
        totals, failures = [0.0] * grid.points, [0.0] * grid.points
        counted = set()
        for pod in pods:
            key = (pod.namespace, pod.controller)
            if key in history and key not in counted:
                counted.add(key)
                namespace = self._cache.get("namespaces", "", pod.namespace)
                since = namespace.message.metadata.creationTimestamp.seconds if namespace else 0
                for index, total, failed in history.counts(key, grid, since):
                    totals[index] += total
                    failures[index] += failed
            await slices.pause()
        if counted:
            item.requests_s.extend(history.rates(totals, grid, self._clock()))
            item.errors_s.extend(history.rates(failures, grid, self._clock()))


def _check_query(request: wire.UsageHistoryRequest) -> None:
    if request.resource not in ("nodes", "pods", *WORKLOAD_KINDS):
        message = f'usage is kept for nodes, pods and workloads, not for "{request.resource}"'
    elif not 0 < request.since_s <= rings.DAY_S:
        message = f"since_s must be between 1 and {rings.DAY_S}"
    elif request.name and not request.namespace and request.resource != "nodes":
        message = "a name requires a namespace"
    else:
        return
    raise ApiError(Reason.BAD_REQUEST, message)


def _sum_key(_pod: PodPlacement) -> _Key:
    return "", ""


def _pod_key(pod: PodPlacement) -> _Key:
    return pod.namespace, pod.name


def _containers(template: PodTemplateSpec) -> list[Container]:
    sidecars = [item for item in template.spec.initContainers if item.restartPolicy == "Always"]
    return [*template.spec.containers, *sidecars]


async def _group(
    pods: Iterable[PodPlacement], slices: Slices, key_of: Callable[[PodPlacement], _Key | None]
) -> _Groups:
    groups: _Groups = defaultdict(lambda: defaultdict(list))
    seen = set()  # After a restart, the store may replay a deletion that is already recorded.
    for pod in pods:
        if pod.uid not in seen and (key := key_of(pod)) is not None:
            seen.add(pod.uid)
            groups[pod.node][key].append(pod.uid)
        await slices.pause()
    return groups


async def _limit(groups: _Groups, items_max: int, warnings: Any, slices: Slices) -> list[_Key]:
    """Return the first items in order, and remove the others from `groups` with a warning."""
    keys: list[_Key] = []
    every_key: set[_Key] = set()
    for node_groups in groups.values():
        keys += node_groups.keys() - every_key
        every_key.update(node_groups)
        if len(keys) > 2 * items_max:  # One sort of all keys would take too long.
            keys = sorted(keys)[:items_max]
        await slices.pause()
    keys = sorted(keys)[:items_max]
    if len(every_key) > items_max:
        warnings.append(_truncated(items_max, len(every_key)))
        for node in list(groups):
            groups[node] = {key: uids for key, uids in groups[node].items() if key <= keys[-1]}
            if not groups[node]:
                del groups[node]
            await slices.pause()
    return keys


def _truncated(shown: int, total: int) -> str:
    return f"only the first {shown} of {total} are shown; select fewer"


async def _node_requests(
    template: wire.NodeHistoryRequest, groups: _Groups, slices: Slices
) -> dict[str, wire.NodeHistoryRequest]:
    requests = {}
    for node, node_groups in groups.items():
        request = requests[node] = copy_of(template)
        for uids in filter(None, node_groups.values()):
            request.groups.add(uids=uids)
        await slices.pause()
    return requests


def _merge(item: wire.UsageSeries, series: wire.UsageSeries, points: int, *, is_sum: bool) -> None:
    """Add a node's series to an item. Pods with the same name succeed each other."""
    for name, aggregation in rings.USAGE_COLUMNS.items():
        new: Sequence[float] = getattr(series, name)
        if len(new) != points:
            continue
        adds_up = is_sum or aggregation is Aggregation.COUNT
        merged = list(getattr(item, name)) or [math.nan] * points
        for index, value in enumerate(new):
            if 0 <= value < math.inf:
                old = merged[index]
                if math.isnan(old):
                    merged[index] = value
                else:
                    merged[index] = old + value if adds_up else max(old, value)
        getattr(item, name)[:] = merged

"""Validate and authorize a log search, and run it on the leader.

A search of one pod by name needs get on that pod's `log`. Any other search needs it for all pods of
the namespace. Access is checked again before each reply, because a search can run for a long time.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

from holdfast.api import selectors
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.log_files import log_patterns
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.control.access import authorize
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.audit import policy, recording
from holdfast.control.cache import Cache, indexes
from holdfast.control.features.log_search.merge import LogMerge
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.streams import DialBackStream, StreamBroker
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.verbs import RequireLeader

SEARCHES_MAX = 64
SEARCHES_PER_USER_MAX = 16
REAUTHENTICATE_S = 10.0
SELECTOR_CHARACTERS_MAX = 4096
TIME_S_MAX = 1 << 33
OWNERS_MAX = 256
WORKLOAD_KINDS = {
    "deployments.apps": "Deployment",
    "replicasets.apps": "ReplicaSet",
    "replicationcontrollers": "ReplicationController",
    "statefulsets.apps": "StatefulSet",
    "daemonsets.apps": "DaemonSet",
    "jobs.batch": "Job",
    "cronjobs.batch": "CronJob",
}
_BY_PLURAL = {resource.partition(".")[0]: resource for resource in WORKLOAD_KINDS}
_CHILDREN = {"deployments.apps": "replicasets.apps", "cronjobs.batch": "jobs.batch"}


class ClusterLogNodes:
    """The cluster's nodes, except for hollow ones, which have no logs."""

    def __init__(self, cache: Cache, sessions: NodeSessions, streams: StreamBroker) -> None:
        self._cache = cache
        self._sessions = sessions
        self._streams = streams

    def names(self) -> Iterator[str]:
        """Yield the names of the nodes that may have logs."""
        for entry in self._cache.list("nodes"):
            name = entry.message.metadata.name
            session = self._sessions.get(name)
            if session is None or not session.greeting.is_hollow:
                yield name

    def find_pod(self, namespace: str, name: str) -> tuple[str, float] | None:
        """Return the node of a bound pod, and when the pod was created in Unix seconds."""
        entry = self._cache.get("pods", namespace, name)
        if entry is None or not entry.message.spec.nodeName:
            return None
        return entry.message.spec.nodeName, entry.message.metadata.creationTimestamp.seconds

    async def open(self, node: str, ticket: sessions_pb2.Ticket) -> DialBackStream:
        """Open a stream. Raises ApiError with a message that names the node."""
        try:
            return await self._streams.open(node, ticket)
        except ApiError as error:
            if error.reason is Reason.TOO_MANY_REQUESTS:
                raise ApiError(error.reason, f'node "{node}" was not asked: {error}') from None
            raise


class LogSearchHandler:
    """Runs log searches on behalf of callers."""

    def __init__(
        self,
        cache: Cache,
        nodes: ClusterLogNodes,
        require: RequireLeader,
        flow_control: FlowController,
        clock: Callable[[], float],
    ) -> None:
        """`require` raises ApiError unless this control node is the leader.

        `clock` returns Unix seconds.
        """
        self._clock = clock
        self._cache = cache
        self._nodes = nodes
        self._require = require
        self._flow_control = flow_control
        self._users: list[str] = []  # one entry for each running search

    async def search(
        self,
        request: wire.LogSearchRequest,
        identity: Identity,
        reauthenticate: Callable[[], Awaitable[Identity]],
    ) -> AsyncIterator[bytes]:
        """Yield serialized LogSearchReply messages. Raises ApiError."""
        recording.record_proxied(
            policy.AuditAttributes(
                "get",
                resource="pods",
                namespace=request.namespace,
                name=_pod_name(request),
                subresource="log",
            )
        )
        await self._require()
        namespace_uid = self._authorize(request, identity)
        request.resource = _BY_PLURAL.get(request.resource, request.resource)
        _validate(request)
        merge = LogMerge(self._nodes, self._build_query(request, identity), self._clock())
        clock = asyncio.get_running_loop().time
        authenticated_at, is_complete = clock(), True
        with self._reserve(identity):
            recording.record_started()
            async with contextlib.aclosing(merge.replies()) as replies:
                async for reply in replies:
                    if clock() >= authenticated_at + REAUTHENTICATE_S:
                        await self._require()
                        identity, authenticated_at = await reauthenticate(), clock()
                    if self._authorize(request, identity) != namespace_uid:
                        raise not_found("namespaces", request.namespace)
                    is_complete &= not reply.warnings
                    if data := reply.SerializeToString():
                        yield data
        is_unknown = request.name and is_complete and not merge.has_pods
        if is_unknown and not self._cache.get(request.resource, request.namespace, request.name):
            raise not_found(request.resource, request.name)

    @contextlib.contextmanager
    def _reserve(self, identity: Identity) -> Iterator[None]:
        own_count = self._users.count(identity.name)
        if len(self._users) >= SEARCHES_MAX or own_count >= SEARCHES_PER_USER_MAX:
            message = "too many log searches are running: try again later"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=1)
        slot = self._flow_control.acquire_long_running(identity)
        self._users.append(identity.name)
        try:
            yield
        finally:
            self._users.remove(identity.name)
            slot.release()

    def _authorize(self, request: wire.LogSearchRequest, identity: Identity) -> str:
        """Raise ApiError unless the caller may read the logs. Return the namespace's UID."""
        if not request.namespace:
            raise ApiError(Reason.BAD_REQUEST, "namespace is missing")
        authorize_continuously(
            identity,
            "get",
            "pods",
            namespace=request.namespace,
            name=_pod_name(request),
            subresource="log",
            view=self._cache,
        )
        namespace = self._cache.get("namespaces", "", request.namespace)
        if namespace is None:
            raise not_found("namespaces", request.namespace)
        return str(namespace.message.metadata.uid)

    def _build_query(
        self, request: wire.LogSearchRequest, identity: Identity
    ) -> wire.NodeLogSearch:
        resource, name = request.resource, request.name
        namespace = self._cache.get("namespaces", "", request.namespace)
        assert namespace is not None
        query = wire.NodeLogSearch(
            request=request,
            namespace_created_s=namespace.message.metadata.creationTimestamp.seconds,
            namespace_created_revision=namespace.created,
        )
        if resource in ("", "pods"):
            return query
        authorize(
            identity, "get", resource, namespace=request.namespace, name=name, view=self._cache
        )
        entry = self._cache.get(resource, request.namespace, name)
        if resource == "services":
            if entry is None:
                raise not_found(resource, name)
            if not (labels := str(selectors.of_labels(entry.message.spec.selector))):
                raise ApiError(Reason.BAD_REQUEST, f'service "{name}" selects no pods')
            query.request.label_selector = ",".join(filter(None, (labels, request.label_selector)))
            return query
        query.owners.append(f"{WORKLOAD_KINDS[resource]}/{name}")
        if entry is not None and (child_resource := _CHILDREN.get(resource)):
            # Nodes recognize the usual names themselves, but not adopted or manual children.
            children = self._cache.by_index(
                child_resource, indexes.OWNER, entry.message.metadata.uid
            )
            query.owners.extend(
                f"{WORKLOAD_KINDS[child_resource]}/{child.message.metadata.name}"
                for child in list(children)[-OWNERS_MAX:]
            )
        return query


def _pod_name(request: wire.LogSearchRequest) -> str:
    return request.name if request.resource == "pods" else ""


def _validate(request: wire.LogSearchRequest) -> None:
    """Raise ApiError (BadRequest) if a field is invalid."""
    problem = ""
    if request.resource not in ("", "pods", "services", *WORKLOAD_KINDS):
        problem = f"resource must be pods, services or a workload, not {request.resource[:64]}"
    elif request.resource != "pods" and bool(request.resource) != bool(request.name):
        problem = "resource and name must be given together"
    elif max(len(request.name), len(request.container)) > 253:
        problem = "name and container must have at most 253 characters"
    elif len(request.pattern) > log_patterns.PATTERN_CHARACTERS_MAX:
        problem = f"pattern must have at most {log_patterns.PATTERN_CHARACTERS_MAX} characters"
    elif len(request.label_selector) > SELECTOR_CHARACTERS_MAX:
        problem = f"label_selector must have at most {SELECTOR_CHARACTERS_MAX} characters"
    elif not (0 <= request.since_time < TIME_S_MAX and 0 <= request.until_time < TIME_S_MAX):
        problem = "since_time and until_time must be between the years 1970 and 2242"
    elif request.follow and request.until_time:
        problem = "follow and until_time cannot be used together"
    if problem:
        raise ApiError(Reason.BAD_REQUEST, problem)
    selectors.parse_labels(request.label_selector)
    if request.pattern:
        log_patterns.compile_pattern(request.pattern, ignore_case=request.ignore_case)

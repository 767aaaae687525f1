"""The ChangeHistory service, behind `holdfast history` and `holdfast changes`.

Only the leader serves it, because it first stores the changes that are still queued.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import lru_cache

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import changes_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access import authorize, decide
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.audit import recording
from holdfast.control.cache import Cache, served_kinds
from holdfast.control.features.changes import reader, rows
from holdfast.control.features.changes.recorder import ChangeRecorder
from holdfast.control.rpc.interceptors import Authenticate, flow_controlled, leader_only, unary
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.flowcontrol.costs import SEATS_MAX
from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.ChangeHistory"
LIMIT_DEFAULT = 500
LIMIT_MAX = 5000
SEARCH_CHARACTERS_MAX = 256
REPLY_BYTES_MAX = 3 << 20
"""A reply stays below the usual limit of gRPC clients by leaving out the oldest changes."""


class ChangeHistoryService:
    """Implements holdfast.api.rpc.v1.ChangeHistory. `clock` returns Unix seconds."""

    def __init__(self, recorder: ChangeRecorder, cache: Cache, clock: Callable[[], float]) -> None:
        self._recorder = recorder
        self._cache = cache
        self._clock = clock

    def handler(
        self, authenticate: Authenticate, require: RequireLeader, flow_control: FlowController
    ) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        method = flow_controlled(flow_control, self.list, lambda _: SEATS_MAX, _attributes)
        handler = unary(
            "ChangeHistory/List",
            authenticate,
            wire.ChangeHistoryRequest,
            leader_only(require, method),
        )
        return ServiceHandler(NAME, {"List": handler})

    async def list(
        self, request: wire.ChangeHistoryRequest, identity: Identity
    ) -> wire.ChangeHistoryReply:
        """Return the selected changes to objects that the caller may read. Raises ApiError."""
        verb = "get" if request.name else "list"
        recording.record_read(verb, request.resource, request.namespace, request.name)
        if not self._recorder.age_s_max:
            text = "the change history is switched off (--change-history-hours is 0)"
            raise ApiError(Reason.BAD_REQUEST, text)
        if request.limit > LIMIT_MAX:
            raise ApiError(Reason.BAD_REQUEST, f"limit must be at most {LIMIT_MAX}")
        for field in ("since_time", "before_time"):
            if not math.isfinite(getattr(request, field)):
                raise ApiError(Reason.BAD_REQUEST, f"{field} must be a finite number")
        if len(request.search) > SEARCH_CHARACTERS_MAX:
            text = f"search may have at most {SEARCH_CHARACTERS_MAX} characters"
            raise ApiError(Reason.BAD_REQUEST, text)
        may_read = self._may_read(identity)
        namespace, objects = self._scope(request, identity, may_read)
        await self._recorder.flush()
        kept_since = self._clock() - self._recorder.age_s_max
        since, limit = max(request.since_time, kept_since), request.limit or LIMIT_DEFAULT
        before = request.before_time or math.inf, request.before_revision
        query = reader.ChangeQuery(
            namespace, since, limit, objects, request.user, search=request.search, before=before
        )
        reply = await reader.read(self._cache, query, may_read)
        reply.kept_since_time = kept_since
        while reply.ByteSize() > REPLY_BYTES_MAX:
            del reply.changes[len(reply.changes) // 2 :]
            reply.more = True
        return reply

    def _scope(
        self, request: wire.ChangeHistoryRequest, identity: Identity, may_read: reader.MayRead
    ) -> tuple[str, set[reader.ObjectName]]:
        """Return the namespace and the objects of the query. Raises ApiError."""
        name = request.name
        if not request.resource:
            if name:
                raise ApiError(Reason.BAD_REQUEST, "name needs a resource")
            return request.namespace, set()
        kind = served_kinds.by_resource(self._cache, request.resource)
        resource, namespace = kind.resource, request.namespace if kind.namespaced else ""
        if name and kind.namespaced and not namespace:
            raise ApiError(Reason.BAD_REQUEST, "specify the object's namespace", resource)
        if name and not may_read(resource, namespace, name):
            authorize(identity, "get", resource, namespace=namespace, name=name, view=self._cache)
        objects = {(resource, name)}
        entry = self._cache.get(resource, namespace, name)
        if request.related and entry is not None:
            objects |= reader.used_objects(entry)
        return namespace if kind.namespaced else rows.CLUSTER_SCOPE, objects

    def _may_read(self, identity: Identity) -> reader.MayRead:
        @lru_cache(maxsize=4096)
        def may(verb: str, resource: str, namespace: str, name: str = "") -> bool:
            view = self._cache
            return decide(
                identity, verb, resource, namespace=namespace, name=name, view=view
            ).allowed

        return lambda resource, namespace, name: (
            may("list", resource, namespace) or may("get", resource, namespace, name)
        )


def _attributes(request: wire.ChangeHistoryRequest) -> AccessAttributes:
    return AccessAttributes("list", request.resource, request.namespace)

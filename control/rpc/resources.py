"""The Resources service, which exposes the API verbs for all kinds over gRPC.

Watch sends bytes that the cache has encoded once for all watchers. A call's cost is measured in
seats, the unit of concurrency of API Priority and Fairness.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

from holdfast.api import kinds
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.cache.events import EventBatch
from holdfast.control.cache.watcher import DirectOutput, WriteEncoded
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.rpc.interceptors import (
    Authenticate,
    flow_controlled,
    one_seat,
    streaming_handler,
    unary,
)
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.verbs import ApiVerbs

NAME = "holdfast.api.rpc.v1.Resources"
_WRITE_VERB_NAMES = {number: name for name, number in resources_pb2.WriteVerb.items()}
"""The name of each batch write verb, by enum number."""
_Method = Callable[[Any, Identity], Awaitable[Any]]


class ResourcesService:
    """Implements holdfast.api.rpc.v1.Resources."""

    def __init__(
        self, verbs: ApiVerbs, authenticate: Authenticate, waiter: ReadinessWaiter | None = None
    ) -> None:
        """`authenticate` identifies the caller, or raises ApiError Unauthorized.

        Without a `waiter`, there is no Wait method, and writes never report `ready`.
        """
        self._waiter = waiter
        self._verbs = verbs
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        authenticate, verbs = self._authenticate, self._verbs
        list_seats = partial(_list_seats, verbs)
        handlers = {
            name: unary(
                f"Resources/{name}",
                authenticate,
                request,
                self._with_wait(
                    name,
                    flow_controlled(verbs.flow_control, method, seats, partial(_attributes, name)),
                ),
            )
            for name, request, method, seats in (
                ("Get", resources_pb2.GetRequest, verbs.get, one_seat),
                ("List", resources_pb2.ListRequest, verbs.list, list_seats),
                ("Kinds", resources_pb2.KindsRequest, partial(_kinds, verbs), one_seat),
                ("Create", resources_pb2.CreateRequest, verbs.create, _body_seats),
                ("Update", resources_pb2.UpdateRequest, verbs.update, _body_seats),
                ("Patch", resources_pb2.PatchRequest, verbs.patch, _body_seats),
                ("Delete", resources_pb2.DeleteRequest, verbs.delete, one_seat),
                (
                    "DeleteCollection",
                    resources_pb2.DeleteCollectionRequest,
                    verbs.delete_collection,
                    list_seats,
                ),
                ("Batch", resources_pb2.BatchRequest, verbs.batch, _batch_seats),
            )
        }
        handlers["Watch"] = streaming_handler(
            "Resources/Watch",
            authenticate,
            resources_pb2.WatchRequest,
            partial(_watch, verbs),
            sends_directly=True,
        )
        if self._waiter is not None:
            handlers["Wait"] = unary(
                "Resources/Wait", authenticate, resources_pb2.WaitRequest, self._waiter.serve
            )
        return ServiceHandler(NAME, handlers)

    def _with_wait(self, name: str, method: _Method) -> _Method:
        """Add the `wait_ms` option to a write, outside of flow control so that it holds no seat."""
        waiter = self._waiter
        if waiter is None or name not in ("Create", "Update", "Patch", "Delete"):
            return method

        def handle(request: Any, identity: Identity) -> Awaitable[Any]:
            wait_ms = (request.options.write if name == "Delete" else request.options).wait_ms
            if not wait_ms:
                return method(request, identity)
            write = partial(method, request, identity)
            return waiter.write_and_wait(request, identity, wait_ms / 1000, write)

        return handle


def _attributes(method: str, request: Any) -> AccessAttributes:
    """Return a call's attributes for flow control. A batch is classified by its first write."""
    if method == "Batch" and request.writes:
        request = request.writes[0]
        method = _WRITE_VERB_NAMES.get(request.verb, "")
    elif method in ("Batch", "Kinds"):
        return AccessAttributes("get", "", path="/apis")
    subresource = getattr(request, "subresource", "")
    return AccessAttributes(
        method.lower(), request.resource, request.namespace, subresource=subresource
    )


def _list_seats(verbs: ApiVerbs, request: Any) -> int:
    """Return the cost in seats of a request for a collection."""
    limit = getattr(request, "limit", 0)
    return verbs.seats(request.resource, request.namespace, request.field_selector, limit)


def _body_seats(request: Any) -> int:
    return costs.body_seats(request.ByteSize())


def _batch_seats(request: resources_pb2.BatchRequest) -> int:
    return max(costs.seats(len(request.writes)), _body_seats(request))


async def _kinds(
    verbs: ApiVerbs, _request: resources_pb2.KindsRequest, _identity: Identity
) -> resources_pb2.KindsReply:
    """List the supported built-in kinds and the custom resource kinds."""
    reply = resources_pb2.KindsReply()
    for kind in (*kinds.all_kinds(), *verbs.custom_kinds()):
        if kind.built:
            reply.kinds.add(
                resource=kind.resource,
                group=kind.group,
                version=kind.version,
                kind=kind.kind,
                plural=kind.plural,
                singular=kind.singular,
                short_names=kind.short_names,
                namespaced=kind.namespaced,
                categories=kind.categories,
                verbs=kind.verbs,
                subresources=kind.subresources,
            )
    return reply


def _watch(
    verbs: ApiVerbs,
    request: resources_pb2.WatchRequest,
    identity: Identity,
    reauthenticate: Callable[[], Awaitable[Identity]],
    write_now: WriteEncoded | None,
) -> AsyncIterator[bytes]:
    direct = DirectOutput(EventBatch.serialize, write_now)
    return verbs.watch(request, identity, reauthenticate, direct)

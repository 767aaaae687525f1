"""The REST handlers for stored objects, which translate each request into a call of the API verbs.

If this control node is not the leader, writes are forwarded to the leader.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

import orjson

from holdfast.api import kinds
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.kinds.table import declaration_of
from holdfast.api.policy.v1 import policy_pb2
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.offload import LARGE_BYTES, preload_schema, run_offloaded
from holdfast.control.planning.readiness.waiter import ReadinessWaiter
from holdfast.control.rest import bodies, negotiation, options, statuses
from holdfast.control.rest.leader_client import LeaderClient
from holdfast.control.rest.lists import STREAMED_BYTES_MIN
from holdfast.control.rest.messages import RestRequest, RestResponse
from holdfast.control.rest.paths import ResourceTarget, kind_of
from holdfast.control.rest.responses import ResponseEncoder
from holdfast.control.verbs.pagination import ListPosition, encode_token
from holdfast.control.verbs.verbs import ApiVerbs

_Verb = Callable[[Any, Identity], Awaitable[Any]]
_RESOURCES = "/holdfast.api.rpc.v1.Resources/"
_FORWARDED_REASONS = (Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME)
_PATCHES = {
    "application/apply-patch+yaml": wire.APPLY_PATCH,
    "application/json-patch+json": wire.JSON_PATCH,
    "application/merge-patch+json": wire.MERGE_PATCH,
    "application/strategic-merge-patch+json": wire.STRATEGIC_PATCH,
}
_VERBS = {
    ("GET", True): "get",
    ("GET", False): "list",
    ("POST", False): "create",
    ("PUT", True): "update",
    ("PATCH", True): "patch",
    ("DELETE", True): "delete",
    ("DELETE", False): "deletecollection",
}
"""The verb for each HTTP method, by whether the path names one object."""


class ResourceRequest(NamedTuple):
    """A request for an object or a collection, with its parsed target and authenticated caller."""

    request: RestRequest
    target: ResourceTarget
    identity: Identity
    release_seats: Callable[[], None] | None = None
    """Set if the request may wait for a long time. It releases the flow control seats."""


class ObjectHandler:
    """Handles get, list, create, update, patch, delete and deletecollection.

    `is_only_control_node` returns whether this control node is the cluster's only Raft voter.
    """

    def __init__(
        self,
        verbs: ApiVerbs,
        leader: LeaderClient,
        encoder: ResponseEncoder,
        is_only_control_node: Callable[[], bool] = lambda: False,
        waiter: ReadinessWaiter | None = None,
    ) -> None:
        self._waiter = waiter
        self._is_alone = is_only_control_node
        self._verbs = verbs
        self._leader = leader
        self._encoder = encoder
        self._methods: dict[str, Callable[[ResourceRequest], Awaitable[RestResponse]]] = {
            "get": self._get,
            "list": self._list,
            "create": self._create,
            "update": self._update,
            "patch": self._patch,
            "delete": self._delete,
            "deletecollection": self._delete_collection,
        }

    async def handle(self, asked: ResourceRequest) -> RestResponse:
        """Perform the request `asked` and return its response. Raises ApiError."""
        request, target, _, _ = asked
        kind, namespace, name, subresource = target
        verb = _verb(request.method, kind, namespace != "", name != "", subresource)
        if not verb:
            raise not_allowed(request, target)
        # Validate the response options first: do not write if the response could not be encoded.
        if request.method != "GET":
            self._encoder.negotiate(request, target)
            if request.query:
                request.flag("pretty")  # the result is unused: this rejects an invalid value
            if isinstance(kind, CustomKind):
                await preload_schema(kind)
        return await self._methods[verb](asked)

    async def _get(self, resource_request: ResourceRequest) -> RestResponse:
        request, target, identity, _ = resource_request
        kind, namespace, name, subresource = target
        revision = request.number("resourceVersion") if request.query else None
        message = wire.GetRequest(resource=kind.resource, namespace=namespace, name=name)
        if subresource or revision == 0:
            message.subresource, message.stale = subresource, revision == 0
        reply = await self._verbs.get(message, identity)
        is_helm = not namespace and request.headers.get("User-Agent", "").startswith("Helm/")
        if is_helm and self._verbs.is_unused_placeholder(kind.resource, name):
            raise not_found(kind.resource, name)
        if revision:
            options.check_reached(revision, self._verbs.revision)
        return await self._object_response(request, target, reply)

    async def _list(self, resource_request: ResourceRequest) -> RestResponse:
        request, target = resource_request.request, resource_request.target
        resource, (revision, exact) = target.kind.resource, options.list_revision(request)
        limit, token = request.number("limit", signed=True) or 0, request.parameter("continue")
        if exact and revision:
            # Read at the exact revision with a continue token for the start of that list.
            await self._verbs.barrier()
            options.check_reached(revision, self._verbs.revision)
            token = encode_token(ListPosition(revision, resource, target.namespace, "", "", -1))
        selected = await self._verbs.select(
            wire.ListRequest(
                resource=resource,
                namespace=target.namespace,
                label_selector=request.parameter("labelSelector"),
                field_selector=request.parameter("fieldSelector"),
                version=target.kind.version,
                limit=max(0, limit),
                continue_token=token,
                stale=revision == 0,
            ),
            resource_request.identity,
        )
        options.check_reached(revision, selected.revision)
        convert = partial(self._verbs.in_version, target.kind)
        if selected.size_bytes >= STREAMED_BYTES_MIN:
            await convert(selected.objects[:1])  # A webhook that is down still causes a Status.
            return self._encoder.streamed_list(request, target, selected, convert)
        selected.objects = await convert(selected.objects)
        return await self._encoder.list_response(request, target, selected.reply())

    async def _create(self, resource_request: ResourceRequest) -> RestResponse:
        request, target, _, _ = resource_request
        if target.subresource:
            return await self._create_subresource(resource_request)
        body = await self._decode_body(resource_request)
        message = wire.CreateRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            object=body.data,
            options=options.write_options(request),
        )
        create = partial(self._verbs.create, decoded=body.message)
        reply = await self._on_leader("Create", create, message, resource_request)
        warnings = (*body.warnings, *reply.warnings[:])
        return await self._object_response(request, target, reply, 201, warnings)

    async def _create_subresource(self, resource_request: ResourceRequest) -> RestResponse:
        """Create a binding, an eviction or a token."""
        request, target, _, _ = resource_request
        body = await self._decode_body(resource_request)
        if target.subresource == "eviction":
            return await self._evict(resource_request, policy_pb2.Eviction.FromString(body.data))
        message = wire.CreateRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            name=target.name,
            subresource=target.subresource,
            object=body.data,
            options=options.write_options(request),
        )
        reply = await self._on_leader("Create", self._verbs.create, message, resource_request)
        if target.subresource == "binding":
            return RestResponse(orjson.dumps(statuses.success(target)), status=201)
        return await self._object_response(request, target, reply, 201, body.warnings)

    async def _evict(
        self, resource_request: ResourceRequest, eviction: policy_pb2.Eviction
    ) -> RestResponse:
        target = resource_request.target
        if eviction.metadata.name not in ("", target.name):
            detail = "the eviction's name does not match the pod name in the URL"
            raise ApiError(Reason.BAD_REQUEST, detail, "pods", target.name)
        delete_options = options.delete_options(
            resource_request.request, "pods", eviction.deleteOptions
        )
        delete_options.evict = True
        message = wire.DeleteRequest(
            resource="pods", namespace=target.namespace, name=target.name, options=delete_options
        )
        await self._on_leader("Delete", self._verbs.delete, message, resource_request)
        return RestResponse(orjson.dumps(statuses.success(target)), status=201)

    async def _update(self, resource_request: ResourceRequest) -> RestResponse:
        target, body = resource_request.target, await self._decode_body(resource_request)
        message = wire.UpdateRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            name=target.name,
            object=body.data,
            subresource=target.subresource,
            options=options.write_options(resource_request.request),
        )
        reply = await self._on_leader("Update", self._verbs.update, message, resource_request)
        warnings = (*body.warnings, *reply.warnings[:])
        return await self._object_response(
            resource_request.request, target, reply, warnings=warnings
        )

    async def _patch(self, resource_request: ResourceRequest) -> RestResponse:
        request, target = resource_request.request, resource_request.target
        media_type = request.headers.get("Content-Type", "").partition(";")[0].strip()
        patch_type = _PATCHES.get(media_type)
        if patch_type is None:
            raise negotiation.unsupported_media_type(tuple(_PATCHES))
        validation = options.field_validation(request)
        message = wire.PatchRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            name=target.name,
            type=patch_type,
            patch=request.body,
            subresource=target.subresource,
            options=options.write_options(request),
            force=options.is_forced(request, applies=patch_type == wire.APPLY_PATCH),
            lenient=validation is not bodies.FieldValidation.STRICT,
            version=target.kind.version,
        )
        if patch_type == wire.APPLY_PATCH:
            message.patch = await run_offloaded(len(request.body), _yaml_to_json, request.body)
            message.options.field_manager = request.parameter("fieldManager")
        reply = await self._on_leader("Patch", self._verbs.patch, message, resource_request)
        status = 201 if reply.created else 200
        warnings = () if validation is bodies.FieldValidation.IGNORE else tuple(reply.warnings)
        return await self._object_response(request, target, reply, status, warnings)

    async def _delete(self, resource_request: ResourceRequest) -> RestResponse:
        request, target = resource_request.request, resource_request.target
        message = wire.DeleteRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            name=target.name,
            options=options.delete_options(request, target.kind.resource),
        )
        reply = await self._on_leader("Delete", self._verbs.delete, message, resource_request)
        meta: Any = target.kind.message.FromString(reply.object)
        meta = meta.metadata
        still_exists = (
            not reply.ready
            and meta.HasField("deletionTimestamp")
            and (message.options.write.dry_run or meta.resourceVersion == str(reply.revision))
        )
        declaration = declaration_of(target.kind.resource)
        if still_exists or (declaration is not None and declaration.returns_deleted_object):
            return await self._object_response(request, target, reply)
        body = orjson.dumps(statuses.success(target, meta.uid))
        return RestResponse(body, warnings=tuple(reply.warnings))

    async def _delete_collection(self, resource_request: ResourceRequest) -> RestResponse:
        request, target = resource_request.request, resource_request.target
        message = wire.DeleteCollectionRequest(
            resource=target.kind.resource,
            namespace=target.namespace,
            label_selector=request.parameter("labelSelector"),
            field_selector=request.parameter("fieldSelector"),
            version=target.kind.version,
            options=options.delete_options(request, target.kind.resource),
        )
        await self._on_leader(
            "DeleteCollection", self._verbs.delete_collection, message, resource_request
        )
        return RestResponse(orjson.dumps(statuses.success(target)))

    async def _object_response(
        self,
        request: RestRequest,
        target: ResourceTarget,
        reply: wire.ObjectReply,
        status: int = 200,
        warnings: Sequence[str] = (),
    ) -> RestResponse:
        """Return the response for one object, converted to the API version of the path."""
        kind, data = target.kind, reply.object
        if target.subresource != "scale" and data:
            if isinstance(kind, CustomKind):
                (reply.object,) = await self._verbs.in_version(kind, (data,))
            if (size := len(reply.object)) > LARGE_BYTES:
                encode = self._encoder.object_response
                return await run_offloaded(size, encode, request, target, reply, status, warnings)
        return self._encoder.object_response(request, target, reply, status, warnings)

    def _on_leader(
        self, name: str, verb: _Verb, message: Any, resource_request: ResourceRequest
    ) -> Awaitable[Any]:
        """Perform a write, and then wait for its object if the request asks for that."""
        request, _, identity, release_seats = resource_request
        waiter = self._waiter
        if release_seats is None or waiter is None:
            return self._write(name, verb, message, resource_request)
        if name == "DeleteCollection":
            detail = "wait cannot be used with deletecollection: it needs a single object"
            raise ApiError(Reason.BAD_REQUEST, detail)

        async def write() -> Any:
            reply = await self._write(name, verb, message, resource_request)
            release_seats()
            return reply

        async def call(wait_request: wire.WaitRequest) -> wire.WaitReply:
            with tolerating(Reason.NOT_LEADER):
                return await waiter.wait_as_leader(wait_request, identity)
            return await self._leader.as_caller(request.credentials).wait(wait_request)

        return waiter.write_and_wait(message, identity, options.wait_s(request), write, call)

    def _write(
        self, name: str, verb: _Verb, message: Any, resource_request: ResourceRequest
    ) -> Awaitable[Any]:
        """Perform a write here, or forward it if another control node is the leader.

        `name` is the gRPC method to forward to. A request ID makes the write happen at most once,
        even if leadership changes midway. With only one Raft voter, leadership cannot change, so no
        ID is set, and the write can be committed together with others.
        """
        if self._is_alone():
            return verb(message, resource_request.identity)
        return self._write_or_forward(name, verb, message, resource_request)

    async def _write_or_forward(
        self, name: str, verb: _Verb, message: Any, resource_request: ResourceRequest
    ) -> Any:
        is_delete = isinstance(message.options, wire.DeleteOptions)
        write_options = message.options.write if is_delete else message.options
        write_options.request_id = os.urandom(16)
        with tolerating(*_FORWARDED_REASONS):
            return await verb(message, resource_request.identity)
        reply_type = wire.DeleteCollectionReply if name == "DeleteCollection" else wire.ObjectReply
        return await self._leader.call(
            _RESOURCES + name, message, reply_type, resource_request.request.credentials
        )

    def _decode_body(self, resource_request: ResourceRequest) -> Awaitable[bodies.DecodedBody]:
        """Decode the object in a request's body."""
        request, target, _, _ = resource_request
        message_type, kind = _body_type(target.kind, target.subresource)
        return run_offloaded(
            len(request.body),
            bodies.decode_body,
            request.body,
            request.headers.get("Content-Type", ""),
            message_type,
            kind,
            options.field_validation(request),
        )


def _yaml_to_json(body: bytes) -> bytes:
    return orjson.dumps(bodies.load(body, negotiation.MediaEncoding.YAML))


@lru_cache(maxsize=256)  # errors are not cached
def _verb(method: str, kind: Kind, has_namespace: bool, has_name: bool, subresource: str) -> str:
    """Return the verb of a request, or "" if its target does not support the method.

    Raises ApiError NotFound for an unknown subresource.
    """
    if subresource:
        kinds.subresource_message(kind, subresource)
    verb = _VERBS.get((method, has_name and method != "POST"), "")
    part = kinds.SUBRESOURCES.get(subresource)
    all_namespaces = kind.namespaced and not has_namespace
    # A POST creates either an object in a collection, or a subresource of a named object.
    if (
        verb not in (kind if part is None else part).verbs
        or (verb == "create" and (all_namespaces or has_name is (part is None)))
        or (verb == "deletecollection" and all_namespaces)
    ):
        return ""
    return verb


@lru_cache(maxsize=256)
def _body_type(kind: Kind, subresource: str) -> tuple[Any, tuple[str, str]]:
    """Return the message class or custom kind that decodes a body, and its apiVersion and kind."""
    message_type = kinds.subresource_message(kind, subresource)
    is_custom = isinstance(kind, CustomKind) and message_type is kind.message
    return kind if is_custom else message_type, kind_of(ResourceTarget(kind, "", "", subresource))


def not_allowed(request: RestRequest, target: ResourceTarget) -> ApiError:
    """Return the MethodNotAllowed error for a request."""
    message = f"{request.method} is not allowed on {target.kind.plural}"
    if target.subresource:
        message += f"/{target.subresource}"
    message += " as a whole" if not target.name else ""
    return ApiError(Reason.METHOD_NOT_ALLOWED, message, target.kind.resource)

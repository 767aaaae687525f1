"""The entry point to the API verbs, which the gRPC and REST handlers call.

Every control node serves reads and watches. Only the leader accepts writes; the others raise
NotLeader with the leader's addresses.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeVar

from google.protobuf.message import Message

from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.audit import recording
from holdfast.control.cache import Cache
from holdfast.control.cache.hub import WatchHub
from holdfast.control.cache.served_kinds import by_resource, established_crds
from holdfast.control.cache.watcher import DirectOutput
from holdfast.control.event_budget import EventBudget
from holdfast.control.registry import Registry, placeholders
from holdfast.control.store.engine import Engine
from holdfast.control.verbs.flowcontrol import costs
from holdfast.control.verbs.flowcontrol.controller import FlowController
from holdfast.control.verbs.patch import ApplyHandler, PatchHandler
from holdfast.control.verbs.read import PAGE_BYTES, ObjectList, ReadHandler
from holdfast.control.verbs.request_stats import RequestStats
from holdfast.control.verbs.reviews import ReviewHandler
from holdfast.control.verbs.token_requests import TokenRequestHandler, is_token_request
from holdfast.control.verbs.watch import WatchHandler
from holdfast.control.verbs.write import WriteHandler

_Reply = TypeVar("_Reply")
RequireLeader = Callable[[], Awaitable[None]]
"""Returns on the leader, and raises ApiError NotLeader on any other control node."""


async def always_leader() -> None:
    """Accept every call. This is the leader check of a control node that has no peers."""


class TokenIssuers(NamedTuple):
    """The sources of bearer tokens, for TokenRequest and TokenReview."""

    accounts: ServiceAccountTokens | None = None
    """Issues and verifies service account tokens."""
    logins: OidcAuthenticator | None = None
    """Verifies the tokens of OpenID Connect providers."""


NO_ISSUERS = TokenIssuers()


class ApiVerbs:
    """The API verbs.

    Each verb takes a request and the authenticated caller, and raises ApiError or StoreError.
    """

    def __init__(
        self,
        engine: Engine,
        cache: Cache,
        hub: WatchHub,
        registry: Registry,
        event_budget: EventBudget,
        require: RequireLeader = always_leader,
        tokens: TokenIssuers = NO_ISSUERS,
    ) -> None:
        """`require` raises ApiError unless this control node is the leader."""
        accounts = tokens.accounts
        self.flow_control = self._new_flow_controller()
        self.flow_control.watch_configuration(cache)
        self.request_stats = RequestStats()
        self._engine = engine
        self._registry = registry
        self._accounts = accounts
        self._cache = cache
        self._require = require
        self._reader = ReadHandler(engine, cache, registry.conversions)
        self._writer = WriteHandler(registry, cache, self._reader, event_budget)
        self._patcher = PatchHandler(cache, self._writer)
        self._applier = ApplyHandler(cache, self._writer)
        self._watches = WatchHandler(hub, self._reader, self.flow_control, self.seats)
        self.reviews = ReviewHandler(cache, accounts, tokens.logins)
        self._tokens = None if accounts is None else TokenRequestHandler(cache, accounts)

    def _new_flow_controller(self) -> FlowController:
        return FlowController()

    @property
    def revision(self) -> int:
        """The latest revision that this control node has applied."""
        return self._cache.revision

    @property
    def cache(self) -> Cache:
        """The watch cache. Reading it directly bypasses authorization."""
        return self._cache

    async def require_leader(self) -> None:
        """Raise ApiError NotLeader unless this control node is the leader."""
        await self._require()

    def seats(self, resource: str, namespace: str, fields: str, limit: int = 0) -> int:
        """Return the flow control cost of a list, in seats.

        `fields` is the list's field selector, and `limit` is its page size or 0.
        """
        sizes = self._cache.sizes(resource)
        size_bytes = sizes.get(namespace, 0) if namespace else sum(sizes.values())
        return costs.seats(self._cache.count(resource, namespace), fields, limit, size_bytes)

    async def barrier(self) -> None:
        """Wait until this node has applied all writes acknowledged so far. Raises StoreError."""
        await self._engine.barrier()

    def allow_path(self, verb: str, path: str, identity: Identity) -> None:
        """Raise ApiError Forbidden unless the caller may access a non-resource URL."""
        authorize(identity, verb, "", path=path, view=self._cache)

    def custom_kinds(self) -> tuple[CustomKind, ...]:
        """Return the custom resource kinds, in all served versions."""
        return tuple(
            kind for _, crd in established_crds(self._cache) for kind in crd.kinds.values()
        )

    def find_custom_kind(self, group: str, version: str, plural: str) -> Kind | None:
        """Return a custom resource kind, or None if no CRD defines it."""
        try:
            kind = by_resource(self._cache, f"{plural}.{group}", version)
        except ApiError:
            return None
        return kind if isinstance(kind, CustomKind) else None

    async def in_version(self, kind: Kind, objects: Sequence[bytes]) -> Sequence[bytes]:
        """Convert serialized objects to the API version of `kind`. Raises ApiError.

        They are returned unchanged unless `kind` is a custom kind with a conversion webhook.
        """
        if not isinstance(kind, CustomKind) or not kind.webhook:
            return objects
        messages = [kind.message.FromString(data) for data in objects]
        converted = await self._registry.conversions.convert(kind, messages)
        return [message.SerializeToString() for message in converted]

    def token_keys(self) -> list[dict[str, str]]:
        """Return the public keys that verify service account tokens."""
        return [] if self._accounts is None else self._accounts.keys()

    async def get(self, request: wire.GetRequest, identity: Identity) -> wire.ObjectReply:
        """Return one object, or its Scale."""
        recording.record_request("get", request)
        return recording.record_response(await self._reader.get(request, identity))

    async def list(self, request: wire.ListRequest, identity: Identity) -> wire.ListReply:
        """Return the selected objects at one revision, or one page of them."""
        recording.record_request("list", request)
        return recording.record_response(await self._reader.listing(request, identity))

    async def select(self, request: wire.ListRequest, identity: Identity) -> ObjectList:
        """Like `list`, for a caller that streams the objects. The audit log omits large results."""
        recording.record_request("list", request)
        selected = await self._reader.select(request, identity)
        if recording.is_open() and selected.size_bytes <= PAGE_BYTES:
            recording.record_response(selected.reply())
        return selected

    def watch(
        self,
        request: wire.WatchRequest,
        identity: Identity,
        reauthenticate: Callable[[], Awaitable[Identity]],
        direct: DirectOutput | None = None,
    ) -> AsyncGenerator[bytes, None]:
        """Return a stream of serialized WatchReply messages.

        `reauthenticate` checks the caller again, because a watch can outlive its credentials. See
        `WatchHandler.watch` for `direct`.
        """
        recording.record_request("watch", request)
        replies = self._watches.watch(request, identity, reauthenticate, direct)
        recording.record_started()
        return replies

    def is_unused_placeholder(self, resource: str, name: str) -> bool:
        """See `placeholders.is_unused`. The caller must be authorized to get the object."""
        return placeholders.is_unused(self._cache, resource, name)

    async def create(
        self, request: wire.CreateRequest, identity: Identity, decoded: Message | None = None
    ) -> wire.ObjectReply:
        """Create an object, a pod's Binding or a service account token, or evaluate a review.

        If you have decoded the object from JSON and serialized it as `request.object`, pass the
        message as `decoded` to save parsing it. It may be modified.
        """
        recording.record_request("create", request)
        if self.reviews.handles(request):
            await self._engine.barrier()
            return recording.record_response(await self.reviews.create(request, identity))
        await self._require()
        if self._tokens is not None and is_token_request(request):
            return recording.record_response(await self._tokens.create(request, identity))
        write = self._by_size(len(request.object), self._writer.create, request, identity, decoded)
        return recording.record_response(await write)

    async def update(self, request: wire.UpdateRequest, identity: Identity) -> wire.ObjectReply:
        """Replace an object or subresource."""
        recording.record_request("update", request)
        await self._require()
        write = self._by_size(len(request.object), self._writer.update, request, identity)
        return recording.record_response(await write)

    async def patch(self, request: wire.PatchRequest, identity: Identity) -> wire.ObjectReply:
        """Patch an object or subresource, or apply a configuration to it."""
        recording.record_request("patch", request)
        await self._require()
        patch = self._applier.apply if request.type == wire.APPLY_PATCH else self._patcher.patch
        stored_bytes = self._cache.size_of(request.resource, request.namespace, request.name)
        write = self._by_size(max(stored_bytes, len(request.patch)), patch, request, identity)
        return recording.record_response(await write)

    async def delete(self, request: wire.DeleteRequest, identity: Identity) -> wire.ObjectReply:
        """Delete or evict an object, or start its graceful termination."""
        evicts = request.options.evict
        recording.record_request(
            "create" if evicts else "delete", request, "eviction" if evicts else ""
        )
        await self._require()
        return recording.record_response(await self._writer.delete(request, identity))

    async def delete_collection(
        self, request: wire.DeleteCollectionRequest, identity: Identity
    ) -> wire.DeleteCollectionReply:
        """Delete all selected objects."""
        recording.record_request("deletecollection", request)
        await self._require()
        return await self._writer.delete_collection(request, identity)

    async def batch(self, request: wire.BatchRequest, identity: Identity) -> wire.BatchReply:
        """Perform several writes, each with its own outcome."""
        await self._require()
        size = 0 if identity.node else request.ByteSize()
        reply = await self._by_size(size, self._writer.batch, request, identity)
        return recording.record_batch(request, reply, identity)

    def _by_size(
        self,
        size: int,
        write: Callable[..., Awaitable[_Reply]],
        request: Message,
        identity: Identity,
        *more: object,
    ) -> Awaitable[_Reply]:
        """Call `write`, within the limit on large writes if it works on `size` bytes."""
        if size < costs.BYTES_PER_SEAT:
            return write(request, identity, *more)
        return self._write_large(size, identity, partial(write, request, identity, *more))

    async def _write_large(
        self, size: int, identity: Identity, write: Callable[[], Awaitable[_Reply]]
    ) -> _Reply:
        with await self.flow_control.acquire_large_write(identity, costs.body_seats(size)):
            return await write()

"""The create, update, delete, deletecollection and batch verbs.

Each converts its request to intents (the registry's write requests), authorizes them, commits them
through the registry and builds the reply.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from weakref import WeakValueDictionary

from google.protobuf.message import Message

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason, already_exists
from holdfast.api.identity import ADMINS, Identity
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import BY_EVICTION
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.access import authorize
from holdfast.control.cache import Cache
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.event_budget import EventBudget
from holdfast.control.offload import run_offloaded
from holdfast.control.registry import (
    ApplyConfiguration,
    ConcurrentWriteError,
    Intent,
    IntentVerb,
    Registry,
    WriteResult,
    placeholders,
)
from holdfast.control.registry.preparation import key_of
from holdfast.control.store.commands import Key
from holdfast.control.timeslice import Slices, collect
from holdfast.control.verbs import requests
from holdfast.control.verbs.group_commit import GroupCommitter
from holdfast.control.verbs.read import ReadHandler, iterate_in_slices, serialize_for_subresource
from holdfast.control.verbs.selection import RequestSelection

BATCH_WRITES_MAX = 1000
EVENTS = "events"
EVENTS_RETRY_S = 10
TOO_MANY_EVENTS = ApiError(
    Reason.TOO_MANY_REQUESTS,
    "too many events: they exceed their share of all writes",
    retry_after_s=EVENTS_RETRY_S,
)
"""The error for Events in a batch that exceed `EventBudget`, the limit on their share of writes.

A node agent that receives it sends only Warning Events for EVENTS_RETRY_S.
"""


LEADERSHIP_LOST = (Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME)
"""The errors that mean that leadership was lost during a write.

Resending the request to the next leader resolves them.
"""

ATTEMPTS_MAX = 50
"""The most attempts at one write.

The limit is high because the client did nothing wrong: a Deployment's status changes many times
during a rollout while one patch is in flight.
"""

Attempt = Callable[[resources_pb2.WriteOptions], Awaitable[resources_pb2.ObjectReply]]
"""Makes one attempt. It raises ConcurrentWriteError if another attempt may succeed."""


def _reject_wait(options: resources_pb2.WriteOptions, subject: str) -> None:
    if options.wait_ms:
        message = f"wait cannot be used with {subject}: it needs a single object"
        raise ApiError(Reason.BAD_REQUEST, message)


class WriteHandler:
    """Handles the requests that write objects."""

    def __init__(
        self, registry: Registry, cache: Cache, reader: ReadHandler, event_budget: EventBudget
    ) -> None:
        self._registry = registry
        self._group_committer = GroupCommitter(registry)
        self.retrier = ConflictRetrier()
        self.conversions = registry.conversions
        self._cache = cache
        self._reader = reader
        self._event_budget = event_budget

    async def create(
        self,
        request: resources_pb2.CreateRequest,
        identity: Identity,
        decoded: Message | None = None,
    ) -> resources_pb2.ObjectReply:
        """Create an object, or bind a pod to a node. See `ApiVerbs.create` for `decoded`."""
        requested = await run_offloaded(
            len(request.object), requests.create_intent, request, self._cache, decoded
        )
        intent = self.authorize(identity, "create", requested)
        entry = self._registry.find(intent) if intent.resource in placeholders.RESOURCES else None
        if entry and placeholders.is_replaced(intent.resource, entry.message, intent.message):
            return await self._replace_placeholder(intent, identity, request.options)
        return await self.write(intent, identity, request.options)

    async def _replace_placeholder(
        self, create: Intent, identity: Identity, options: resources_pb2.WriteOptions
    ) -> resources_pb2.ObjectReply:
        """Apply the object of a create. If that is forbidden, the object just exists already."""
        name = key_of(create).name
        config = codec.to_json(create.message, by_resource(self._cache, create.resource))
        config.pop("status", None)
        config["metadata"].pop("managedFields", None)
        applied = ApplyConfiguration(config, force=False)
        intent = create._replace(
            verb=IntentVerb.APPLY, name=name, applied=applied, owns_message=False
        )
        try:
            return await self.write(self.authorize(identity, "patch", intent), identity, options)
        except ApiError as error:
            if error.reason in (Reason.FORBIDDEN, Reason.CONFLICT):
                raise already_exists(create.resource, name) from None
            raise

    async def update(
        self, request: resources_pb2.UpdateRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Replace an object or subresource."""
        requested = await run_offloaded(
            len(request.object), requests.update_intent, request, self._cache
        )
        intent = self.authorize(identity, "update", requested)
        return await self.write(intent, identity, request.options)

    async def delete(
        self, request: resources_pb2.DeleteRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Delete an object, or start its graceful termination."""
        intent = requests.delete_intent(
            request.resource, request.namespace, request.name, request.options, self._cache
        )
        intent = self._authorize_delete(identity, intent)
        return await self.write(intent, identity, request.options.write)

    async def delete_collection(
        self, request: resources_pb2.DeleteCollectionRequest, identity: Identity
    ) -> resources_pb2.DeleteCollectionReply:
        """Delete all selected objects, each with its UID as a precondition."""
        _reject_wait(request.options.write, "deletecollection")
        selection = RequestSelection(request, self._cache, request.version)
        self._reader.allow(identity, "deletecollection", selection)  # raises unless authorized
        template = requests.delete_intent(request.resource, "", "", request.options, self._cache)
        if template.uid or template.expect_revision is not None:
            message = "preconditions apply to one object: delete it by name"
            raise ApiError(Reason.BAD_REQUEST, message)
        intents = [
            template._replace(
                namespace=entry.key.namespace,
                name=entry.key.name,
                uid=entry.message.metadata.uid,
            )
            async for entry in iterate_in_slices(await self._reader.candidates(selection))
            if selection.selects(entry)
        ]
        options = request.options.write
        results = await self._registry.commit(
            intents, identity, dry_run=options.dry_run, field_manager=options.field_manager
        )
        deleted = [result for result in results if isinstance(result, WriteResult)]
        for result in results:
            if isinstance(result, ApiError) and result.reason is not Reason.NOT_FOUND:
                raise result
        revision = max((result.revision for result in deleted), default=self._cache.revision)
        return resources_pb2.DeleteCollectionReply(deleted=len(deleted), revision=revision)

    async def batch(
        self, request: resources_pb2.BatchRequest, identity: Identity
    ) -> resources_pb2.BatchReply:
        """Perform several writes, each with its own outcome."""
        if len(request.writes) > BATCH_WRITES_MAX:
            message = f"a batch has at most {BATCH_WRITES_MAX} writes, not {len(request.writes)}"
            raise ApiError(Reason.BAD_REQUEST, message)
        _reject_wait(request.options, "a batch")
        request_id = request.options.request_id
        items = await self._authorized_items(request, identity)
        rejected = [item for item in items if isinstance(item, ApiError)]
        if request.atomic and rejected:
            answers: Sequence[WriteResult | ApiError] = [rejected[0]] * len(items)
        else:
            intents = [item for item in items if isinstance(item, Intent)]
            results = iter(
                await self._commit(intents, identity, request.options, atomic=request.atomic)
            )
            answers = [item if isinstance(item, ApiError) else next(results) for item in items]
        for result in answers:
            if isinstance(result, ApiError) and result.reason in LEADERSHIP_LOST and request_id:
                raise result  # fail the whole batch; the client's retry learns what was applied
        reply = resources_pb2.BatchReply(revision=self._cache.revision)
        for write, result in zip(request.writes, answers, strict=True):
            requests.fill_outcome(reply.outcomes.add(), write, result)
        return reply

    async def write(
        self, intent: Intent, identity: Identity, options: resources_pb2.WriteOptions
    ) -> resources_pb2.ObjectReply:
        """Commit one intent, retrying after concurrent writes where allowed. Raises ApiError."""
        derived = intent.verb is IntentVerb.APPLY and intent.expect_revision is None
        try:
            return await self.attempt(intent, identity, options, derived=derived)
        except ConcurrentWriteError:
            attempt = partial(self.attempt, intent, identity, derived=derived)
        return await self.retrier.retry(key_of(intent), options, attempt)

    async def attempt(
        self,
        intent: Intent,
        identity: Identity,
        options: resources_pb2.WriteOptions,
        *,
        derived: bool,
    ) -> resources_pb2.ObjectReply:
        """Commit one intent once.

        `derived` means that the intent was computed from the current object, and that the client
        set no resourceVersion precondition. A conflict then raises ConcurrentWriteError, which
        `ConflictRetrier` retries.
        """
        is_new_object = intent.verb is IntentVerb.APPLY and not self._registry.has(intent)
        (result,) = await self._commit([intent], identity, options)
        if isinstance(result, ApiError):
            if derived and result.reason is Reason.CONFLICT and not result.causes:
                raise ConcurrentWriteError(result.reason, result.message, result.kind, result.name)
            raise result
        entry, revision, warnings = result
        reply = resources_pb2.ObjectReply(revision=revision)
        if warnings:
            reply.warnings.extend(warnings)
        if entry is not None:
            kind = by_resource(self._cache, intent.resource)
            reply.object = serialize_for_subresource(kind, entry, intent.subresource)
            if is_new_object and entry.created == revision:
                reply.created = True
        return reply

    def _commit(
        self,
        intents: Sequence[Intent],
        identity: Identity,
        options: resources_pb2.WriteOptions,
        *,
        atomic: bool = False,
    ) -> Awaitable[list[WriteResult | ApiError]]:
        """Commit the intents, in a shared commit if possible. A request ID needs its own commit."""
        request_id, dry_run, manager = options.request_id, options.dry_run, options.field_manager
        if not (request_id or dry_run or atomic) and self._group_committer.takes(intents):
            return self._group_committer.add(intents, identity, manager)
        return self._registry.commit(
            intents,
            identity,
            atomic=atomic,
            request_id=request_id,
            dry_run=dry_run,
            field_manager=manager,
        )

    async def _authorized_items(
        self, request: resources_pb2.BatchRequest, identity: Identity
    ) -> list[Intent | ApiError]:
        """Return `_authorized_item` of each write."""
        authorized = partial(
            self._authorized_item, identity=identity, admin=ADMINS in identity.groups
        )
        if identity.node:
            return [*map(authorized, request.writes[:])]
        return await collect(map(authorized, request.writes), Slices())

    def _authorized_item(
        self, write: resources_pb2.BatchWrite, identity: Identity, *, admin: bool
    ) -> Intent | ApiError:
        """Return the authorized intent for one write of a batch, or the error that rejects it."""
        # The budget is checked before any work is spent on the Event.
        if not admin and write.resource == EVENTS and not self._event_budget.admit():
            return TOO_MANY_EVENTS
        try:
            intent = requests.batch_intent(write, self._cache)
            if admin:
                return intent
            if intent.verb is IntentVerb.DELETE:
                return self._authorize_delete(identity, intent)
            return self.authorize(identity, str(intent.verb), intent)
        except ApiError as error:
            return error

    def _authorize_delete(self, identity: Identity, intent: Intent) -> Intent:
        """Authorize a delete. An eviction requires create on the eviction subresource instead."""
        if intent.disruption != BY_EVICTION:
            return self.authorize(identity, "delete", intent)
        authorized = self.authorize(identity, "create", intent._replace(subresource="eviction"))
        return authorized._replace(subresource="")

    def authorize(self, identity: Identity, verb: str, intent: Intent) -> Intent:
        """Authorize an intent and return it. Raises ApiError Forbidden.

        A node's permission depends on the existing object, so the returned intent of a node has
        that object's UID as a precondition.
        """
        if ADMINS in identity.groups:
            return intent
        subresource = intent.subresource
        if not identity.node:
            if verb == "create" and not subresource:
                # As in Kubernetes, a rule with resourceNames never allows create.
                namespace, name = intent.namespace or key_of(intent).namespace, ""
            else:
                _, namespace, name = key_of(intent)
            authorizer = self._reader.authorizer
            authorizer.authorize(identity, verb, intent.resource, namespace, name, subresource)
            return intent
        resource, namespace, name = key_of(intent)
        existing = self._cache.get(resource, namespace, name)
        old = None if existing is None else existing.message
        authorize(
            identity,
            verb,
            resource,
            namespace=namespace,
            name=name,
            subresource=subresource,
            old=old,
            new=intent.message,
            view=self._cache,
        )
        if old is None or intent.uid or intent.verb is IntentVerb.CREATE:
            return intent
        return intent._replace(uid=old.metadata.uid)


class ConflictRetrier:
    """Retries writes that have no resourceVersion precondition and lost a race with another write.

    Retries for one object run one at a time, because only one concurrent attempt could win each
    round. The first attempt does not wait for the lock, because a webhook may write the very object
    that it is reviewing.

    It needs no queue limit, because each waiting retry belongs to a request in flight.
    """

    def __init__(self) -> None:
        self._locks = WeakValueDictionary[Key, asyncio.Lock]()

    async def run(
        self, key: Key, options: resources_pb2.WriteOptions, attempt: Attempt
    ) -> resources_pb2.ObjectReply:
        """Return the reply of the first attempt that has no conflict.

        If all attempts conflict, this raises the ConcurrentWriteError of the last one.
        """
        with contextlib.suppress(ConcurrentWriteError):
            return await attempt(options)
        return await self.retry(key, options, attempt)

    async def retry(
        self, key: Key, options: resources_pb2.WriteOptions, attempt: Attempt
    ) -> resources_pb2.ObjectReply:
        """Like `run`, for a write whose first attempt has already had a conflict."""
        lock = self._locks.setdefault(key, asyncio.Lock())
        async with lock:
            for attempt_number in range(1, ATTEMPTS_MAX - 1):
                with contextlib.suppress(ConcurrentWriteError):
                    return await attempt(_retry_options(options, attempt_number))
            return await attempt(_retry_options(options, ATTEMPTS_MAX - 1))


def _retry_options(
    options: resources_pb2.WriteOptions, attempt_number: int
) -> resources_pb2.WriteOptions:
    retry = copy_of(options)
    retry.request_id = id_of_attempt(options.request_id, attempt_number)
    return retry


def id_of_attempt(request_id: bytes, attempt: int) -> bytes:
    """Derive the request ID of a numbered attempt. Attempt 0 keeps the original ID.

    The derivation is deterministic, so a resent request gets the same IDs.
    """
    if not request_id or attempt == 0:
        return request_id
    return hashlib.blake2b(request_id + b"patch%d" % attempt, digest_size=16).digest()

"""Converts custom objects between versions by calling their CRD's conversion webhook.

An object stays in the version that was the storage version when it was last written. Without a
conversion webhook, versions differ only in apiVersion, and this module is not involved.

An intent is one requested write. Results are keyed by an intent's position in its request.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import codec
from holdfast.api.apiextensions.v1 import apiextensions_pb2 as extensions
from holdfast.api.crd import definitions
from holdfast.api.crd import objects as crd_objects
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.kinds import is_custom
from holdfast.api.messages import copy_of
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.admission import conversions as reviews
from holdfast.control.cache import served_kinds
from holdfast.control.registry.admission.transport import WebhookCallError, WebhookTransport
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.ownership import server_side_apply
from holdfast.control.registry.updates import stale_version_error
from holdfast.control.store.commands import Key
from holdfast.control.validation.crd import custom_resources as custom_validation

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate

TIMEOUT_S = 30.0
OBJECTS_MAX = 500
"""The most objects in one webhook call."""
CACHED_MAX = 1024
"""The number of conversion results that are cached."""
CACHED_BYTES_MAX = 32 << 10
"""Larger objects are not cached, and are converted each time."""


class ConvertedWrites(NamedTuple):
    """The result of converting the writes of one commit to the storage version."""

    intents: dict[int, Intent]
    """The intents whose message was converted, by position."""
    errors: dict[int, ApiError]
    """The errors, by position."""
    entries: dict[Key, CacheEntry]
    """The existing objects that were stored in an older version, converted."""


def is_same(sent: Any, existing: Any) -> bool:
    """Return whether a write changes only the metadata, leaving version and content as stored."""
    return (sent.version, sent.json) == (existing.version, existing.json)


class WebhookConverter:
    """Calls conversion webhooks, and caches the newest results.

    `uid` generates the UID of each ConversionReview. `caller` is the transport that sends requests
    to webhooks, or None if no webhooks are to be called.
    """

    def __init__(
        self, cache: Cache, uid: Callable[[], str], caller: WebhookTransport | None
    ) -> None:
        self.caller = caller
        self._cache = cache
        self._uid = uid
        self._results: OrderedDict[tuple[CustomKind, bytes], Any] = OrderedDict()
        self._resources: frozenset[str] | None = None
        cache.subscribe(CRD_RESOURCE, self._on_crd_change)
        cache.on_reset(self._invalidate)

    def _on_crd_change(self, updates: Sequence[CacheUpdate]) -> None:
        """Clear the caches if one of the changed CRDs has or had a conversion webhook."""
        entries = [entry for update in updates for entry in (update.old, update.new) if entry]
        if any(entry.message.spec.conversion.strategy == "Webhook" for entry in entries):
            self._invalidate()

    def _invalidate(self) -> None:
        self._resources = None
        self._results.clear()

    @property
    def resources(self) -> frozenset[str]:
        """The custom resources that have a conversion webhook."""
        if self._resources is None:
            self._resources = frozenset(
                resource
                for resource, crd in served_kinds.established_crds(self._cache)
                if crd.storage.webhook
            )
        return self._resources

    def stored(self, resource: str) -> CustomKind | None:
        """Return a resource's kind in its storage version.

        Return None if the resource has no conversion webhook.
        """
        if not is_custom(resource) or resource not in self.resources:
            return None
        kind = served_kinds.by_resource(self._cache, resource)
        return kind if isinstance(kind, CustomKind) else None

    async def convert_writes(
        self, intents: Mapping[int, tuple[Intent, Key]], context: RequestContext
    ) -> ConvertedWrites:
        """Convert the written objects, and the existing ones, to the current storage version."""
        writes = ConvertedWrites({}, {}, {})
        for position, (intent, key) in intents.items():
            storage_kind = self.stored(intent.resource)
            if storage_kind is None or intent.verb is IntentVerb.DELETE:
                continue
            entry = context.view.get(*key) if key.name else None
            sent = None if intent.subresource == "scale" else intent.message
            is_apply = intent.verb is IntentVerb.APPLY and sent is not None
            if entry and sent is not None and not is_apply and is_same(sent, entry.message):
                continue
            try:
                if is_apply:
                    writes.intents[position] = await self._apply(intent, key, storage_kind, context)
                elif sent is not None and sent.version not in ("", storage_kind.version):
                    (message,) = await self.convert(
                        storage_kind, [self._validate(intent, storage_kind)]
                    )
                    writes.intents[position] = intent._replace(message=message, owns_message=False)
                if entry is not None and entry.message.version != storage_kind.version:
                    writes.entries[key] = await self._entry_in(storage_kind, entry)
            except ApiError as error:
                writes.errors[position] = error.with_traceback(None)
        return writes

    async def _entry_in(self, kind: CustomKind, entry: CacheEntry) -> CacheEntry:
        """Return a copy of a cache entry whose object is converted to the version of `kind`."""
        (message,) = await self.convert(kind, [entry.message])
        return type(entry)(entry.key, entry.revision, entry.created, message, entry.data)

    async def _apply(
        self, intent: Intent, key: Key, storage_kind: CustomKind, context: RequestContext
    ) -> Intent:
        """Merge an apply in its own version, and return it as a converted CREATE or UPDATE.

        The result is valid only for the object's current revision. If the object changes, the write
        fails with a Conflict that names no fields, and the apply is repeated.
        """
        kind = served_kinds.by_resource(self._cache, intent.resource, intent.message.version)
        crd_entry, entry = self._cache.get(CRD_RESOURCE, "", key.resource), self._cache.get(*key)
        assert isinstance(kind, CustomKind) and crd_entry and intent.applied, (
            "the resource is served"
        )
        versions = server_side_apply.ApplyConversions(definitions.read(crd_entry.data), kind, key)
        if entry is not None:
            context = replace(context, converted={key: await self._entry_in(kind, entry)})
        resolved = None
        while resolved is None:
            self._require_unchanged(key, entry)
            try:
                resolved = server_side_apply.resolve(intent, key, kind, context, versions.convert)
            except server_side_apply.ConversionNeededError as error:
                versions.add(error, *await self.convert(error.kind, [error.message]))
        message = resolved.message
        if kind.version != storage_kind.version:
            (message,) = await self.convert(storage_kind, [self._validate(resolved, storage_kind)])
        self._require_unchanged(key, entry)
        config = {**intent.applied.config, "apiVersion": ""}  # "" means the storage version
        return resolved._replace(
            message=message,
            owns_message=False,
            applied=intent.applied._replace(config=config),
            expect_revision=intent.expect_revision or (entry.revision if entry else None),
        )

    def _require_unchanged(self, key: Key, entry: CacheEntry | None) -> None:
        if self._cache.get(*key) is not entry:
            raise stale_version_error(key.resource, key.name)

    def _validate(self, intent: Intent, storage_kind: CustomKind) -> Any:
        """Default and validate the written object in its own version, and return the copy."""
        sent = intent.message
        kind = served_kinds.by_resource(self._cache, intent.resource, sent.version)
        assert isinstance(kind, CustomKind), "every version of a custom kind is custom"
        message = copy_of(sent)
        crd_objects.default(kind, message)
        message.version = kind.version
        field_errors = FieldErrors()
        custom_validation.validate(kind, message, field_errors)
        if field_errors:
            raise invalid(storage_kind.kind, sent.metadata.name, field_errors)
        return message

    async def convert(self, kind: CustomKind, messages: Sequence[Any]) -> list[Any]:
        """Return the objects converted to the version of `kind`. Raises ApiError."""
        converted = list(messages)
        uncached_positions: list[int] = []
        serialized = [message.SerializeToString(deterministic=True) for message in messages]
        for position, message in enumerate(messages):
            if message.version in ("", kind.version) or not kind.webhook:
                continue
            cached = self._results.get((kind, serialized[position]))
            if cached is None:
                uncached_positions.append(position)
            else:
                converted[position] = cached
        for start in range(0, len(uncached_positions), OBJECTS_MAX):
            chunk = uncached_positions[start : start + OBJECTS_MAX]
            results = await self._call(kind, [converted[position] for position in chunk])
            for position, message in zip(chunk, results, strict=True):
                converted[position] = message
                if len(serialized[position]) <= CACHED_BYTES_MAX:
                    self._results[kind, serialized[position]] = message
        while len(self._results) > CACHED_MAX:
            self._results.popitem(last=False)
        return converted

    async def _call(self, kind: CustomKind, messages: Sequence[Any]) -> list[Any]:
        webhook = extensions.WebhookConversion.FromString(kind.webhook)
        trees = [self._to_tree(kind, message) for message in messages]
        uid, uses_older_review = self._uid(), "v1" not in webhook.conversionReviewVersions
        body = reviews.encode_request(trees, kind.api_version, uid, older=uses_older_review)
        try:
            if self.caller is None:
                raise WebhookCallError("webhooks are not called here")
            response = await self.caller.call(webhook.clientConfig, body, TIMEOUT_S)
            converted = await asyncio.to_thread(
                reviews.decode_response,
                response,
                trees,
                kind.api_version,
                uid,
                older=uses_older_review,
            )
        except (WebhookCallError, reviews.ConversionError) as error:
            name = f"{kind.group}/{messages[0].version}, Kind={kind.kind}"
            message = f"conversion webhook for {name} failed: {error}"
            raise ApiError(Reason.INTERNAL, message, kind.kind) from None
        return [self._from_tree(kind, tree) for tree in converted]

    def _to_tree(self, kind: CustomKind, message: Any) -> dict[str, Any]:
        tree = codec.to_json(message, kind)
        return {**tree, "apiVersion": f"{kind.group}/{message.version}"}

    def _from_tree(self, kind: CustomKind, tree: dict[str, Any]) -> Any:
        decoded, causes = codec.from_json(kind.message, tree)
        if causes:
            detail = ", ".join(map(str, causes))
            text = f"conversion webhook for {kind.kind} returned an invalid object: {detail}"
            raise ApiError(Reason.INTERNAL, text, kind.kind)
        message: Any = decoded
        message.version = kind.version
        return message

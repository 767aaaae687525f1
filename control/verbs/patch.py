"""The patch verb, including server-side apply.

An apply configuration is checked here. The registry merges it with the object as it is at the time
of the write. Any other patch is applied to the object's JSON, and the result written as an update.
If the object changes in the meantime, the patch is applied again to the new version, a bounded
number of times. A patch that sets or tests the resourceVersion is not retried.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from holdfast.api import codec, kinds, patches
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid, not_found
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import derived
from holdfast.api.messages import ObjectView
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.offload import run_offloaded
from holdfast.control.registry import ApplyConfiguration, Intent, IntentVerb
from holdfast.control.registry.metadata import revision_of
from holdfast.control.registry.updates import stale_version_error
from holdfast.control.store.commands import Key
from holdfast.control.verbs.read import serialize_for_subresource
from holdfast.control.verbs.requests import scoped_namespace
from holdfast.control.verbs.write import WriteHandler, id_of_attempt

__all__ = ["ApplyHandler", "PatchHandler", "apply_intent", "id_of_attempt"]

NO_STRATEGY = (
    "the body of the request was in an unknown format - accepted media types include: "
    "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml"
)
"""The error message for a strategic merge patch of a custom resource, which has no merge keys."""


class PatchHandler:
    """Handles JSON patches, merge patches and strategic merge patches."""

    def __init__(self, cache: Cache, writer: WriteHandler) -> None:
        self._cache = cache
        self._writer = writer

    async def patch(
        self, request: resources_pb2.PatchRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Patch an object or subresource."""
        kind = by_resource(self._cache, request.resource, request.version)
        message_type: Any = kinds.subresource_message(kind, request.subresource)
        patch = await run_offloaded(len(request.patch), codec.load_json, request.patch)

        async def attempt(options: resources_pb2.WriteOptions) -> resources_pb2.ObjectReply:
            entry = self._entry(request, identity)
            before = await self._object_to_patch(kind, entry, request.subresource)
            size = len(before) + len(request.patch)
            patched = await run_offloaded(
                size, _patch_message, kind, message_type, before, request, patch
            )
            intent = self._writer.authorize(
                identity, "patch", _intent(request, patched.message, entry.revision)
            )
            # With `derived`, a conflict makes the retrier run this attempt again.
            reply = await self._writer.attempt(
                intent, identity, options, derived=not patched.pinned
            )
            reply.warnings.extend(patched.warnings)
            return reply

        key = Key(request.resource, request.namespace, request.name)
        return await self._writer.retrier.run(key, request.options, attempt)

    async def _object_to_patch(self, kind: Kind, entry: CacheEntry, subresource: str) -> bytes:
        """Return the serialized object to patch, converted to the API version of the patch."""
        data = serialize_for_subresource(kind, entry, subresource)
        if isinstance(kind, CustomKind) and kind.webhook and subresource != "scale":
            message = kind.message.FromString(data)
            (converted,) = await self._writer.conversions.convert(kind, [message])
            data = converted.SerializeToString()
        return data

    def _entry(self, request: resources_pb2.PatchRequest, identity: Identity) -> CacheEntry:
        """Return the current object, or raise ApiError NotFound.

        The caller is authorized first, so that a forbidden caller cannot learn whether the object
        exists.
        """
        entry = self._cache.get(request.resource, request.namespace, request.name)
        old = None if entry is None else entry.message
        self._writer.authorize(identity, "patch", _intent(request, old, None))
        if entry is None:
            raise not_found(request.resource, request.name)
        return entry


def _intent(request: resources_pb2.PatchRequest, message: Any, expect: int | None) -> Intent:
    """Return the registry's update request. `expect` is the revision that the object must have."""
    return Intent(
        IntentVerb.UPDATE,
        request.resource,
        request.namespace,
        request.name,
        message,
        request.subresource,
        expect_revision=expect,
    )


class _PatchResult(NamedTuple):
    """The result of applying a patch."""

    message: Any
    pinned: bool
    """Whether the patch sets or tests the resourceVersion, in which case it is not retried."""
    warnings: Sequence[str]


def _patch_message(
    kind: Kind,
    message_type: Any,
    data: bytes,
    request: resources_pb2.PatchRequest,
    patch: Any,
) -> _PatchResult:
    """Apply a patch to the serialized object `data`."""
    before = message_type.FromString(data)
    is_whole_object = message_type is kind.message
    # A patch that touches managedFields must see them in the form that the client read.
    if is_whole_object and b"managedFields" in request.patch:
        derived.fill(before, kind)
    tree = codec.to_json(before, kind) if is_whole_object else codec.to_json(before)
    header = {key: tree.get(key) for key in ("apiVersion", "kind")}
    tree = _patch_tree(request.type, tree, patch, message_type)
    if not isinstance(tree, dict):
        raise ApiError(Reason.BAD_REQUEST, "the patched document is not an object")
    for key, value in header.items():
        if tree.pop(key, value) != value and is_whole_object:
            raise ApiError(Reason.BAD_REQUEST, f"a patch cannot change {key}", kind.kind)
    if is_whole_object:
        after, causes = codec.decode_as(kind, tree)
    else:
        after, causes = codec.from_json(message_type, tree, strict=True)
    only_ignorable_causes = request.lenient and all(map(codec.is_unknown, causes))
    if causes and not only_ignorable_causes:
        text = ", ".join(str(cause) for cause in causes)
        message = f"strict decoding error: {text}"
        raise ApiError(Reason.BAD_REQUEST, message, kind.kind, request.name, tuple(causes))
    patched: Any = after
    if not kind.namespaced:
        patched.metadata.ClearField("namespace")
    if before.metadata.name and not patched.metadata.name:
        raise ApiError(Reason.BAD_REQUEST, "a patch cannot remove metadata.name", kind.kind)
    patched_version = patched.metadata.resourceVersion
    if patched_version and patched_version != before.metadata.resourceVersion:
        raise stale_version_error(kind.resource, request.name)
    patched.metadata.ClearField("resourceVersion")
    return _PatchResult(patched, _names_revision(patch), [cause.message for cause in causes])


def _names_revision(patch: Any) -> bool:
    """Return whether the patch sets metadata.resourceVersion, or tests it (JSON patch)."""
    if isinstance(patch, dict):
        metadata = patch.get("metadata")
        return isinstance(metadata, dict) and "resourceVersion" in metadata
    paths = [step.get("path") for step in patch if isinstance(step, dict)]
    return "/metadata/resourceVersion" in paths


def _patch_tree(type_: int, tree: dict[str, Any], patch: Any, message_type: Any) -> Any:
    if type_ == resources_pb2.JSON_PATCH:
        if not isinstance(patch, list):
            raise ApiError(Reason.BAD_REQUEST, "a JSON patch is a list of operations (RFC 6902)")
        return patches.json_patch(tree, patch)
    if not isinstance(patch, dict):
        raise ApiError(Reason.BAD_REQUEST, "a merge patch is a JSON object (RFC 7386)")
    if type_ == resources_pb2.MERGE_PATCH:
        return patches.merge_patch(tree, patch)
    if type_ == resources_pb2.STRATEGIC_PATCH and message_type is CustomObject:
        raise ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, NO_STRATEGY)
    if type_ == resources_pb2.STRATEGIC_PATCH:
        return patches.strategic_patch(tree, patch, message_type)
    raise ApiError(Reason.BAD_REQUEST, f"unknown patch type {type_}")


class ApplyHandler:
    """Handles Patch requests of type APPLY_PATCH."""

    def __init__(self, cache: Cache, writer: WriteHandler) -> None:
        self._cache = cache
        self._writer = writer

    async def apply(
        self, request: resources_pb2.PatchRequest, identity: Identity
    ) -> resources_pb2.ObjectReply:
        """Apply a configuration to an object or subresource. A missing object is created."""
        intent = await run_offloaded(len(request.patch), apply_intent, request, self._cache)
        if identity.node:
            message = "nodes cannot use server-side apply"
            raise ApiError(Reason.FORBIDDEN, message, request.resource, request.name)
        intent = self._writer.authorize(identity, "patch", intent)
        return await self._writer.write(intent, identity, request.options)


def apply_intent(request: resources_pb2.PatchRequest, view: ObjectView) -> Intent:
    """Return the APPLY intent for a request.

    `view` provides the CRDs, for looking up a custom kind. Raises ApiError if the request has no
    field manager, or if the body is not a valid apply configuration for the kind.
    """
    kind = by_resource(view, request.resource, request.version)
    message_type: Any = kinds.subresource_message(kind, request.subresource)
    if not request.options.field_manager:
        cause = Cause(CauseReason.REQUIRED, "fieldManager", "is required for apply patch")
        raise invalid("PatchOptions", "", [cause])
    config = codec.load_json(request.patch)
    if not isinstance(config, dict):
        raise ApiError(Reason.BAD_REQUEST, "an apply configuration must be an object", kind.kind)
    is_whole_object = message_type is kind.message
    _check_type(config, kind, is_main_resource=is_whole_object)
    decoded, causes = (
        codec.decode_as(kind, config) if is_whole_object else codec.from_json(message_type, config)
    )
    if causes:
        detail = "failed to create typed patch object: " + ", ".join(map(_describe_cause, causes))
        raise ApiError(Reason.BAD_REQUEST, detail, kind.kind, request.name, tuple(causes))
    sent: Any = decoded
    if sent.metadata.managedFields:
        raise ApiError(Reason.BAD_REQUEST, "metadata.managedFields must be nil", kind.kind)
    if sent.metadata.namespace and not kind.namespaced:
        del config["metadata"]["namespace"]
    return Intent(
        IntentVerb.APPLY,
        request.resource,
        scoped_namespace(kind, request.namespace, sent),
        request.name or sent.metadata.name,
        sent,
        request.subresource,
        expect_revision=revision_of(sent.metadata.resourceVersion, kind.kind, request.name),
        applied=ApplyConfiguration(config, request.force),
    )


def _describe_cause(cause: Cause) -> str:
    """Describe a field error, in Kubernetes' words for an unknown field."""
    unknown = codec.is_unknown(cause)
    return f".{cause.field}: field not declared in schema" if unknown else str(cause)


def _check_type(config: dict[str, Any], kind: Kind, *, is_main_resource: bool) -> None:
    """Require the right apiVersion and kind in an apply configuration, as Kubernetes does.

    `is_main_resource` is False if the configuration is for the scale subresource.
    """
    declared = config.get("apiVersion"), config.get("kind")
    wanted = (kind.api_version, kind.kind) if is_main_resource else ("autoscaling/v1", "Scale")
    if declared != wanted:
        message = f"the apply configuration must have apiVersion {wanted[0]} and kind {wanted[1]}"
        raise ApiError(Reason.BAD_REQUEST, message, kind.kind)

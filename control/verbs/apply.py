"""The server-side apply verb: decode and check an apply configuration, then commit it.

The request becomes an `Intent`, the registry's form of a write request. The registry performs the
merge, against the object as it is at the time of the write.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid
from holdfast.api.identity import Identity
from holdfast.api.kinds import Kind
from holdfast.api.messages import ObjectView
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.cache import Cache
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.offload import run_offloaded
from holdfast.control.registry import ApplyConfiguration, Intent, IntentVerb
from holdfast.control.registry.metadata import revision_of
from holdfast.control.verbs.requests import scoped_namespace
from holdfast.control.verbs.write import WriteHandler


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

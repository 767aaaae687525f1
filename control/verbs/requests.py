"""Convert write requests to registry intents, and the registry's results to batch outcomes.

An intent is one requested write, in the form that the registry takes. The functions raise ApiError
for malformed requests, and do not authorize. Their `view` argument provides the CRDs, to look up
custom kinds.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.core.v1 import core_pb2
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import status_bytes
from holdfast.api.messages import ObjectView
from holdfast.api.objects.conditions import BY_EVICTION
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.control.cache.served_kinds import by_resource
from holdfast.control.registry.intents import Intent, IntentVerb, Propagation
from holdfast.control.registry.metadata import revision_of
from holdfast.control.verbs.decoding import decode

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.control.registry.intents import WriteResult

_PROPAGATION = {
    resources_pb2.BACKGROUND: Propagation.BACKGROUND,
    resources_pb2.FOREGROUND: Propagation.FOREGROUND,
    resources_pb2.ORPHAN: Propagation.ORPHAN,
}
_BATCH_SUBRESOURCES = ("", "status")
_BATCH_VERBS = {resources_pb2.CREATE: IntentVerb.CREATE, resources_pb2.UPDATE: IntentVerb.UPDATE}


def scoped_namespace(kind: kinds.Kind, namespace: str, message: Any) -> str:
    """Clear the namespace of a cluster-scoped object as Kubernetes does, and return the request's.

    gRPC clients copy the object's namespace into the request, so that copy is dropped too. Call
    this before authorization, or a RoleBinding in that namespace would apply.
    """
    if kind.namespaced or not (sent := message.metadata.namespace):
        return namespace
    message.metadata.ClearField("namespace")
    return "" if namespace == sent else namespace


def create_intent(
    request: resources_pb2.CreateRequest, view: ObjectView, decoded: Message | None = None
) -> Intent:
    """Return the intent for a create. Creating a Binding updates the pod's node.

    `decoded` is the message of which `request.object` is the serialization, if the caller has it.
    """
    resource = request.resource
    kind = by_resource(view, resource)
    if not request.subresource:
        # A CRD's schema is recursive, and only parsing shows whether it is too deep to read back.
        if not isinstance(decoded, kind.message) or resource == CRD_RESOURCE:
            decoded = decode(kind.message, request.object)
        else:
            codec.normalize(decoded, request.object)
        namespace, name = scoped_namespace(kind, request.namespace, decoded), request.name
        return Intent(IntentVerb.CREATE, resource, namespace, name, decoded, owns_message=True)
    if request.subresource != "binding" or kind.resource != "pods":
        detail = f'{kind.resource} have no subresource "{request.subresource}" that can be created'
        raise ApiError(Reason.NOT_FOUND, detail, kind.kind)
    binding = decode(core_pb2.Binding, request.object)
    if binding.target.kind not in ("", "Node"):
        detail = f'target.kind must be "Node", not "{binding.target.kind}"'
        raise ApiError(Reason.BAD_REQUEST, detail, "Binding", request.name)
    pod = core_pb2.Pod()
    pod.metadata.CopyFrom(binding.metadata)
    pod.spec.nodeName = binding.target.name
    namespace = request.namespace or binding.metadata.namespace
    name = request.name or binding.metadata.name
    return Intent(IntentVerb.UPDATE, kind.resource, namespace, name, pod, "binding")


def update_intent(request: resources_pb2.UpdateRequest, view: ObjectView) -> Intent:
    """Return the intent that replaces an object or subresource."""
    kind = by_resource(view, request.resource)
    if request.subresource == "binding":
        detail = f"a binding of {kind.resource} is created, not updated"
        raise ApiError(Reason.METHOD_NOT_ALLOWED, detail, kind.kind)
    message = decode(kinds.subresource_message(kind, request.subresource), request.object)
    namespace, name = scoped_namespace(kind, request.namespace, message), request.name
    resource, subresource = request.resource, request.subresource
    return Intent(
        IntentVerb.UPDATE, resource, namespace, name, message, subresource, owns_message=True
    )


def delete_intent(
    resource: str, namespace: str, name: str, options: resources_pb2.DeleteOptions, view: ObjectView
) -> Intent:
    """Return the intent for a delete, with its preconditions."""
    kind = by_resource(view, resource)
    propagation = _PROPAGATION.get(options.propagation)
    if propagation is None:
        detail = f"unknown propagation policy {options.propagation}"
        raise ApiError(Reason.BAD_REQUEST, detail, kind.kind, name)
    if options.evict and resource != "pods":
        raise ApiError(Reason.BAD_REQUEST, "only pods can be evicted", kind.kind, name)
    return Intent(
        IntentVerb.DELETE,
        resource,
        namespace,
        name,
        expect_revision=revision_of(options.resource_version, kind.kind, name),
        uid=options.uid,
        propagation=propagation,
        grace_period_s=options.grace_period_s if options.HasField("grace_period_s") else None,
        disruption=BY_EVICTION if options.evict else "",
    )


def batch_intent(write: resources_pb2.BatchWrite, view: ObjectView) -> Intent:
    """Return the intent for one write of a batch."""
    if write.verb == resources_pb2.DELETE:
        name, options = write.name, write.delete_options
        if options.write.wait_ms:
            raise ApiError(Reason.BAD_REQUEST, "wait cannot be used with a batch")
        intent = delete_intent(write.resource, write.namespace, name, options, view)
        if write.uid and intent.uid and intent.uid != write.uid:
            raise ApiError(Reason.BAD_REQUEST, "uid and delete_options.uid are not the same")
        return intent._replace(uid=write.uid) if write.uid else intent
    verb, resource, subresource = _BATCH_VERBS.get(write.verb), write.resource, write.subresource
    if verb is None:
        raise ApiError(Reason.BAD_REQUEST, f"unknown verb {write.verb} in a batch write")
    if subresource not in _BATCH_SUBRESOURCES:
        raise ApiError(Reason.BAD_REQUEST, f'a batch cannot write the subresource "{subresource}"')
    message = decode(_message_of(resource), write.object)
    namespace, name, uid = write.namespace, write.name, write.uid
    if message.metadata.namespace:
        namespace = scoped_namespace(by_resource(view, resource), namespace, message)
    return Intent(verb, resource, namespace, name, message, subresource, uid=uid, owns_message=True)


def fill_outcome(
    outcome: resources_pb2.BatchOutcome,
    write: resources_pb2.BatchWrite,
    result: WriteResult | ApiError,
) -> None:
    """Fill in the `outcome` of one write of a batch from `result`, the registry's result or error.

    If the server generated the object's name, the outcome includes it.
    """
    if isinstance(result, ApiError):
        outcome.refusal = status_bytes(result)
        return
    outcome.revision = result.revision
    outcome.warnings.extend(result.warnings)
    if result.entry is not None and not write.name:
        outcome.name = result.entry.key.name


@cache  # errors are not cached
def _message_of(resource: str) -> type[Message]:
    if kinds.is_custom(resource):  # the registry checks that the CRD exists
        return kinds.message_of(resource)
    return kinds.require_stored(kinds.by_resource(resource)).message

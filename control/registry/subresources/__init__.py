"""Prepares updates of subresources. The module `registry.preparation` calls `handler_for`.

The subresources are status, scale, a Namespace's finalize, a Pod's binding, ephemeralcontainers and
resize, and a CertificateSigningRequest's approval. Each handler starts from the stored object and
changes only its own part, so writers of different subresources never overwrite each other.

A handler turns an intent (a requested write) into a draft (the store writes that carry it out).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any

import holdfast.control.registry.deletion as deletion
import holdfast.control.registry.plugins as plugins
import holdfast.control.registry.strategies as strategies
from holdfast.api import codec, selectors
from holdfast.api.autoscaling.v1 import autoscaling_pb2
from holdfast.api.core.v1 import core_pb2
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, conflict, invalid, not_found
from holdfast.api.kinds import Kind
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods import ephemeral, mirrors, resize
from holdfast.api.objects.rules.certificate_requests import RESOURCE
from holdfast.control.registry.drafts import Draft, RequestContext, unchanged
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.ownership import managed_fields
from holdfast.control.registry.strategies import limit_ranges
from holdfast.control.registry.subresources import certificates, custom_resources, status_metadata
from holdfast.control.registry.updates import WriteTarget
from holdfast.control.validation import objects

SubresourceHandler = Callable[[Intent, Kind, RequestContext], Draft]


def handler_for(kind: Kind, subresource: str) -> SubresourceHandler:
    """Return the update handler of a subresource. Raises ApiError NotFound if there is none."""
    handler = _BY_KIND.get((kind.resource, subresource)) or _UPDATES.get(subresource)
    if isinstance(kind, CustomKind) and subresource in kind.subresources:
        custom_handler: SubresourceHandler = _CUSTOM[subresource]
        return custom_handler
    if handler is None or subresource not in kind.subresources:
        message = f'{kind.resource} have no subresource "{subresource}" that can be updated'
        raise ApiError(Reason.NOT_FOUND, message, kind.kind)
    return handler


def _update_status(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    new = target.copy()
    status, is_system = new.status, context.caller.is_system_component
    status.CopyFrom(intent.message.status)
    if not intent.owns_message:
        codec.normalize(status)
    strategy = strategies.strategy_of(kind)
    strategy.default_status(new)
    if context.caller.node:
        strategy.keep_external_status(new, target.old)
        strategy.redact_status(new, target.old, context)
    metadata_changed = not is_system and status_metadata.copy_metadata(new, intent.message, kind)
    metadata_changed |= status_metadata.copy_dependency_status(new, intent.message, context)
    for plugin in plugins.for_resource(kind.resource):
        metadata_changed |= plugin.annotate_status(new, target.old, intent.message, context)
    if (
        not metadata_changed
        and status == target.old.status
        and not managed_fields.changes_owners(intent, target.old)
    ):
        return unchanged(target.entry)
    causes = strategy.validate_status(new, target.old, context)
    for plugin in plugins.for_resource(kind.resource):
        causes += plugin.validate_status(new, target.old)
    if metadata_changed:
        causes = [*objects.validate_metadata(kind, target.old, new), *causes]
    if causes:
        raise invalid(kind.kind, target.key.name, causes)
    managed_fields.update(new, target.old, intent, kind, context)
    if not is_system:
        strategy.record_external_status(new, target.old)
    return target.draft(new, kind, [])


def _update_scale(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    replicas = intent.message.spec.replicas
    if replicas < 0:
        message = f"{replicas}: must be greater than or equal to 0"
        raise invalid(
            "Scale", target.key.name, [Cause(CauseReason.INVALID, "spec.replicas", message)]
        )
    is_same = target.old.spec.replicas == replicas
    if is_same and not managed_fields.changes_owners(intent, target.old):
        return unchanged(target.entry)
    new = target.copy()
    new.spec.replicas = replicas
    plugins.validate(kind.resource, new, target.old, context)
    new.metadata.generation += not is_same
    managed_fields.update(new, target.old, intent, kind, context)
    return target.draft(new, kind, [])


def _bind_pod(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    node = intent.message.spec.nodeName
    name = target.key.name
    if not node:
        cause = Cause(CauseReason.REQUIRED, "target.name", "the node to bind the pod to")
        raise invalid("Binding", name, [cause])
    if target.old.metadata.HasField("deletionTimestamp"):
        raise conflict("pods", name, "it is being deleted and cannot be bound to a node")
    spec = target.old.spec
    if spec.nodeName:
        raise conflict("pods", name, f'it is already bound to node "{spec.nodeName}"')
    if spec.schedulingGates:
        raise conflict("pods", name, "it has scheduling gates and cannot be bound to a node")
    if context.view.get("nodes", "", node) is None:
        raise not_found("nodes", node)
    new = target.copy()
    new.spec.nodeName = node
    _mark_scheduled(new.status, int(context.now))
    managed_fields.update(new, target.old, intent, kind, context)
    return target.draft(new, kind, [])


def _mark_scheduled(status: Any, now_s: int) -> None:
    conditions = status.conditions
    for index, condition in enumerate(conditions[:]):
        if condition.type == "PodScheduled":
            del conditions[index]
            break
    status.MergeFromString(_scheduled_status(now_s))


@lru_cache(maxsize=8)  # the current second and a few earlier ones
def _scheduled_status(now_s: int) -> bytes:
    """Return a serialized PodStatus that holds only the PodScheduled condition.

    Merging it into a pod's status appends that condition.
    """
    status = core_pb2.PodStatus()
    condition = status.conditions.add(type="PodScheduled", status="True")
    condition.lastTransitionTime.seconds = now_s
    return status.SerializeToString()


def _update_ephemeral_containers(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    new, old = target.copy(), target.old
    new.spec.ClearField("ephemeralContainers")
    new.spec.ephemeralContainers.MergeFrom(intent.message.spec.ephemeralContainers)
    if not intent.owns_message:
        codec.normalize(new.spec)
    objects.default(kind, new)
    if new.spec == old.spec and not managed_fields.changes_owners(intent, old):
        return unchanged(target.entry)
    errors = FieldErrors()
    if mirrors.is_mirror(old):
        errors.forbidden("spec.ephemeralContainers", "static pods do not support them")
    ephemeral.validate_update(old.spec, new.spec, errors)
    return _draft_changed_spec(target, new, intent, kind, context, errors)


def _resize(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    new, old = target.copy(), target.old
    errors = FieldErrors()
    resize.copy_resources(new.spec, intent.message.spec, errors)
    if not intent.owns_message:
        codec.normalize(new.spec)
    ranges = limit_ranges.in_namespace(target.key.namespace, context.view)
    if ranges:
        new.spec.CopyFrom(limit_ranges.apply_defaults(new, ranges).spec)
    objects.default(kind, new)
    if new.spec == old.spec and not errors and not managed_fields.changes_owners(intent, old):
        return unchanged(target.entry)
    if mirrors.is_mirror(old):
        errors.forbidden("spec", "static pods cannot be resized")
    if not errors:
        resize.validate_update(old, new, errors)
    draft = _draft_changed_spec(target, new, intent, kind, context, errors)
    limit_ranges.check(new, ranges)
    return draft


def _draft_changed_spec(
    target: WriteTarget,
    new: Any,
    intent: Intent,
    kind: Kind,
    context: RequestContext,
    errors: FieldErrors,
) -> Draft:
    """Validate a pod with a changed spec and return its draft. `errors` has the errors so far."""
    causes = [*errors, *objects.check(kind, new)]
    if causes:
        raise invalid(kind.kind, target.key.name, causes)
    new.metadata.generation += new.spec != target.old.spec
    managed_fields.update(new, target.old, intent, kind, context)
    return target.draft(new, kind, [])


def _finalize(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    target = WriteTarget(intent, kind, context)
    new = target.copy()
    new.spec.finalizers[:] = intent.message.spec.finalizers
    strategy = strategies.strategy_of(kind)
    if new.metadata.HasField("deletionTimestamp") and deletion.can_remove(new, strategy):
        return deletion.remove(target, kind, context)
    if new.spec == target.old.spec:
        return unchanged(target.entry)
    return target.draft(new, kind, [])


_UPDATES: dict[str, SubresourceHandler] = {
    "status": _update_status,
    "scale": _update_scale,
    "binding": _bind_pod,
    "ephemeralcontainers": _update_ephemeral_containers,
    "resize": _resize,
    "finalize": _finalize,
}

_BY_KIND: dict[tuple[str, str], SubresourceHandler] = {
    (RESOURCE, "approval"): certificates.update_approval,
    (RESOURCE, "status"): certificates.update_status,
}
"""The handlers that are specific to one kind, by resource and subresource."""

_CUSTOM: dict[str, Any] = {
    "status": custom_resources.update_status,
    "scale": custom_resources.update_scale,
}


def scale_of(kind: Kind, message: Any) -> autoscaling_pb2.Scale:
    """Return the Scale of an object whose kind has the scale subresource."""
    if isinstance(kind, CustomKind):
        return custom_resources.scale_of(kind, message)
    meta = message.metadata
    scale = autoscaling_pb2.Scale()
    scale.metadata.name, scale.metadata.namespace = meta.name, meta.namespace
    scale.metadata.uid = meta.uid
    scale.metadata.creationTimestamp.CopyFrom(meta.creationTimestamp)
    scale.spec.replicas = message.spec.replicas
    scale.status.replicas = message.status.replicas
    scale.status.selector = _selector_text(selectors.as_message(message.spec.selector))
    return scale


def _selector_text(selector: Any) -> str:
    """Format a LabelSelector as Kubernetes' LabelSelectorAsSelector prints it."""
    terms = [f"{key}={value}" for key, value in selector.matchLabels.items()]
    for item in selector.matchExpressions:
        values = ",".join(sorted(item.values))
        forms = {
            "In": f"{item.key} in ({values})",
            "NotIn": f"{item.key} notin ({values})",
            "Exists": item.key,
            "DoesNotExist": f"!{item.key}",
        }
        terms.append(forms.get(item.operator, item.key))
    return ",".join(sorted(terms))

"""Prepares creates: resolves the namespace and name, defaults, validates and sets system metadata.

It turns an intent (a requested write) into a draft (the store writes that carry it out), and is
called by `preparation`. The store, not this module, checks that the name is free, so that a retried
request is recognized as the same one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import holdfast.control.registry.metadata as metadata
import holdfast.control.registry.plugins as plugins
import holdfast.control.registry.strategies as strategies
import holdfast.control.registry.strategies.limit_ranges as limit_ranges
import holdfast.control.registry.strategies.service_accounts as service_accounts
import holdfast.control.registry.templates as templates
from holdfast.api import codec
from holdfast.api.codec.protowire import first_field_end
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason, invalid, not_found
from holdfast.api.kinds import Kind
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.metadata import validate as validate_metadata
from holdfast.api.objects.pods import runtime_options, security, volume_fills
from holdfast.api.values import names
from holdfast.control.registry.drafts import Draft, RequestContext, serialize
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.reference_warnings import WriteWarner
from holdfast.control.registry.strategies.generic import has_spec
from holdfast.control.registry.strategies.namespaces import terminating_error
from holdfast.control.store.commands import ABSENT, Key, StoreWrite
from holdfast.control.validation import objects

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.core.v1 import core_pb2 as core


class CreatePreparer:
    """Prepares the creates of one kind for one caller, and shares their common lookups.

    An instance is used for the writes of one commit. During that time, a namespace that it has
    already checked cannot be removed.
    """

    __slots__ = (
        "_context",
        "_in_place",
        "_is_pod",
        "_is_volume_due",
        "_kind",
        "_message",
        "_open_namespaces",
        "_pod_mutators",
        "_stamp",
        "_strategy",
        "_warner",
        "_within_limits",
    )

    def __init__(self, kind: Kind, context: RequestContext) -> None:
        self._kind = kind
        self._context = context
        self._message: type[Message] = kind.message  # the kind's protobuf class
        self._strategy = strategies.strategy_of(kind)
        self._warner = WriteWarner(kind, context)
        self._is_pod = kind.resource == "pods"
        mutators = plugins.registered().pod_mutators if self._is_pod else ()
        self._pod_mutators = [create(context.view) for create in mutators]
        # Whether new pods get the service account token volume in their spec.
        self._is_volume_due = self._is_pod and service_accounts.needs_token_volume(context)
        # Whether a sent message may be modified in place. It must be copied if the original is
        # needed later: to cache a pod's spec, or to retry an allocation.
        self._in_place = not (self._is_pod or self._strategy.has_addresses)
        has_generation = has_spec(self._message)
        # The serialized metadata that every new object of this commit gets.
        self._stamp = metadata.creation_metadata(
            context.manager, kind.api_version, int(context.now), has_generation=has_generation
        )
        self._open_namespaces: set[str] = set()  # namespaces known to accept new objects
        # The pod specs known to satisfy the LimitRanges of a namespace.
        self._within_limits: set[tuple[str, bytes]] = set()

    def draft(self, intent: Intent, key: Key) -> Draft:
        """Return the draft for a new object. Raises ApiError.

        The name in `key` is "" if it is to be generated.
        """
        kind, context = self._kind, self._context
        sent = self._sent_object(intent)
        ranges: Sequence[core.LimitRange] = ()
        if self._is_pod:
            sent = self._mutate_pod(sent, key[1])
            self._check_runtime_options(sent)
            ranges = limit_ranges.in_namespace(key[1], context.view)
            sent = limit_ranges.apply_defaults(sent, ranges) if ranges else sent
        # The serialized pod without its metadata, if an equal spec has already been validated.
        cached_body = context.spec_cache.find(sent.spec) if self._is_pod else b""
        new: Any = sent if intent.owns_message and self._in_place else self._message()
        if cached_body:
            new.metadata.CopyFrom(sent.metadata)
        elif new is not sent:
            new.CopyFrom(sent)
        meta = new.metadata
        _, namespace, name = key
        if meta.namespace != namespace or kind.namespaced is not bool(namespace):
            metadata.resolve_namespace(kind, intent, meta)
        if namespace and namespace not in self._open_namespaces:
            self._check_namespace(namespace, name)
        if not name or meta.name != name:
            metadata.resolve_name(kind, intent, meta)
            meta.name = name or metadata.generate_name(kind, meta, context)
        metadata.clear_system_fields(meta)
        if not intent.owns_message:
            codec.normalize(meta if cached_body else new)
        allocation_writes = (
            self._check_metadata(meta) if cached_body else self._default_and_validate(new)
        )
        warnings = plugins.annotate(kind.resource, new, None, context)
        meta.uid = meta.uid or context.ids.uid()  # a Job already has one
        meta.MergeFromString(self._stamp)
        if intent.applied is not None:
            del meta.managedFields[:]
            meta.managedFields.extend(intent.message.metadata.managedFields)
        data = serialize(new, kind, cached_body)
        if ranges and cached_body and (namespace, cached_body) not in self._within_limits:
            limit_ranges.check(core_pb2.Pod.FromString(data), ranges)
            self._within_limits.add((namespace, cached_body))
        if self._is_pod and not cached_body:
            body = data[first_field_end(data) :]
            context.spec_cache.add(sent.spec, body)
        if not name:
            key = Key(kind.resource, namespace, meta.name)
        write = StoreWrite(key, data, ABSENT)
        warnings += self._strategy.warnings + self._strategy.content_warnings(new, context)
        warnings += plugins.warnings(kind.resource, new)
        return Draft(
            key,
            (write, *allocation_writes),
            data,
            pinned=True,
            retry_if_exists=not name,
            warnings=warnings + self._warner.warnings(new, None, cached_body),
        )

    def draft_for_mutation(self, intent: Intent, key: Key) -> Draft:
        """Return the defaulted but unvalidated draft that mutating admission sees.

        Raises ApiError.
        """
        kind, context = self._kind, self._context
        sent, (_, namespace, name) = self._sent_object(intent), key
        if self._is_pod:
            sent = service_accounts.apply_account(sent, namespace, context.view)
            sent = service_accounts.with_token_volume(sent, is_due=self._is_volume_due)
            sent = limit_ranges.apply_defaults(
                sent, limit_ranges.in_namespace(namespace, context.view)
            )
        new: Any = self._message()
        new.CopyFrom(sent)
        metadata.resolve_namespace(kind, intent, new.metadata)
        if namespace:
            self._check_namespace(namespace, name)
        if name:
            new.metadata.name = metadata.resolve_name(kind, intent, new.metadata)
        metadata.clear_system_fields(new.metadata)
        codec.normalize(new)
        objects.default(kind, new)
        if not self._strategy.has_addresses:
            templates.allocate(self._strategy, kind.resource, new, None, context)
        data = serialize(new, kind)
        return Draft(key, (StoreWrite(key, data, ABSENT),), data)

    def _mutate_pod(self, pod: core.Pod, namespace: str) -> core.Pod:
        """Return the pod with what its annotations, the features and its account add to it."""
        pod = _with_apparmor_fields(pod)
        for mutator in self._pod_mutators:
            pod = mutator.apply(pod, namespace)
        pod = service_accounts.apply_account(pod, namespace, self._context.view)
        return service_accounts.with_token_volume(pod, is_due=self._is_volume_due)

    def _check_runtime_options(self, pod: core.Pod) -> None:
        """Validate the runtime options, which a cached spec does not cover, and a named node."""
        if not runtime_options.are_used(pod):
            return
        errors = FieldErrors()
        runtime_options.validate(pod, "metadata", errors)
        if pod.spec.nodeName and runtime_options.fills_volumes(pod):
            node = self._context.view.get("nodes", "", pod.spec.nodeName)
            if node and volume_fills.FEATURE not in node.message.status.declaredFeatures:
                reason = "its agent is too old to fill volumes from images"
                errors.invalid("spec.nodeName", pod.spec.nodeName, reason)
        if errors:
            raise invalid(self._kind.kind, pod.metadata.name, errors)

    def _sent_object(self, intent: Intent) -> Any:
        """Return the object that the client sent. Raises ApiError if it cannot be created as is."""
        sent, kind = intent.message, self._kind.kind
        if sent is None:
            raise ApiError(Reason.BAD_REQUEST, f"no {kind} was sent to create")
        if sent.metadata.resourceVersion not in ("", "0"):
            message = "metadata.resourceVersion must not be set on objects to be created"
            raise ApiError(Reason.BAD_REQUEST, message, kind, sent.metadata.name)
        return sent

    def _check_namespace(self, namespace: str, name: str) -> None:
        entry = self._context.view.get("namespaces", "", namespace)
        if entry is None:
            raise not_found("namespaces", namespace)
        if entry.message.metadata.HasField("deletionTimestamp"):
            raise terminating_error(self._kind.resource, namespace, name)
        templates.check_resource(self._kind.resource, entry.message)
        self._open_namespaces.add(namespace)

    def _default_and_validate(self, new: Any) -> list[StoreWrite]:
        """Default, validate and admit a normalized object.

        Returns the writes that allocate its ClusterIP, node ports or pod CIDR.
        """
        self._strategy.before_create(new, self._context)
        objects.default(self._kind, new)
        allocation_writes = templates.allocate(
            self._strategy, self._kind.resource, new, None, self._context
        )
        if causes := objects.check(self._kind, new):
            raise invalid(self._kind.kind, new.metadata.name, causes)
        plugins.validate(self._kind.resource, new, None, self._context)
        self._strategy.admit(new, None, self._context)
        return allocation_writes

    def _check_metadata(self, meta: Any) -> list[StoreWrite]:
        """Validate only the metadata, for a pod whose spec has already been validated."""
        errors = FieldErrors()
        validate_metadata(meta, self._kind, names.subdomain, errors)
        if errors:
            raise invalid(self._kind.kind, meta.name, errors)
        return []


def _with_apparmor_fields(pod: core.Pod) -> core.Pod:
    """Return the pod with its AppArmor annotations copied to the corresponding spec fields.

    This must precede the lookup in the cache of validated specs, which ignores annotations.
    """
    if not pod.metadata.annotations:
        return pod
    errors = FieldErrors()
    converted = security.with_apparmor_fields(pod, errors)
    if errors:
        raise invalid("Pod", pod.metadata.name, errors)
    return converted

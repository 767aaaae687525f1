"""Turns a server-side apply into a create or an update of the current object.

The input and the result are both intents (write requests). The registry calls `resolve` while it
prepares a write, and again if the object changes before the write is committed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import orjson

from holdfast.api import codec, kinds
from holdfast.api.crd.definitions import ParsedCrd
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, invalid, not_found
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import owners
from holdfast.api.managedfields.derived import UNKNOWN_MANAGER
from holdfast.api.managedfields.shapes import MergeShape, shape_of
from holdfast.control.access.authorization import authorize
from holdfast.control.fieldmanager import apply
from holdfast.control.fieldmanager.updater import Convert
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.ownership.managed_fields import tree_of, writer_of
from holdfast.control.registry.placeholders import MANAGERS, is_replaced
from holdfast.control.store.commands import Key

Tree = dict[str, Any]
SUBRESOURCES = ("", "approval", "ephemeralcontainers", "resize", "scale", "status")
"""The subresources that support server-side apply ("" is the object itself)."""


def resolve(
    intent: Intent, key: Key, kind: Kind, context: RequestContext, convert: Convert | None = None
) -> Intent:
    """Return the CREATE or UPDATE for an APPLY. Its message has the new managedFields.

    `convert` is needed for kinds whose versions differ. Raises ApiError Conflict for fields that
    other managers own, BadRequest if the result is not an object of the kind, and Forbidden if the
    object is new and the caller may not create it.
    """
    assert intent.applied is not None, "the intent is an APPLY"
    subresource = intent.subresource
    if subresource not in SUBRESOURCES:
        detail = f"server-side apply of {kind.resource}/{subresource} is not supported"
        raise ApiError(Reason.METHOD_NOT_ALLOWED, detail, kind.kind)
    entry = context.current(*key)
    if entry is None and subresource:
        raise not_found(kind.resource, key.name)
    existing: Any = kind.message() if entry is None else entry.message
    live = tree_of(existing, kind)
    field_owners = {} if entry is None else apply.current_owners(existing.metadata, live, kind)
    (config, force), count = intent.applied, 0
    if not subresource and is_replaced(kind.resource, existing, intent.message):
        field_owners = {
            owner: fields
            for owner, fields in field_owners.items()
            if owner.manager not in (*MANAGERS, UNKNOWN_MANAGER)
        }
    if subresource == "scale":
        count = _applied_replicas(config, key.name)
        config = {"metadata": config.get("metadata") or {}, **_replicas_config(kind, count)}
    writer = writer_of(kind, context, subresource)
    tree, field_owners = apply.apply(
        live, config, field_owners, writer, kind, force=force, convert=convert
    )
    if subresource == "scale":
        scale = {"metadata": config["metadata"], "spec": {"replicas": count}}
        decoded, causes = codec.from_json(kinds.part_message(subresource), scale)
    else:
        decoded, causes = codec.decode_as(kind, tree)
    if causes:
        detail = ", ".join(map(str, causes))
        raise ApiError(Reason.BAD_REQUEST, detail, kind.kind, key.name, tuple(causes))
    if entry is None:
        authorize(
            context.caller,
            "create",
            intent.resource,
            namespace=key.namespace,
            name=key.name,
            view=context.view,
        )
    message: Any = decoded
    del message.metadata.managedFields[:]
    message.metadata.managedFields.extend(owners.to_entries(field_owners))
    return intent._replace(
        verb=IntentVerb.CREATE if entry is None else IntentVerb.UPDATE, message=message
    )


def _applied_replicas(scale: Tree, name: str) -> int:
    """Return the replica count of an applied Scale. Raises ApiError Invalid if it has none."""
    replicas = (scale.get("spec") or {}).get("replicas")
    if replicas is None:
        cause = Cause(CauseReason.REQUIRED, "spec.replicas", "the desired number of replicas")
        raise invalid("Scale", name, [cause])
    count: int = replicas
    return count


def _replicas_config(kind: Kind, count: int) -> Tree:
    """Return a partial object that sets only the kind's replica count."""
    steps: tuple[str, ...] = ("spec", "replicas")
    if isinstance(kind, CustomKind) and kind.scale is not None:
        steps = kind.scale.spec_replicas
    tree: Any = count
    for step in reversed(steps):
        tree = {step: tree}
    config: Tree = tree
    return config


class ConversionNeededError(Exception):
    """An apply needs `message` converted to the version of `kind` before it can continue.

    `text` is the object's canonical JSON, under which the result is cached.
    """

    def __init__(self, kind: CustomKind, message: Any, text: bytes) -> None:
        super().__init__(kind.api_version)
        self.kind, self.message, self.text = kind, message, text


class ApplyConversions:
    """Supplies webhook conversions to one apply, which runs synchronously.

    A missing conversion ends the attempt with an exception. The caller then calls the webhook,
    stores the result here and tries again. An apply needs at most four conversions for each version
    that a manager has written, plus three for the apply as a whole.

    `kind` is the kind in the applied version. It also stands in for versions that no longer exist.
    """

    def __init__(self, definition: ParsedCrd, kind: CustomKind, key: Key) -> None:
        all_kinds = (definition.storage, *definition.kinds.values())
        self._kinds = {version_kind.api_version: version_kind for version_kind in all_kinds}
        self._kind = kind
        self._key = key
        self._converted: dict[tuple[str, bytes], Tree] = {}

    def convert(self, tree: Tree, api_version: str) -> tuple[Tree, MergeShape]:
        """Return a JSON tree converted to `api_version`, and its merge schema in that version.

        This implements `fieldmanager.updater.Convert`. Raises ConversionNeededError if the
        webhook's result is not known yet.
        """
        kind = self._kinds.get(api_version, self._kind)
        if tree["apiVersion"] == kind.api_version:
            return tree, shape_of(kind)
        text = orjson.dumps(tree, option=orjson.OPT_SORT_KEYS)
        if (cached := self._converted.get((kind.version, text))) is not None:
            return cached, shape_of(kind)
        message: Any = codec.from_json(kind.message, tree)[0]
        message.version = tree["apiVersion"].rpartition("/")[2]
        message.metadata.name = self._key.name  # a partial object may have no name
        raise ConversionNeededError(kind, message, text)

    def add(self, wanted: ConversionNeededError, converted: Any) -> None:
        """Store the webhook's result, `converted`, for the conversion that `wanted` asked for."""
        self._converted[wanted.kind.version, wanted.text] = tree_of(converted, wanted.kind)

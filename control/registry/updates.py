"""Prepares an update of a whole object, as opposed to one of its subresources.

`update` turns an intent (a requested write) into a draft (the store writes that carry it out). The
`preparation` module calls it.

The steps are: copy the server-owned metadata and the status from the stored object, apply defaults,
compare (an unchanged object is not written), validate, and record the field manager.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import holdfast.control.registry.deletion as deletion
import holdfast.control.registry.metadata as metadata
import holdfast.control.registry.plugins as plugins
import holdfast.control.registry.strategies as strategies
import holdfast.control.registry.templates as templates
from holdfast.api import codec
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Reason, conflict, invalid, not_found
from holdfast.api.kinds import Kind
from holdfast.control.registry.drafts import Draft, RequestContext, serialize, unchanged
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.ownership import managed_fields
from holdfast.control.registry.reference_warnings import WriteWarner
from holdfast.control.store.commands import StoreWrite
from holdfast.control.validation import objects

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


class WriteTarget:
    """The existing object that an update or delete applies to, with its preconditions checked.

    `pinned` says whether the caller specified a resourceVersion, in which case a conflict is not
    retried. The constructor raises ApiError BadRequest, NotFound or Conflict.
    """

    __slots__ = ("entry", "key", "old", "pinned")

    def __init__(self, intent: Intent, kind: Kind, context: RequestContext) -> None:
        namespace, name = intent.namespace, intent.name
        if intent.message is not None:
            sent = intent.message.metadata
            namespace, name = namespace or sent.namespace, metadata.resolve_name(kind, intent, sent)
        metadata.check_scope(kind, namespace)
        if not name:
            raise ApiError(Reason.BAD_REQUEST, f"a name is required for {kind.resource}")
        entry = context.current(kind.resource, namespace, name)
        if entry is None:
            raise not_found(kind.resource, name)
        expected = metadata.expected_revision(kind, intent, name)
        if expected is not None and expected != entry.revision:
            raise stale_version_error(kind.resource, name)
        self.old: Any = entry.message
        metadata.check_uid(kind, intent, self.old)
        self.key = entry.key
        self.entry: CacheEntry = entry
        self.pinned = expected is not None

    def copy(self) -> Any:
        """Return a copy of the existing object that the caller may modify."""
        new = type(self.old)()
        new.CopyFrom(self.old)
        return new

    def draft(self, new: Any, kind: Kind, extra_writes: list[StoreWrite]) -> Draft:
        """Return the draft that stores `new` in place of the existing object.

        `extra_writes` go into the same commit. They allocate or release ClusterIPs, node ports or
        pod CIDRs, or charge an eviction to disruption budgets.
        """
        data = serialize(new, kind)
        write = StoreWrite(self.key, data, self.entry.revision)
        return Draft(self.key, (write, *extra_writes), data, self.entry, self.pinned)


def stale_version_error(resource: str, name: str) -> ApiError:
    """Return the Conflict error for a resourceVersion that is out of date.

    The text is Kubernetes' OptimisticLockErrorMsg, which controllers search errors for.
    """
    advice = "please apply your changes to the latest version and try again"
    return conflict(resource, name, f"the object has been modified; {advice}")


def _content(kind: Kind, message: Any) -> Any:
    """Return the content whose change requires an update to be defaulted and fully validated.

    That is a pod's spec, or a custom resource's version and body. For other kinds the result is
    None, and every update is fully validated.

    A custom object may stay in an older API version as long as its content does not change.
    """
    if isinstance(kind, CustomKind):
        return message.version, message.json
    return message.spec if kind.resource == "pods" else None


def update(intent: Intent, kind: Kind, context: RequestContext) -> Draft:
    """Return the draft for an update. Raises ApiError."""
    target = WriteTarget(intent, kind, context)
    new: Any = kind.message()
    new.CopyFrom(intent.message)
    metadata.resolve_namespace(kind, intent, new.metadata)
    new.metadata.name = target.key.name
    metadata.keep_system_fields(new.metadata, target.old.metadata)
    strategy = strategies.strategy_of(kind)
    strategy.before_update(new, target.old)
    strategy.keep_autoscaled_replicas(new, target.old, context)
    for plugin in plugins.for_resource(kind.resource):
        plugin.before_update(new, target.old, context)
    if not intent.owns_message:
        codec.normalize(new)
    # A pod's spec was validated on create. If only the metadata has changed, only that is validated
    # again, as when a Job removes its finalizer from thousands of pods.
    content = _content(kind, new)
    content_changed = content is None or content != _content(kind, target.old)
    if content_changed:
        objects.default(kind, new)
    if context.for_mutation:  # Mutating admission gets the object before it is validated.
        return target.draft(new, kind, [])
    allocation_writes = templates.allocate(strategy, kind.resource, new, target.old, context)
    warnings = plugins.annotate(kind.resource, new, target.old, context)
    is_same = new.SerializeToString(deterministic=True) == target.entry.data
    if is_same and not managed_fields.changes_owners(intent, target.old, kind):
        return unchanged(target.entry)
    if content_changed:
        causes = [
            *objects.validate_update(kind, target.old, new),
            *objects.check(kind, new, target.old),
        ]
    else:
        causes = objects.validate_metadata(kind, target.old, new)
    if causes:
        raise invalid(kind.kind, target.key.name, causes)
    if strategy.checks_permissions or not new.metadata.HasField("deletionTimestamp"):
        plugins.validate(kind.resource, new, target.old, context)
        strategy.admit(new, target.old, context)
    if new.metadata.HasField("generation") and strategy.spec_changed(new, target.old):
        new.metadata.generation += 1
    managed_fields.update(new, target.old, intent, kind, context)
    if new.metadata.HasField("deletionTimestamp") and deletion.can_remove(new, strategy):
        return deletion.remove(target, kind, context)
    draft = target.draft(new, kind, allocation_writes)
    draft.warnings = strategy.content_warnings(new, context) + plugins.warnings(kind.resource, new)
    draft.warnings += warnings
    if content_changed:
        draft.warnings += WriteWarner(kind, context).warnings(new, target.old)
    return draft

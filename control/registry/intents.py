"""The registry's write requests (`Intent`) and their results (`WriteResult`), as plain data.

The API handlers, controllers, scheduler and node sessions all write objects through these instead
of using the store directly.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.objects.conditions import BY_EVICTION

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.identity import Identity
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheEntry


class IntentVerb(StrEnum):
    """The operation that an intent requests."""

    CREATE = "create"
    UPDATE = "update"
    DELETE = "delete"
    APPLY = "apply"


CREATING = (IntentVerb.CREATE, IntentVerb.APPLY)
"""The verbs that can create an object."""


class Propagation(StrEnum):
    """What happens to the dependents of a deleted object."""

    BACKGROUND = "Background"
    """The object is removed at once, and its dependents afterwards."""
    FOREGROUND = "Foreground"
    """The dependents are removed first."""
    ORPHAN = "Orphan"
    """The dependents are kept."""


class ApplyConfiguration(NamedTuple):
    """The input of a server-side apply."""

    config: dict[str, Any]
    """The applied configuration as JSON: every field that the manager wants to own."""
    force: bool
    """Whether to take over conflicting fields from other managers."""


class Intent(NamedTuple):
    """One requested write.

    A CREATE may leave `namespace` and `name` empty. They are then taken from the message, which may
    have generateName instead of a name.
    """

    verb: IntentVerb
    resource: str
    namespace: str
    name: str
    message: Any = None
    """The object, for CREATE and UPDATE. The registry modifies it only if `owns_message` is set."""
    subresource: str = ""
    """For UPDATE and APPLY. "status" uses only the message's `.status`, "scale" takes an
    autoscaling/v1 Scale, "binding" uses a Pod's `.spec.nodeName`, and "finalize" uses a Namespace's
    `.spec.finalizers`.
    """
    expect_revision: int | None = None
    """The revision that the object must have.

    With None, the message's metadata.resourceVersion is used instead. If that is empty too, the
    object may have any revision.
    """
    uid: str = ""
    """The UID that the object must have, or "" for any."""
    propagation: Propagation = Propagation.BACKGROUND
    """For DELETE. What happens to the object's dependents."""
    grace_period_s: int | None = None
    """For DELETE. None means the object's own grace period."""
    owns_message: bool = False
    """Whether the message was decoded for this intent alone and is normalized, so that the registry
    may modify and store it without a copy.
    """
    disruption: str = ""
    """For DELETE of a pod by someone other than its owner: the reason for the pod's
    DisruptionTarget condition.
    """
    within_budget: bool = False
    """Whether the delete must respect disruption budgets. An eviction always must."""
    applied: ApplyConfiguration | None = None
    """For APPLY, which becomes a CREATE or an UPDATE when the intent is prepared."""
    caller: Identity | None = None
    """The caller, if several callers share a commit. None means the caller of the commit."""
    drop_finalizer: str = ""
    """For DELETE. A finalizer to remove in the same write."""

    @classmethod
    def update_of(cls, entry: CacheEntry, message: ApiObject, subresource: str = "") -> Intent:
        """Return the update of a cached object that fails if the object has changed since."""
        return cls(IntentVerb.UPDATE, *entry.key, message, subresource, entry.revision)

    @classmethod
    def deletion_of(cls, entry: CacheEntry) -> Intent:
        """Return the deletion of a cached object, which spares a later one of the same name."""
        return cls(IntentVerb.DELETE, *entry.key, uid=entry.message.metadata.uid)

    @classmethod
    def status_of(cls, resource: str, stored: Any, status: Message) -> Intent:
        """Return the write of a status at any revision. Only its sole writer may use this."""
        meta, message = stored.metadata, type(stored)(status=status)
        key = resource, meta.namespace, meta.name
        return cls(IntentVerb.UPDATE, *key, message, "status", uid=meta.uid)

    @property
    def uses_disruption_budget(self) -> bool:
        """Whether the write counts against disruption budgets."""
        return self.within_budget or self.disruption == BY_EVICTION


class WriteResult(NamedTuple):
    """The result of a write that succeeded, or that had nothing to change."""

    entry: CacheEntry | None
    """The object as written. For a DELETE, its last state."""
    revision: int
    """The revision of the change, or of the object if it is unchanged. 0 for a dry-run create."""
    warnings: tuple[str, ...] = ()
    """Warnings for the caller."""

"""The base `Strategy`, whose defaults apply to every kind that does not override them.

An intent is one requested write. "Addresses" are the values that the cluster allocates: ClusterIPs,
node ports and pod CIDRs. Each allocation is a store write of its own, committed together with the
object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Cause
from holdfast.control.registry.drafts import Draft, RequestContext
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor


class Strategy:
    """The hooks that the registry calls while it prepares a write of one kind.

    `new` is always the registry's own copy, which a hook may modify. `old` is the stored object, or
    None if the write is a create.
    """

    has_addresses = False
    """Whether writes can allocate or release addresses. Each write then gets its own commit."""
    checks_permissions = False
    """Whether `admit` checks the caller's permissions. It then also runs on terminating objects."""
    warnings: tuple[str, ...] = ()
    """Warnings for every caller that creates an object of the kind."""

    def before_create(self, new: Any, _context: RequestContext) -> None:
        """Set the fields that the system owns. By default, drop a status that the client sent."""
        if has_status(new):
            new.ClearField("status")

    def before_update(self, new: Any, old: Any) -> None:
        """Carry over what an update of the main resource cannot change. By default, the status."""
        if not has_status(new):
            return
        if old.HasField("status"):
            new.status.CopyFrom(old.status)
        else:
            new.ClearField("status")

    def spec_changed(self, new: Any, old: Any) -> bool:
        """Return whether an update changes the desired state, and so increments the generation."""
        return has_spec(new) and new.spec != old.spec

    def keep_autoscaled_replicas(self, _new: Any, _old: Any, _context: RequestContext) -> None:
        """Keep the stored `spec.replicas` if an update omits it and an HPA targets the object.

        This runs before defaulting, which would set the count to 1.
        """

    def allocate(self, _new: Any, _old: Any, _context: RequestContext) -> list[StoreWrite]:
        """Fill in fields that depend on the cluster's state, such as addresses.

        This runs after defaulting and before validation. Returns the writes that allocate and
        release addresses.
        """
        return []

    def admit(self, _new: Any, _old: Any, _context: RequestContext) -> None:
        """Raise ApiError if a valid object is not allowed, given its namespace or the caller."""

    def content_warnings(self, _new: Any, _context: RequestContext) -> tuple[str, ...]:
        """Return warnings about the content of a valid object that is created or changed."""
        return ()

    def release(self, _old: Any, _context: RequestContext) -> list[StoreWrite]:
        """Return the writes that release the addresses of a removed object."""
        return []

    def default_status(self, new: Any) -> None:
        """Fill in the defaults of a written status."""

    def keep_external_status(self, _new: Any, _old: Any) -> None:
        """Restore the status fields of other writers that a node agent's update would overwrite."""

    def redact_status(self, _new: Any, _old: Any, _context: RequestContext) -> None:
        """Remove the values of Secrets from a status that a node agent has written."""

    def record_external_status(self, _new: Any, _old: Any) -> None:
        """Record what a client that is not a cluster component has added to a status.

        `keep_external_status` then preserves it. An example is an extended resource that an
        administrator adds to a Node.
        """

    def validate_status(self, _new: Any, _old: Any, _context: RequestContext) -> list[Cause]:
        """Return the field errors of a written status."""
        return []

    def check_delete(self, old: Any, _context: RequestContext) -> None:
        """Raise ApiError if the object must not be deleted."""

    def replace_deleted(self, _old: Any, _revision: int, _context: RequestContext) -> Draft | None:
        """Return the draft that puts a new object in the place of a deleted one, if any is due."""
        return None

    def grace_s(self, _intent: Intent, _old: Any) -> int:
        """Return the grace period of a delete. 0 means immediate removal."""
        return 0

    def blocks_removal(self, new: Any) -> bool:
        """Return whether something blocks a deleted object's removal: by default, a finalizer."""
        return len(new.metadata.finalizers) > 0

    def mark_deleted(self, new: Any) -> None:
        """Make kind-specific changes when deletion starts, such as setting phase Terminating."""

    def fail_abandoned_pod(self, new: Any, intent: Intent, context: RequestContext) -> None:
        """Set the phase Failed on a deleted pod whose final phase no node will report.

        This applies to a pod that finalizers keep in the store, if it was never scheduled or if a
        cluster component force-deletes it.
        """

    def mark_disrupted(self, new: Any, reason: str, now: float) -> None:
        """Set the DisruptionTarget condition on a pod that is deleted by a disruption."""

    def charge_budgets(self, _old: Any, _context: RequestContext) -> list[StoreWrite]:
        """Return the writes that charge a pod's eviction to its disruption budgets.

        Raises ApiError TooManyRequests if a budget allows no more disruptions.
        """
        return []

    def check_removal(self, _old: Any, _context: RequestContext) -> None:
        """Raise ApiError Conflict if the object cannot be removed yet."""


def has_status(message: Any) -> bool:
    """Return whether objects of this message type have a status field."""
    return "status" in _fields(message.DESCRIPTOR)


def has_spec(message: Any) -> bool:
    """Return whether objects of this message type have a spec, and therefore a generation.

    Custom objects always count as having one, and a PodTemplate's template counts as its spec.
    """
    return not _fields(message.DESCRIPTOR).isdisjoint(("spec", "json", "template"))


@cache
def _fields(descriptor: Descriptor) -> frozenset[str]:
    return frozenset(descriptor.fields_by_name)

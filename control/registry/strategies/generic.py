"""What holds for every kind unless its own strategy says otherwise. Pure module."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Cause
from holdfast.control.registry.drafts import Situation
from holdfast.control.registry.intents import Intent
from holdfast.control.store.commands import Write

if TYPE_CHECKING:
    from google.protobuf.descriptor import Descriptor


class Strategy:
    """Hooks around the generic way of a write; `new` is the registry's own copy throughout.

    has_addresses: its creates, updates and deletes may take or free addresses, so each is a
    commit of its own. warnings: for whoever creates an object.
    """

    has_addresses = False
    warnings: tuple[str, ...] = ()

    def before_create(self, new: Any, _situation: Situation) -> None:
        """Set what the system owns. A status that a client sends is dropped."""
        if has_status(new):
            new.ClearField("status")

    def before_update(self, new: Any, old: Any) -> None:
        """Carry over what an update of the object itself cannot change: its status."""
        if not has_status(new):
            return
        if old.HasField("status"):
            new.status.CopyFrom(old.status)
        else:
            new.ClearField("status")

    def is_respecified(self, new: Any, old: Any) -> bool:
        """Whether an update asks for something else than before, and so counts up the
        generation."""
        return has_spec(new) and new.spec != old.spec

    def keep_scaled(self, _new: Any, _old: Any, _situation: Situation) -> None:
        """Before defaults: put back what an update leaves out because somebody else sets it."""

    def claims(self, _new: Any, _old: Any, _situation: Situation) -> list[Write]:
        """Fill in what depends on the rest of the cluster, as addresses do; the writes that take
        and free those. old: None for a create."""
        return []

    def admit(self, _new: Any, _old: Any, _situation: Situation) -> None:
        """Raises ApiError Forbidden for what is valid, but not in its namespace. old: as in
        claims."""

    def releases(self, _old: Any, _situation: Situation) -> list[Write]:
        """The writes that free the addresses of an object that goes."""
        return []

    def complete_status(self, new: Any) -> None:
        """Write into a status that somebody sent what it implies."""

    def keep_foreign(self, _new: Any, _old: Any) -> None:
        """Put back what a node's agent must not change in a status that it sent."""

    def note_foreign(self, _new: Any, _old: Any) -> None:
        """Remember, for `keep_foreign`, what somebody who is no agent has put into a status."""

    def status_causes(self, _new: Any, _old: Any, _situation: Situation) -> list[Cause]:
        """What is wrong with a status that somebody wants to write."""
        return []

    def check_delete(self, old: Any) -> None:
        """Raises ApiError when this object must not be deleted."""

    def grace_s(self, _intent: Intent, _old: Any) -> int:
        """How long the object is told to wait before it goes; 0 = at once."""
        return 0

    def held(self, new: Any) -> bool:
        """Whether a deleted object must wait for somebody: its finalizers."""
        return len(new.metadata.finalizers) > 0

    def mark_deleted(self, new: Any) -> None:
        """Note in the object, beside deletionTimestamp, that it is on its way out."""

    def mark_ended(self, new: Any, intent: Intent, situation: Situation) -> None:
        """Note in a pod that stays after this delete whether it is over all the same."""

    def mark_disrupted(self, new: Any, reason: str, now: float) -> None:
        """Note in a pod that is on its way out that neither it nor its owner wanted that."""

    def spends(self, _old: Any, _situation: Situation) -> list[Write]:
        """What an eviction of the pod writes into disruption budgets. Raises ApiError
        TooManyRequests when one has nothing left."""
        return []

    def check_removal(self, _old: Any, _situation: Situation) -> None:
        """Raises ApiError Conflict when something must happen before the object goes."""


def has_status(message: Any) -> bool:
    """Whether objects of this kind have a status of their own."""
    return "status" in _fields(message.DESCRIPTOR)


def has_spec(message: Any) -> bool:
    """Whether objects of this kind (or its message) have a spec, and so a generation. Those of
    kinds that people defined always have one; of a PodTemplate it is the template."""
    return not _fields(message.DESCRIPTOR).isdisjoint(("spec", "json", "template"))


@cache
def _fields(descriptor: Descriptor) -> frozenset[str]:
    return frozenset(descriptor.fields_by_name)

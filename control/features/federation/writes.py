"""Builds the writes that bring a cluster's FederationMembers to their desired state.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.identity import for_controller
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions
from holdfast.control.features.federation.members import PeerState
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

IDENTITY = for_controller("federation")
_CONDITION_STATUS = {
    PeerState.REACHABLE: "True",
    PeerState.SILENT: "False",
    PeerState.UNKNOWN: "Unknown",
}


def create(member: FederationMember) -> Intent:
    """Return the write that creates a member. This cluster's own gets the finalizer."""
    new = copy_of(member)
    if federation.is_local(new):
        new.metadata.finalizers.append(federation.FINALIZER)
    return Intent(IntentVerb.CREATE, federation.RESOURCE, "", new.metadata.name, new)


def update(entry: CacheEntry, member: FederationMember) -> Intent:
    """Return the write that gives a stored object the labels and spec of `member`."""
    new = copy_of(entry.message)
    new.spec.CopyFrom(member.spec)
    new.metadata.labels.clear()
    new.metadata.labels.update(member.metadata.labels)
    return Intent.update_of(entry, new)


def delete(entry: CacheEntry, drop_finalizer: str = "") -> Intent:
    """Return the write that deletes a member. For this cluster's own, that starts its leaving."""
    uid = entry.message.metadata.uid
    return Intent(IntentVerb.DELETE, *entry.key, uid=uid, drop_finalizer=drop_finalizer)


def differences(stored: Sequence[CacheEntry], desired: Sequence[FederationMember]) -> list[Intent]:
    """Return the writes that turn the stored members into the desired ones, each key once."""
    remaining = {entry.key.name: entry for entry in stored}
    intents = []
    for member in desired:
        entry = remaining.pop(member.metadata.name, None)
        if entry is None:
            intents.append(create(member))
        elif member.spec != entry.message.spec or dict(member.metadata.labels) != dict(
            entry.message.metadata.labels
        ):
            intents.append(update(entry, member))
    return intents + [delete(entry) for entry in remaining.values()]


def status_update(
    entry: CacheEntry, coordinator: str, state: PeerState, message: str, now: float
) -> Intent | None:
    """Return the write of a member's status, or None if the status is up to date.

    While nothing is known, the condition stays as the previous leader left it.
    """
    new = copy_of(entry.message)
    if entry.key.name == coordinator:
        new.status.coordinator = True
    else:
        new.status.ClearField("coordinator")
    if state is not PeerState.UNKNOWN or message:
        status = _CONDITION_STATUS[state]
        reason = "NotListed" if state is PeerState.UNKNOWN else state.value
        conditions.set_condition(
            new.status.conditions, federation.REACHABLE, status, now, reason, message
        )
    if new.status == entry.message.status:
        return None
    uid = entry.message.metadata.uid
    return Intent(IntentVerb.UPDATE, *entry.key, new, subresource="status", uid=uid)

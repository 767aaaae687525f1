"""Builds the conditions of Gateway API objects, and writes a status if it has changed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.codec.special_types import json_text
from holdfast.control.controllers.reconcile import WriteAction
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.gateway.controllers.gateway_api.objects import SpecError, Tree

MESSAGE_CHARACTERS_MAX = 2000
CONDITIONS_MAX = 8
"""The most conditions in one list, according to the CRDs."""


class GatewayApiCondition(NamedTuple):
    """A condition, without its generation and time."""

    type: str
    holds: bool
    reason: str
    message: str


def outcome(condition_type: str, error: SpecError | None, message: str) -> GatewayApiCondition:
    """Return a condition that is false because of `error`, or else true with `message`."""
    if error is None:
        return GatewayApiCondition(condition_type, True, condition_type, message)
    return GatewayApiCondition(condition_type, False, error.reason, error.message)


def condition_trees(
    conditions: Iterable[GatewayApiCondition], previous: Tree, entry: CacheEntry, now: float
) -> list[Tree]:
    """Return the conditions that replace those in `previous`, which is part of `entry`'s status.

    lastTransitionTime changes only with a condition's status. Conditions whose type has a domain
    prefix belong to other controllers, and are kept.
    """
    existing: Sequence[Tree] = previous.get("conditions", ())
    times = {(tree["type"], tree["status"]): tree["lastTransitionTime"] for tree in existing}
    timestamp = datetime.fromtimestamp(int(now), UTC).isoformat().replace("+00:00", "Z")
    trees = [
        {
            "type": condition.type,
            "status": str(condition.holds),
            "reason": condition.reason,
            "message": condition.message[:MESSAGE_CHARACTERS_MAX],
            "observedGeneration": entry.message.metadata.generation,
            "lastTransitionTime": times.get((condition.type, str(condition.holds)), timestamp),
        }
        for condition in conditions
    ]
    return [*trees, *(tree for tree in existing if "/" in tree["type"])][:CONDITIONS_MAX]


def write_status(entry: CacheEntry, content: Tree, fields: Tree) -> list[WriteAction]:
    """Return the write that sets these fields of the status, or none if they are set already.

    `content` is the object's JSON tree. If an older CRD prunes a field, the write changes nothing,
    so it causes no further reconcile.
    """
    previous = content.get("status") or {}
    status = previous | fields
    if status == previous:
        return []
    message = entry.copy_message()
    message.json = json_text(content | {"status": status})
    return [WriteAction(Intent.update_of(entry, message, "status"))]

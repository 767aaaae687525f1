"""Builds the conditions and status writes of custom resources, whose content is a JSON tree.

The controllers of Gateway API and of the Multi-Cluster Services API use it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.codec.special_types import json_text
from holdfast.control.controllers.reconcile import WriteAction
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from holdfast.control.cache import CacheEntry

MESSAGE_CHARACTERS_MAX = 2000
CONDITIONS_MAX = 8
"""The most conditions in one list, according to Gateway API's CRDs."""


class CustomCondition(NamedTuple):
    """A condition, without its generation and time."""

    type: str
    holds: bool
    reason: str
    message: str


def condition_trees(
    conditions: Iterable[CustomCondition], previous: dict[str, Any], entry: CacheEntry, now: float
) -> list[dict[str, Any]]:
    """Return the conditions that replace those in `previous`, which is part of `entry`'s status.

    lastTransitionTime changes only with a condition's status. Conditions whose type has a domain
    prefix belong to other controllers, and are kept.
    """
    existing: Sequence[dict[str, Any]] = previous.get("conditions", ())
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


def write_status(
    entry: CacheEntry, content: dict[str, Any], fields: dict[str, Any]
) -> list[WriteAction]:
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

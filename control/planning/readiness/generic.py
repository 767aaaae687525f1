"""The readiness of custom resources and of other kinds that have only conditions.

It follows kstatus (sigs.k8s.io/cli-utils): an unobserved generation or Reconciling=True means in
progress, Stalled=True means failed, and an object that says nothing is ready. In addition, a Ready
condition must be True.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.bulk.batching import CRD_RESOURCE
from holdfast.api.crd.objects import content_of
from holdfast.api.features.backups import backups
from holdfast.api.features.federation import placements
from holdfast.api.features.operations import operations
from holdfast.api.objects.rules.apiservices import RESOURCE as API_SERVICES
from holdfast.control.planning.readiness.context import (
    READY,
    ObjectReadiness,
    ReadinessContext,
    failed,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

_REQUIRED = {
    CRD_RESOURCE: "Established",
    API_SERVICES: "Available",
    operations.RESOURCE: "Complete",
    backups.REPOSITORIES: backups.READY,
    placements.RESOURCE: placements.READY,
}
"""The condition that a kind must have, instead of an optional Ready."""


def evaluate(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate an object by its status."""
    resource, message = entry.key.resource, entry.message
    if kinds.is_custom(resource):
        status = content_of(message).get("status")
    else:
        status = codec.to_json(message.status) if hasattr(message, "status") else None
    conditions = conditions_of(status)
    if resource == CRD_RESOURCE and conditions.get("NamesAccepted", {}).get("status") == "False":
        return context.failed_after_grace(describe(conditions["NamesAccepted"]))
    return from_status(status, message.metadata.generation, _REQUIRED.get(resource, ""))


def from_status(status: Any, generation: int, required: str = "") -> ObjectReadiness:
    """Evaluate a status, which may be any JSON value. `required` replaces the Ready condition."""
    conditions = conditions_of(status)
    ready = conditions.get(required or "Ready")
    for holder in (status, ready):
        observed = holder.get("observedGeneration") if isinstance(holder, dict) else None
        if generation and isinstance(observed, int) and observed != generation:
            return in_progress("its controller has not seen the change yet")
    for name, condition in conditions.items():
        if name in ("Reconciling", "Stalled") and condition.get("status") == "True":
            return (failed if name == "Stalled" else in_progress)(describe(condition))
    if ready is None:
        return in_progress(f"it is not {required} yet") if required else READY
    return READY if ready.get("status") == "True" else in_progress(describe(ready))


def conditions_of(status: Any) -> dict[str, dict[str, Any]]:
    """Return the conditions of a status by type, ignoring whatever is malformed."""
    items = status.get("conditions") if isinstance(status, dict) else None
    items = items if isinstance(items, list) else []
    return {str(item.get("type")): item for item in items if isinstance(item, dict)}


def describe(condition: dict[str, Any]) -> str:
    """Return a condition as a sentence."""
    detail = condition.get("message") or condition.get("reason")
    text = f"its condition {condition.get('type')} is {condition.get('status')}"
    return f"{text}: {detail}" if detail else text

"""Whether a template is ready in the clusters of its Placement.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.objects import conditions
from holdfast.control.features.federation.placement import health as diagnosis
from holdfast.control.planning.readiness import rollouts
from holdfast.control.planning.readiness.context import (
    READY,
    ROLLING,
    ObjectReadiness,
    ReadinessContext,
    failed,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def evaluate(context: ReadinessContext, entry: CacheEntry) -> ObjectReadiness:
    """Evaluate a template by its own status and by its Placement's."""
    caller, resource = context.caller, entry.key.resource
    if not diagnosis.is_federated(caller):
        return failed(diagnosis.NOT_FEDERATED)
    placement = diagnosis.placement_of(caller, entry)
    if placement is None:
        return context.failed_after_grace(diagnosis.NOT_SELECTED)
    # The statuses may still describe the previous version, so a failure must last.
    if unready := diagnosis.unready_state(placement, entry):
        text = placements.unready_text(unready)
        return context.failed_after_grace(text) if unready.failed else in_progress(text)
    record = caller.cluster.get(placements.PLACED, "", placements.placed_name(*entry.key))
    answering = [cluster.name for cluster in placement.status.clusters if not cluster.silent]
    if record is None or not answering or record.message.spec.waitingFor in answering:
        return in_progress("it has not reached all clusters yet")
    if resource == placements.JOBS:
        is_complete = conditions.is_true(entry.message.status.conditions, "Complete")
        return READY if is_complete else in_progress("it has not finished")
    try:
        progress = rollouts.progress_of(entry) if resource in ROLLING else ""
    except ApiError as error:
        return failed(error.message)
    return in_progress(progress) if progress else READY

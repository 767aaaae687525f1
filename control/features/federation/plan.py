"""Reports for `holdfast plan` in which clusters a template would be placed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation, placements
from holdfast.api.objects import template_namespaces
from holdfast.control.features.federation.placement.health import NOT_SELECTED, placement_of
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.simulation.hooks import PlanHooks

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def plan_remarks(
    context: DiagnosisContext, written_keys: Iterable[tuple[str, str, str]]
) -> Iterator[str]:
    """Yield where each written template would go. A plan does not simulate other clusters."""
    for key in written_keys:
        if template_namespaces.is_template(context.cluster, *key) and (entry := context.get(*key)):
            yield f"{placements.object_text(key[0], key[2])}: {_destination(context, entry)}"


def _destination(context: DiagnosisContext, template: CacheEntry) -> str:
    placement, (resource, namespace, _) = placement_of(context, template), template.key
    if placement is None:
        return NOT_SELECTED
    if not context.may_read(placements.RESOURCE, namespace, placement.metadata.name):
        return "it is a template of a Placement that you may not read"
    members = context.cluster.list(federation.RESOURCE)
    labels = {entry.key.name: entry.message.metadata.labels for entry in members}
    weights = placements.selected_clusters(placement, labels)
    seed = placements.placed_name(*template.key)
    if not weights:
        return "it is a template, and its Placement selects no cluster"
    if resource in placements.SINGLE_CLUSTER:
        record = context.cluster.get(placements.PLACED, "", seed)
        owners = record.message.spec.clusters if record else ()
        owner = owners[0].name if owners else placements.choose_owner(weights, seed)
        return f"it would run in {owner}"
    if resource == placements.DEPLOYMENTS and placement.spec.replicaMode == placements.DIVIDED:
        shares = placements.divide(template.message.spec.replicas, weights, seed)
        return "it would run " + ", ".join(f"{count} in {name}" for name, count in shares.items())
    return f"it would be placed in {', '.join(weights)}"


def register(hooks: PlanHooks) -> None:
    """Add the remarks about templates."""
    hooks.add_remarks(plan_remarks)

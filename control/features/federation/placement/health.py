"""Explains Placements and their templates for `holdfast why`, `apply --wait` and `holdfast plan`.

The pods of a template run in other clusters, so all that is known here comes from statuses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.federation import federation, placements
from holdfast.api.objects import conditions, template_namespaces
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext, format_count

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import Placement, UnreadyTemplate
    from holdfast.control.cache import CacheEntry


TEMPLATES_MAX = 5
"""The most unready templates that are reported."""
NOT_FEDERATED = "this cluster is not in a federation, so nothing is placed"
NOT_SELECTED = "it is a template that no Placement selects, so no cluster gets it or its changes"


def is_federated(context: DiagnosisContext) -> bool:
    """Return whether this cluster is a member of a federation."""
    return bool(context.cluster.list(federation.RESOURCE))


def placement_of(context: DiagnosisContext, template: CacheEntry) -> Placement | None:
    """Return the Placement that selects a template, even if the caller may not read it."""
    record = context.cluster.get(placements.PLACED, "", placements.placed_name(*template.key))
    current = record.message.spec.placement if record else ""
    return placements.placement_of(context.cluster, template.message, current)


def unready_state(placement: Placement, template: CacheEntry) -> UnreadyTemplate | None:
    """Return what a Placement's status says about a template that is not ready."""
    text = placements.object_text(template.key.resource, template.key.name)
    return next((item for item in placement.status.unready if item.object == text), None)


def diagnose(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report which templates of a Placement are not ready, and which clusters are missing."""
    status, diagnosis = entry.message.status, Diagnosis()
    if not is_federated(context):
        diagnosis.add(NOT_FEDERATED, "start a federation", "holdfast federation init NAME")
        return diagnosis
    names = ", ".join(cluster.name for cluster in status.clusters)
    diagnosis.summary = f"it places {format_count(status.objects, 'object')} in {names}, all ready"
    ready = conditions.condition(status.conditions, placements.READY)
    if ready is None or status.observedGeneration < entry.message.metadata.generation:
        diagnosis.add("the coordinator has not seen its latest change yet")
    elif ready.status != "True" and not status.unready:
        diagnosis.add(ready.message)
        if not status.clusters:
            hint = "compare spec.clusters with the members' names and labels"
            diagnosis.suggest(hint, "holdfast federation list")
    for unready in status.unready[:TEMPLATES_MAX]:
        diagnosis.add(placements.unready_text(unready))
        _suggest_member(context, entry, unready, diagnosis)
    if conditions.is_true(status.conditions, placements.DEGRADED):
        degraded = conditions.condition(status.conditions, placements.DEGRADED)
        diagnosis.add(degraded.message, "see the members' states", "holdfast federation list")
    return diagnosis


def diagnose_template(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report where a template is not ready."""
    placement, diagnosis = placement_of(context, entry), Diagnosis()
    if not is_federated(context):
        diagnosis.add(f"it is a template, and {NOT_FEDERATED}")
    elif placement is None:
        diagnosis.add(NOT_SELECTED, "create a Placement in its namespace")
    elif not context.may_read(placements.RESOURCE, entry.key.namespace, placement.metadata.name):
        diagnosis.summary = "it is a template of a Placement that you may not read"
    elif unready := unready_state(placement, entry):
        diagnosis.add(placements.unready_text(unready))
        _suggest_member(context, entry, unready, diagnosis)
    else:
        name = placement.metadata.name
        diagnosis.summary = f"it is a template, and placement/{name} lists no problem with it"
    return diagnosis


def _suggest_member(
    context: DiagnosisContext, entry: CacheEntry, unready: UnreadyTemplate, diagnosis: Diagnosis
) -> None:
    if unready.cluster:
        namespace = template_namespaces.target_namespace(context.cluster, entry.key.namespace)
        command = f"holdfast why {unready.object} -n {namespace}"
        diagnosis.suggest(f"for the details, ask the cluster {unready.cluster}", command)

"""The health rules of Placements and their templates.

The pods of a template run in other clusters, so all that is known here comes from statuses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation, placements
from holdfast.api.objects import conditions, template_namespaces
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import revisions
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.planning.workloads import ROLLING
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import Placement, UnreadyTemplate
    from holdfast.control.cache import CacheEntry


TEMPLATES_MAX = 5
"""The most unready templates that are reported."""
NOT_FEDERATED = "this cluster is not in a federation, so nothing is placed"
NOT_SELECTED = "it is a template that no Placement selects, so no cluster gets it or its changes"


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(placements.RESOURCE, diagnose, condition=placements.READY)
    rules.cluster_rules.append(diagnose_orphans)
    rules.override(
        template_namespaces.KINDS,
        lambda context, entry: template_namespaces.is_template(context.cluster, *entry.key),
        diagnose_template,
    )


def diagnose_orphans(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report the placed objects that run here although the coordinator has no template for them."""
    states = (entry.message.report for entry in context.list(placements.REPORTS))
    orphans = [state for state in states if state.phase == placements.PlacedPhase.ORPHANED]
    if not orphans:
        return {}
    names = [f"{placements.object_text(o.resource, o.name)} in {o.namespace}" for o in orphans]
    diagnosis, since = Diagnosis(), min(orphan.since.seconds for orphan in orphans)
    # The cure that loses nothing needs the user's manifests, so deletion is no step of its own.
    diagnosis.report(
        "PlacedObjectsOrphaned",
        f"the coordinator has no template for {format_names(names)}",
        "apply the templates in the coordinator, or delete the objects here, which erases them",
        state=context.lasting_after(since),
        since=since,
    )
    return {"placements": diagnosis}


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
    context: DiagnosisContext, entry: CacheEntry[Placement], _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report which templates of a Placement are not ready, and which clusters are missing."""
    status, diagnosis = entry.message.status, Diagnosis()
    if not is_federated(context):
        diagnosis.note(
            "NotFederated", NOT_FEDERATED, "start a federation", "holdfast federation init NAME"
        )
        return diagnosis
    names = ", ".join(cluster.name for cluster in status.clusters)
    diagnosis.summary = f"it places {format_count(status.objects, 'object')} in {names}, all ready"
    ready = conditions.condition(status.conditions, placements.READY)
    if ready is None or status.observedGeneration < entry.message.metadata.generation:
        diagnosis.note("NotObserved", "the coordinator has not seen its latest change yet")
    elif ready.status != "True" and not status.unready:
        diagnosis.note("NotReady", ready.message)
        if not status.clusters:
            hint = "compare spec.clusters with the members' names and labels"
            diagnosis.suggest(hint, "holdfast federation list")
    for unready in status.unready[:TEMPLATES_MAX]:
        diagnosis.note("TemplateNotReady", placements.unready_text(unready))
        _suggest_member(context, entry, unready, diagnosis)
    stalled = conditions.condition(status.conditions, placements.STALLED)
    if stalled is not None and stalled.status == "True":
        since = stalled.lastTransitionTime.seconds
        failure = HealthProblem(placements.STALLED, stalled.message, ProblemState.FAILED, since)
        # The condition usually repeats one of the other problems.
        others = (problem for problem in diagnosis.problems if problem.cause != failure.cause)
        diagnosis.problems = [failure, *others]
    if conditions.is_true(status.conditions, placements.DEGRADED):
        degraded = conditions.condition(status.conditions, placements.DEGRADED)
        diagnosis.note(
            "Degraded", degraded.message, "see the members' states", "holdfast federation list"
        )
    return diagnosis


def diagnose_template(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report where a template is not ready, by its own status and by its Placement's."""
    placement, diagnosis = placement_of(context, entry), Diagnosis()
    if not is_federated(context):
        cause = f"it is a template, and {NOT_FEDERATED}"
        diagnosis.report("NotFederated", cause, state=ProblemState.FAILED, detail=NOT_FEDERATED)
        return diagnosis
    if placement is None:
        hint = "create a Placement in its namespace"
        diagnosis.report("NotSelected", NOT_SELECTED, hint, state=context.failed_after())
        return diagnosis
    name = placement.metadata.name
    if unready := unready_state(placement, entry):
        # The statuses may still describe the previous version, so a failure must last.
        state = context.failed_after() if unready.failed else ProblemState.IN_PROGRESS
        diagnosis.report("TemplateNotReady", placements.unready_text(unready), state=state)
        _suggest_member(context, entry, unready, diagnosis)
    else:
        diagnosis.summary = f"it is a template, and placement/{name} lists no problem with it"
        _add_progress(context, entry, placement, diagnosis)
    if context.may_read(placements.RESOURCE, entry.key.namespace, name):
        return diagnosis
    summary = "it is a template of a Placement that you may not read"
    diagnosis.update("TemplateNotReady", cause="it is not ready in all clusters", step=None)
    return Diagnosis(summary=summary, inherited=diagnosis.problems, progress=diagnosis.progress)


def _add_progress(
    context: DiagnosisContext, entry: CacheEntry, placement: Placement, diagnosis: Diagnosis
) -> None:
    record = context.cluster.get(placements.PLACED, "", placements.placed_name(*entry.key))
    answering = [cluster.name for cluster in placement.status.clusters if not cluster.silent]
    if record is None or not answering or record.message.spec.waitingFor in answering:
        diagnosis.progress = "it has not reached all clusters yet"
    elif entry.key.resource == workloads.JOBS:
        is_complete = conditions.is_true(entry.message.status.conditions, "Complete")
        diagnosis.progress = "" if is_complete else "it has not finished"
    elif entry.key.resource in ROLLING:
        try:
            diagnosis.progress = revisions.progress_of(entry)
        except ApiError as error:
            diagnosis.report("RolloutFailed", error.message, state=ProblemState.FAILED)


def _suggest_member(
    context: DiagnosisContext, entry: CacheEntry, unready: UnreadyTemplate, diagnosis: Diagnosis
) -> None:
    if unready.cluster:
        namespace = template_namespaces.target_namespace(context.cluster, entry.key.namespace)
        command = f"holdfast why {unready.object} -n {namespace}"
        diagnosis.suggest(f"for the details, ask the cluster {unready.cluster}", command)

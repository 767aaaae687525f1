"""The planner, which turns a description, the previous release and the live objects into steps.

The leader calls `transitions.next_description`, resolves the images, and then calls `plan`. For
a dry run, it calls `preview`.

A plan is made in these stages, each of which has a module:

1. `request_kinds` turns the request into a policy, which the later stages read in its place.
2. `image_volumes` and `roles` complete the description, and `compilation` returns its objects.
3. `object_changes` merges those into the live objects.
4. `fallbacks` finds the state to which a failure returns.
5. `checks` refuses what would lose data or a host.
6. `supervision` decides what the release waits for, and `steps` orders its changes.
7. `workers` and `assets` add the steps that replace the workers and update volumes from new images.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.model import (
    handovers,
    image_volumes,
    objects,
    records,
    request_errors,
    roles,
    stored_variables,
)
from holdfast.applications.model.ownership import variables_key
from holdfast.applications.model.records import ReleaseRecord, StepPurpose
from holdfast.applications.planner import (
    assets,
    checks,
    compilation,
    fallbacks,
    first_releases,
    object_changes,
    request_kinds,
    restarts,
    service_changes,
    steps,
    supervision,
    transitions,
    workers,
)
from holdfast.applications.planner.inputs import PlanInputs, released_variables, running_spec

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationValues,
        ServiceChange,
    )
    from holdfast.applications.compiler import CompileFacts
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.applications.model.records import ObjectChange, PlannedStep, ReleaseBasis
    from holdfast.applications.planner.compilation import RecordedObjects
    from holdfast.applications.planner.compile_cache import CompileCache
    from holdfast.applications.planner.fallbacks import ReleaseFallback
    from holdfast.applications.planner.object_changes import WantedChanges


class ReleasePlan(NamedTuple):
    """All that a release does."""

    record: ReleaseRecord
    warnings: Sequence[str]
    number: int
    """The number that the release gets."""
    fallback: int
    """The number of the release to which a failure returns, or 0."""
    is_unchanged: bool
    """Whether there is nothing to release."""
    kept: Sequence[str] = ()
    """The stored variables that stay, although the request has other values for them."""
    reused: Sequence[str] = ()
    """The values that the request's author did not have, and that the previous release gave."""
    staged: Sequence[str] = ()
    """The staged variables that it releases."""
    rotated: Sequence[str] = ()
    """The stored passwords that a rollback keeps."""
    services: Sequence[ServiceChange] = ()
    """What it does to each service, for its author."""

    @property
    def changes(self) -> list[ObjectChange]:
        """The one change of each object, from the live one to the released one, in order."""
        found: dict[ObjectName, ObjectChange] = {}
        for change in records.lasting_changes(self.record.steps):
            found[change.key] = change._replace(before=found.pop(change.key, change).before)
        return [*found.values()]


def preview(
    release: ApplicationRelease,
    values: ApplicationValues,
    basis: ReleaseBasis,
    observed: ObservedApplication,
    cache: CompileCache,
) -> ReleasePlan:
    """Return the plan that a request would get if its new images declared nothing.

    Its description must have its defaults. Raises ApiError.
    """
    described = transitions.next_description(release.spec, values, basis, observed)
    return plan(release, described, basis, observed, cache)


def plan(
    release: ApplicationRelease,
    described: transitions.NextDescription,
    basis: ReleaseBasis,
    observed: ObservedApplication,
    cache: CompileCache | None = None,
) -> ReleasePlan:
    """Return the plan of a release. Raises one ApiError with everything that must change."""
    description = described.description
    can_resume = first_releases.can_resume(basis, observed.live)
    policy = request_kinds.policy_of(release.spec, description, can_resume=can_resume)
    if not policy.restores_data:
        _check_no_restore(release.spec.application, description.spec.name, observed)

    volumes = image_volumes.assign(
        description.spec,
        running_spec(basis),
        observed.live,
        policy.requested,
        allows_detach=policy.allows_detach,
    )
    description = description._replace(spec=roles.with_roles(volumes.spec, running_spec(basis)))
    released = released_variables(basis)
    if policy.gives_variables_to_code:
        description = stored_variables.given_to_code(description, released)
    warnings = [*volumes.warnings]
    if policy.warns_of_unused_variables:
        warnings += stored_variables.unused_warnings(description, released)
    inputs = PlanInputs(
        release.metadata.name, policy, description, volumes.unsaved, basis, observed
    )

    sources = [record for record in (basis.previous, basis.target) if record is not None]
    compiled = compilation.describe_objects(description, sources, _compile_facts(inputs), cache)
    if errors := [*volumes.errors, *compiled.errors]:
        raise request_errors.error_of(errors)
    if policy.reports_compiler_warnings:
        warnings += compiled.warnings

    result = _plan_objects(inputs, _with_emptied_variables(inputs, compiled.objects))
    return result._replace(
        warnings=[*described.warnings, *dict.fromkeys([*warnings, *result.warnings])],
        kept=described.kept,
        reused=described.reused,
        staged=described.staged,
        services=service_changes.summarize(result, basis, release.spec.options, observed),
    )


def _check_no_restore(application: str, name: str, observed: ObservedApplication) -> None:
    """Raise ApiError if the data of an Application, which users call `name`, is being restored."""
    marker = "Secret", records.data_restore_name(application)
    if marker in observed.own or marker in observed.others:
        raise ApiError(
            Reason.CONFLICT,
            "the application's data is being restored. If that was interrupted, complete it:"
            f" holdfast app undo --restore-data -a {name} -n {observed.namespace}",
        )


def _compile_facts(inputs: PlanInputs) -> CompileFacts:
    """Return what the compiler is to know about the cluster and the release."""
    policy, facts = inputs.policy, compilation.facts_of(inputs.observed, inputs.basis.previous)
    return facts._replace(
        rolls_back=facts.rolls_back if policy.auto_rollback is None else policy.auto_rollback,
        has_machine_ports=facts.has_machine_ports and not policy.adopts_objects,
        selected=policy.restated,
        replicas={
            name: count
            for name, count in facts.replicas.items()
            if name not in policy.ignored_scales
        },
    )


def _with_emptied_variables(inputs: PlanInputs, compiled: RecordedObjects) -> RecordedObjects:
    """Return the objects with an empty Secret for each service that has lost its last variable.

    A release never deletes such a Secret, so it would otherwise keep the old values.
    """
    described = dict(compiled)
    for service in inputs.spec.services:
        key = variables_key(inputs.spec, service.name)
        if key not in described and key in inputs.bases and key in inputs.live:
            base = inputs.bases[key]
            described[key] = base._replace(tree=objects.emptied(base.tree))
    return described


def _plan_objects(inputs: PlanInputs, described: RecordedObjects) -> ReleasePlan:
    """Return the plan that releases the described objects. Raises ApiError."""
    wanted = object_changes.find(inputs, described)
    fallback = fallbacks.find(inputs)
    if problems := [*checks.problems(inputs, wanted, has_served=not fallback.is_first)]:
        raise request_errors.error_of(problems)
    history = inputs.basis.history
    number = history[-1].status.number + 1 if history else 1
    return ReleasePlan(
        record=_record(inputs, described, wanted, fallback, number),
        warnings=[*wanted.warnings, *checks.shadowed_variables(inputs, wanted)],
        number=number,
        fallback=fallback.number,
        is_unchanged=wanted.is_empty and not supervision.is_retry(inputs),
        rotated=fallback.rotated,
    )


def _record(
    inputs: PlanInputs,
    described: RecordedObjects,
    wanted: WantedChanges,
    fallback: ReleaseFallback,
    number: int,
) -> ReleaseRecord:
    """Return the record of the release of that number, with its steps."""
    supervised = supervision.supervise(inputs, wanted, fallback)
    migrated = restarts.plan(inputs, wanted.replaced)
    record = ReleaseRecord(
        inputs.description,
        _with_leftovers(inputs, described),
        fallback=fallback.reversal.record,
        is_first=fallback.is_first,
        is_watched=supervised.is_watched,
        old_addresses=migrated.old_addresses,
    )
    release, selected = (inputs.release, number), inputs.policy.selected
    ordered = steps.in_order(record, selected, supervised.changes, supervised.awaited, release)
    if supervised.waits:
        ordered = workers.after_servers(inputs, ordered)
    ordered = steps.with_checks(record, selected, ordered, number)
    ordered = assets.with_updates(inputs, record, ordered)
    ordered = handovers.with_stops([*migrated.steps, *ordered])
    return record._replace(steps=ordered if supervised.waits else [*map(_without_waits, ordered)])


def _with_leftovers(inputs: PlanInputs, described: RecordedObjects) -> RecordedObjects:
    """Return the objects with the bases of the data that services leave behind for their return."""
    data = {key for key, tree in inputs.live.items() if compilation.holds_data(tree)}
    return {key: base for key, base in inputs.bases.items() if key in data} | {**described}


def _without_waits(step: PlannedStep) -> PlannedStep:
    """Return a step that waits for nothing, unless it is for pods to let go of their volumes."""
    return step if step.purpose is StepPurpose.STOP else step._replace(awaited=())

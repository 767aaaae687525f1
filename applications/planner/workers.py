"""Let the code's workers follow its servers, unless a release command has run before both.

Many servers migrate the database in their start script. A new worker that started beside one would
do its jobs on the old schema.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, layouts, objects
from holdfast.applications.model.records import PlannedStep, StepPurpose
from holdfast.applications.model.roles import ServiceRole
from holdfast.applications.planner import copied_assets, steps

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import ObjectChange
    from holdfast.applications.planner.inputs import PlanInputs


def after_servers(inputs: PlanInputs, planned: Sequence[PlannedStep]) -> list[PlannedStep]:
    """Return the result of `steps.in_order`, with a last step for the workers that must wait."""
    rollout, *others = planned
    if others or not (late := _waiting_workers(inputs, rollout.changes)):
        return [*planned]
    workloads = [change for change in rollout.changes if change.key in late]
    read = {k for e in rollout.changes if e.key not in late for k in objects.sources_of(e.after)}
    trees = (tree for change in workloads for tree in (change.before, change.after))
    late |= {key for tree in trees for key in objects.sources_of(tree)} - read
    first = rollout._replace(
        cause="a server may migrate the database when it starts",
        changes=[change for change in rollout.changes if change.key not in late],
        awaited=[key for key in rollout.awaited if key not in late],
    )
    rest = [change for change in rollout.changes if change.key in late]
    return [first, PlannedStep(StepPurpose.ROLLOUT, "the servers are ready", rest, rollout.awaited)]


def _waiting_workers(inputs: PlanInputs, changes: Sequence[ObjectChange]) -> set[ObjectName]:
    """Return the workloads of the workers that get new code together with a server."""
    spec = inputs.spec
    new_code = {
        change.key
        for change in changes
        if objects.has_pods(change.before) and objects.has_pods(change.after)
        if copied_assets.images_of(change.before) != copied_assets.images_of(change.after)
    }
    keys = {each.name: descriptions.workload_of(spec, each) for each in spec.services}
    changed = [
        each
        for each in spec.services
        if each.resolvedRole == ServiceRole.CODE and keys[each.name] in new_code
    ]
    workers = {each.name for each in changed if _is_worker(inputs, each)}
    if not any(descriptions.is_lasting(each) for each in changed if each.name not in workers):
        return set()
    # The first step would wait in vain for a service that needs a worker which is to be repaired.
    early = steps.with_dependencies(spec, [*keys.keys() - workers])
    early |= copied_assets.copiers(spec).keys()
    return {keys[name] for name in workers} - {keys[name] for name in early & keys.keys()}


def _is_worker(inputs: PlanInputs, service: ApplicationService) -> bool:
    if web := layouts.of(inputs.spec).web_service:
        return service.name != web
    workload = descriptions.workload_of(inputs.spec, service)
    return bool(service.schedule) or workload in inputs.observed.portless

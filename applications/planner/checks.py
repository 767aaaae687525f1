"""Apply the guards that a release's policy asks for to its changes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.applications.model import descriptions, objects, renames, stops
from holdfast.applications.model.names import CLAIM
from holdfast.applications.model.ownership import variables_key
from holdfast.applications.planner import assets, guards, orphans, replaced_edits
from holdfast.applications.planner.inputs import running_spec
from holdfast.applications.planner.policies import HostCheck

if TYPE_CHECKING:
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.planner.inputs import PlanInputs
    from holdfast.applications.planner.object_changes import WantedChanges


def problems(inputs: PlanInputs, wanted: WantedChanges, *, has_served: bool) -> Iterator[str]:
    """Yield a sentence for each thing that must change before the release can take place."""
    policy, checks = inputs.policy, inputs.policy.checks
    everything, result = [*wanted.by_key.values()], wanted.result
    yield from guards.taken_names(inputs.spec, everything, inputs.observed)
    if not policy.allows_detach:
        yield from guards.detached_volumes(everything, result)
    mounting = [each for each in everything if each.key in wanted.replaced or not each.before]
    yield from guards.deleted_volumes(mounting, inputs.observed)
    yield from stops.unmet_dependencies(_starting(inputs, wanted), result, inputs.flags)
    yield from _unsaved_files(inputs, wanted)
    if checks.unclear_uses:
        yield from assets.problems(inputs)
    if checks.lost_claims:
        yield from _lost_claims(inputs, wanted)
    hosts = checks.dropped_hosts
    if hosts is HostCheck.ALWAYS or (hosts is HostCheck.IF_SERVED and has_served):
        yield from guards.dropped_hosts(inputs.live, result)
    if checks.removed_services and has_served:
        yield from orphans.problems(running_spec(inputs.basis), inputs.spec, inputs.live)
    if checks.known_services is not None:
        staying = _staying_orphans(inputs, wanted, checks.known_services)
        yield from guards.shared_with_orphans(everything, staying)
    if checks.blanked_values:
        yield from guards.blanked_values(
            inputs.description,
            inputs.basis.previous and inputs.basis.previous.description,
            policy.selected,
            inputs.live,
            result,
            is_deploy=checks.missing_values,
        )


def shadowed_variables(inputs: PlanInputs, wanted: WantedChanges) -> Iterator[str]:
    """Yield a warning for each variable from `set env` that hides one in a service's Secret."""
    spec = inputs.spec
    for service in spec.services:
        key = descriptions.workload_of(spec, service)
        if service.name not in inputs.policy.selected or key not in wanted.by_key:
            continue
        container = descriptions.container_name(spec, service.name)
        inline = replaced_edits.inline_variables(wanted.result[key], container)
        stored = wanted.result.get(variables_key(spec, service.name), {}).get("data", {})
        subject = f"{key[0].lower()}/{key[1]}"
        for name in sorted(stored.keys() & inline):
            yield (
                f"{subject} sets {name} itself, which overrides the application's variable."
                f" To end that: holdfast set env {subject} {name}-"
            )


def _starting(inputs: PlanInputs, wanted: WantedChanges) -> set[ObjectName]:
    """Return the workloads that get new pods, or whose release command runs."""
    keys = {
        descriptions.workload_of(inputs.spec, service)
        for service in inputs.spec.services
        if service.name in inputs.policy.selected and service.releaseCommand
    }
    for key, change in wanted.by_key.items():
        before, after = change.before, change.after
        is_new = after != before if key[0] == "Job" else not objects.has_pods(before)
        runs = objects.has_pods(after) and stops.remembered(after) is None
        if key[0] != "CronJob" and runs and (is_new or key in wanted.replaced):
            keys.add(key)
    return {key for key in keys if key in wanted.by_key and key in wanted.result}


def _unsaved_files(inputs: PlanInputs, wanted: WantedChanges) -> Iterator[str]:
    """Yield a sentence for each service whose replaced pods have the only copy of some files."""
    running = running_spec(inputs.basis)
    renamed = renames.predecessors(running, inputs.spec)
    for name, paths in inputs.unsaved.items():
        former = descriptions.service_of(running, renamed.get(name, name))
        if (key := descriptions.workload_of(running, former)) in wanted.replaced:
            yield guards.unsaved_files(key[1], name, paths, inputs.observed.namespace)


def _lost_claims(inputs: PlanInputs, wanted: WantedChanges) -> Iterator[str]:
    """Yield a sentence for each claim that a workload would gain, but that will not exist."""
    for change in wanted.by_key.values():
        for claim in objects.claims_of(change.after) - objects.claims_of(change.before):
            if (CLAIM, claim) not in wanted.result and (CLAIM, claim) not in inputs.observed.others:
                yield f"the volume {claim} is gone: deploy the earlier version instead"


def _staying_orphans(inputs: PlanInputs, wanted: WantedChanges, known: Iterable[str]) -> list[Tree]:
    """Return the Deployments that outlast the release, although no `known` service has them."""
    workloads = {descriptions.container_name(inputs.spec, name) for name in known}
    return [
        tree
        for key, tree in inputs.live.items()
        if key[0] == "Deployment" and key in wanted.result and key[1] not in workloads
    ]

"""Order the changes of a release into steps.

A release command runs in the new image with the new configuration, while the old code still serves
with the old one. It therefore reads temporary copies of the ConfigMaps and Secrets that are to
change. A check runs last, with the new objects themselves.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ReleaseStep
from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.compiler import release_commands
from holdfast.applications.model import (
    changes,
    descriptions,
    names,
    objects,
    stored_variables,
)
from holdfast.applications.model.descriptions import code_of, command_job
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.records import (
    TASKS,
    ObjectChange,
    PlannedStep,
    ReleaseRecord,
    StepPurpose,
    lasting_changes,
)
from holdfast.applications.model.roles import ServiceRole

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.applications.model.merge import Tree


def in_order(
    record: ReleaseRecord,
    selected: Collection[str],
    everything: Sequence[ObjectChange],
    awaited: Sequence[ObjectName],
    release: tuple[str, int],
) -> list[PlannedStep]:
    """Return the steps that write some changes. `release` is the release's name and number."""
    spec = record.description.spec
    releasing = [each for each in spec.services if each.name in selected and each.releaseCommand]
    if not releasing:
        return [
            PlannedStep(StepPurpose.ROLLOUT, "its objects change together", everything, awaited)
        ]
    trees = {change.key: change.after for change in everything if change.after is not None}
    backing = backing_services(spec, selected)
    early = {
        change.key
        for change in everything
        if change.after is not None
        if (change.key in record.objects and record.objects[change.key].service in backing)
        or change.kind == CLAIM
        # A first release that fails stays in effect, so its variables must be stored by then.
        or change.key == stored_variables.key_of(spec)
        or (change.kind in ("NetworkPolicy", "Service") and change.before is None)
    }
    early |= {source for key in early for source in objects.sources_of(trees[key])}
    # A command has the networks of the new description, so even a removal must come before it.
    early |= {("NetworkPolicy", names.one_off_policy(each.name)) for each in releasing}
    prepared = [_marked_if_new(each, release[0]) for each in everything if each.key in early]
    rest = [change for change in everything if change.key not in early]
    ready = sorted(key for key in early & trees.keys() if key[0] == "Deployment" or key in awaited)
    pending = {each.key: each.after for each in rest if each.after and changes.is_material(each)}
    steps = [PlannedStep(StepPurpose.PREPARE, "the release command needs them", prepared, ready)]
    if any(service.backup for service in releasing):
        needed = with_dependencies(spec, [each.name for each in releasing]) & backing
        keys = {
            descriptions.workload_of(spec, each) for each in spec.services if each.name in needed
        }
        stores = [
            ObjectChange(*key, trees[key], trees[key], trees[key]) for key in ready if key in keys
        ]
        cause = "the release command may change the data"
        steps.append(PlannedStep(StepPurpose.BACKUP, cause, stores, [each.key for each in stores]))
    for service in releasing:
        workload = trees[descriptions.workload_of(spec, service)]
        steps.append(
            _task_step(StepPurpose.COMMAND, record, service, workload, pending, release[1])
        )
    return [*steps, PlannedStep(StepPurpose.ROLLOUT, "the release command is done", rest, awaited)]


def with_checks(
    record: ReleaseRecord, selected: Collection[str], steps: Sequence[PlannedStep], number: int
) -> list[PlannedStep]:
    """Return the result of `in_order`, followed by the check of each service that has pods."""
    spec, result = record.description.spec, [*steps]
    trees = {change.key: change.after for change in lasting_changes(steps)}
    for service in (each for each in spec.services if each.name in selected and each.checkCommand):
        workload = trees.get(descriptions.workload_of(spec, service))
        if workload is not None and objects.has_pods(workload):
            step = _task_step(StepPurpose.CHECK, record, service, workload, {}, number)
            result.append(step._replace(awaited=[*step.awaited, *steps[-1].awaited]))
    return result


def backing_services(spec: ApplicationSpec, selected: Collection[str]) -> set[str]:
    """Return the services that must be up to date and ready before a release command runs.

    These are the ones that its service depends on, and all that are not code. A service that
    runs the same code, or that depends on one which does, comes after the command.
    """
    services = {each.name: each for each in spec.services if each.name in selected}
    releasing = [each for each in services.values() if each.releaseCommand]
    needed = with_dependencies(spec, [each.name for each in releasing])
    code = {text for each in releasing for text in (code_of(spec, each), each.image)}
    backing = {
        name
        for name, each in services.items()
        if not each.releaseCommand
        if each.resolvedRole != ServiceRole.CODE
        or (name in needed and code.isdisjoint((code_of(spec, each), each.image)))
    }

    def companions(name: str) -> set[str]:
        pod = descriptions.pod_of(services[name])
        mates = (other for other, each in services.items() if descriptions.pod_of(each) == pod)
        return {*mates, *(each.name for each in services[name].dependsOn)} & services.keys()

    while later := {name for name in backing if not backing.issuperset(companions(name))}:
        backing -= later
    return backing


def with_dependencies(spec: ApplicationSpec, services: Sequence[str]) -> set[str]:
    """Return some services, and all on which they depend."""
    needs = {each.name: [item.name for item in each.dependsOn] for each in spec.services}
    found = set(services)
    while more := {other for name in found for other in needs.get(name, ())} - found:
        found |= more
    return found


def _marked_if_new(change: ObjectChange, release: str) -> ObjectChange:
    """Name the release on a new Service, so that `why` can say why it has no pods yet."""
    if change.kind != "Service" or change.before is not None or change.after is None:
        return change
    return change._replace(after=objects.annotated(change.after, {RELEASE: release}))


def _task_step(
    purpose: StepPurpose,
    record: ReleaseRecord,
    service: ApplicationService,
    workload: Tree,
    pending: Mapping[ObjectName, Tree],
    number: int,
) -> PlannedStep:
    description, task = record.description, TASKS[purpose]
    name = command_job(description.spec, service.name, task, number)
    created: list[Tree] = []
    renames = {}
    for (kind, source), read_as in objects.sources_of(workload).items():
        if (kind, source) in pending:
            renames[kind, read_as] = copy = f"{name}-{names.digest(source)}"
            created.append(pending[kind, source] | {"metadata": {"name": copy}})
    message = objects.message_of(objects.with_sources(workload, renames))
    created += map(
        objects.tree_of,
        release_commands.release_objects(description, service.name, task, message, name),
    )
    return PlannedStep(
        purpose,
        f"{service.name} has a {task.noun}",
        [
            ObjectChange(tree["kind"], tree["metadata"]["name"], None, tree, None)
            for tree in created
        ],
        [("Job", name)],
    )


def to_message(step: PlannedStep) -> ReleaseStep:
    """Return a step as a release's status shows it, without the contents of any object."""
    message = ReleaseStep(purpose=step.purpose, cause=step.cause)
    awaited = {*step.awaited}
    for change in step.changes:
        verb = changes.verb_of(change)
        item = message.objects.add(kind=change.kind, name=change.name, verb=verb)
        if change.cause:
            item.cause = change.cause
        if change.key in awaited:
            item.awaited = True
    return message

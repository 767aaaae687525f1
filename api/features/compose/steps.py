"""Order the changes of an application that has a release command into the steps of a release.

The command runs in the new image with the new configuration, while the old code still serves with
the old one. It therefore reads temporary copies of the ConfigMaps and Secrets that are to change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence

from holdfast.api.features.compose import extension, names, one_off
from holdfast.api.features.compose.context import Tree
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.releases import changes, handovers, objects
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.records import (
    CLAIM,
    ObjectChange,
    ObjectName,
    ReleaseStep,
    StepPurpose,
)
from holdfast.api.objects.release_marks import RELEASE

COMMAND_S_MAX = 3600
"""How long a release command may run."""


def backing_services(project: ComposeProject, selected: Sequence[str]) -> set[str]:
    """Return the services that must be up to date and ready before a release command runs.

    These are the ones that its service depends on, and those that the project does not build. A
    service that runs the same code, or that depends on one which does, comes after the command.
    """
    services = project.services
    releasing = [name for name in selected if extension.settings_of(services[name]).release]
    needed = set(project.select(releasing)) if releasing else set()

    def code_of(name: str) -> object:
        return services[name].get("build", {}).get("context") or services[name].get("image")

    code = [code_of(name) for name in releasing]
    images = [services[name]["image"] for name in releasing if "image" in services[name]]
    backing = {
        name
        for name in selected
        if releasing and (name in needed or "build" not in services[name])
        if code_of(name) not in code and services[name].get("image") not in images
    }
    while later := {
        name
        for name in backing
        if not backing.issuperset(services[name].get("depends_on", {}).keys() & {*selected})
    }:
        backing -= later
    return backing


def backup_steps(project: ComposeProject, selected: Sequence[str]) -> list[ReleaseStep]:
    """Return the step that takes a backup before the release commands, if a service asks for it."""
    settings = {name: extension.settings_of(project.services[name]) for name in selected}
    if not any(each.backup for each in settings.values()):
        return []
    needed = set(project.select([name for name in selected if settings[name].release]))
    pods = {project.pod_of(name) for name in needed & backing_services(project, [*needed])}
    awaited = sorted(("Deployment", names.object_name(name)) for name in pods)
    return [ReleaseStep(StepPurpose.BACKUP, [], awaited)]


def plan_steps(
    backing: Collection[str],
    releasing: Sequence[ObjectName],
    live: LiveTrees,
    completed: Sequence[ObjectChange],
    release: str,
    backups: Sequence[ReleaseStep] = (),
) -> list[ReleaseStep]:
    """Return the steps. With the first three arguments bound, this is a `StepPlanner`.

    `backing` is from `backing_services`, and `releasing` has the workloads with a release command.
    """
    if not releasing:
        return changes.single_step(completed, release)
    result = {**live, **{change.key: change.after for change in completed}}
    trees = {key: tree for key, tree in result.items() if tree is not None}
    labels = set(map(names.label_value, backing))
    early = {
        key
        for key, tree in trees.items()
        if tree["metadata"].get("labels", {}).get(names.SERVICE_LABEL) in labels
        or key[0] == CLAIM
        or (key[0] in ("NetworkPolicy", "Service") and key not in live)
    }
    early |= {source for key in early for source in objects.sources_of(trees[key])}
    # A renamed database must be gone before its successor starts.
    early |= {
        giver.key
        for _, giver, taker in handovers.find(completed)
        if giver.after is None and taker.key in early
    }
    prepared = [_marked_if_new(change, release) for change in completed if change.key in early]
    rest = [change for change in completed if change.key not in early]
    awaited = changes.awaited(completed, release)
    ready = sorted(key for key in early & trees.keys() if key[0] == "Deployment" or key in awaited)
    pending = {change.key: change.after for change in rest if change.after is not None}
    return [
        ReleaseStep(StepPurpose.PREPARE, prepared, ready),
        *backups,
        *(_command_step(trees[key], pending, release) for key in releasing),
        ReleaseStep(StepPurpose.ROLLOUT, rest, awaited),
    ]


def _marked_if_new(change: ObjectChange, release: str) -> ObjectChange:
    """Name the release on a new Service, so that `why` can say why it has no pods yet."""
    if change.kind != "Service" or change.before is not None or change.after is None:
        return change
    return change._replace(after=objects.annotated(change.after, {RELEASE: release}))


def _command_step(workload: Tree, pending: Mapping[ObjectName, Tree], release: str) -> ReleaseStep:
    name = names.object_name(workload["metadata"]["name"], "release", release.rpartition("-")[2])
    created: list[Tree] = []
    renames = {}
    for (kind, source), read_as in objects.sources_of(workload).items():
        if (kind, source) in pending:
            renames[kind, read_as] = copy = f"{name}-{names.digest(source)}"
            created.append(pending[kind, source] | {"metadata": {"name": copy}})
    command = shlex.split(objects.annotations_of(workload)[names.RELEASE_COMMAND_ANNOTATION])
    template = one_off.template_for(objects.with_sources(workload, renames), command)
    spec = {"backoffLimit": 0, "activeDeadlineSeconds": COMMAND_S_MAX, "template": template}
    created.append(
        {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec}
    )
    return ReleaseStep(
        StepPurpose.COMMAND,
        [
            ObjectChange(tree["kind"], tree["metadata"]["name"], None, tree, None)
            for tree in created
        ],
        [("Job", name)],
    )

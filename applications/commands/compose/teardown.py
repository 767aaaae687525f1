"""`compose down`: delete a project's objects, but its volumes and variables only if asked (I14)."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.errors import Reason, tolerating
from holdfast.applications.commands.compose import image_removal, snapshots
from holdfast.applications.commands.images import progress
from holdfast.applications.commands.projects import project_lookup
from holdfast.applications.compose.description import with_pod_mates
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.model import inventory, names
from holdfast.applications.model.inventory import ApplicationObject
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations import lifecycle as operations
from holdfast.applications.operations import removal
from holdfast.applications.operations.removal import RemovalScope
from holdfast.cli import confirmation, session
from holdfast.cli.output import deleted_volumes
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot
    from holdfast.applications.operations.client import ApplicationClient


class DownOptions(NamedTuple):
    """The flags of `compose down`."""

    volumes: bool
    remove_orphans: bool
    yes: bool
    grace_s: int | None = None
    images: str | None = None
    """The value of --rmi."""


class ContainerReport:
    """The `RemovalProgress` of `holdfast compose`, which names containers and volumes."""

    def __init__(self, before: ProjectSnapshot, line: StatusLine) -> None:
        self._before, self._line = before, line

    def stopping(self, workloads: Sequence[ApplicationObject]) -> None:
        """Say that the containers of some workloads are being stopped."""
        self._line.text(f"stopping {', '.join(each.service for each in workloads)}")
        for workload in workloads:
            self._report(workload.kind, workload.name, "Stopping")

    def done(self, kind: str, name: str, verb: str) -> None:
        """Say that an object was "stopped" or "deleted", if Docker would have one like it."""
        if kind in (CLAIM, "Image"):
            progress.report("Volume" if kind == CLAIM else kind, name, "Removed", above=self._line)
        self._report(kind, name, "Stopped")
        if verb == "deleted":
            self._report(kind, name, "Removed")

    def _report(self, kind: str, name: str, event: str) -> None:
        own = {each.name for each in self._before.services if each.key == (kind, name)}
        for each in self._before.containers:
            is_pod = kind == "Pod" and each.pod is not None and each.pod.metadata.name == name
            if is_pod or (each.number and each.service in own):
                progress.report("Container", each.name, event, above=self._line)


@contextlib.asynccontextmanager
async def reporting(before: ProjectSnapshot) -> AsyncIterator[ContainerReport]:
    """Yield the progress of a removal from a project."""
    async with StatusLine(f"stopping {before.name}") as line:
        yield ContainerReport(before, line)


async def set_grace_period(
    application: ApplicationClient,
    present: ProjectSnapshot,
    labels: Collection[str] | None,
    grace_s: int | None,
) -> None:
    """Apply --timeout to the pods of the services with these labels, or of all."""
    chosen = [s for s in present.services if labels is None or s.workload.service in labels]
    await operations.set_grace_period(application, chosen, grace_s)


async def remove_ended_one_offs(application: ApplicationClient, present: ProjectSnapshot) -> None:
    """Delete the containers of `run` that have exited, which Compose counts as orphans."""
    for each in present.containers:
        if each.pod is not None and not each.number and each.state is DockerState.EXITED:
            with tolerating(Reason.NOT_FOUND):
                await application.client.delete(
                    "pods", each.pod.metadata.name, application.namespace
                )
            progress.report("Container", each.name, "Removed")


async def remove_orphans(
    application: ApplicationClient, present: ProjectSnapshot, project: ComposeProject
) -> None:
    """Remove the services that the files do not have, without their data."""
    known = set(map(names.label_value, project.services))
    if orphans := {each.workload.service for each in present.services} - known:
        async with reporting(present) as report:
            await removal.remove(application, RemovalScope(orphans, is_partial=True), report)


async def take_down(
    application: ApplicationClient,
    project: ComposeProject | None,
    services: Sequence[str],
    options: DownOptions,
) -> None:
    """Remove the named services, or else all. `project` is None if no file was read."""
    name, namespace = application.name, application.namespace
    await application.check_changeable()
    live = inventory.listed(await application.objects())
    if project is not None and project.is_set("COMPOSE_REMOVE_ORPHANS"):
        options = options._replace(remove_orphans=True)
    scope, before = _scope_of(live, project, services, options), await snapshots.read(application)
    if scope.services is not None and not services:  # Whatever their profiles are.
        dormant = {each.workload.service for each in before.services if each.is_dormant}
        scope = scope._replace(services={*scope.services, *dormant})
    plan = await removal.plan(application, scope)
    data = [each.reference for each in plan.doomed if each.holds_data]
    claims = [each.name for each in plan.doomed if each.kind == CLAIM]
    forecast = await deleted_volumes.of_claims(application.client, {namespace: claims})
    if data and await project_lookup.is_deployed(application):
        question = f"{name} was deployed. Delete the data in {', '.join(data)}?"
        action = "delete the data of a deployed project"
        confirmation.confirm(forecast.question(question), yes=options.yes, action=action)
    await set_grace_period(application, before, scope.services, options.grace_s)
    used = await image_removal.find(application, scope.services, options.images)
    async with reporting(before) as report:
        result = await removal.remove(application, scope._replace(grace_s=options.grace_s), report)
    await image_removal.remove(application, used)
    for line in forecast.lines:
        click.echo(line, err=True)
    if result.kept_claims and options.volumes and not services:
        listed = ", ".join(result.kept_claims)
        hint = f"delete one with `holdfast delete pvc NAME -n {namespace}`"
        session.warn(f"the variables and these volumes were kept: {listed}; {hint}")
    if result.kept_services and not services:
        hint = "use --profile or --remove-orphans"
        session.warn(f"these services were kept: {', '.join(result.kept_services)}; {hint}")
    if not (live or before.pods):
        click.echo(f"No resources of {name} found in {namespace} namespace.", err=True)
    if result.unstopped:
        session.warn(removal.describe_unstopped(result.unstopped))
        hint = f"see `holdfast get pods -o wide -n {namespace}`"
        raise click.ClickException(f"pods of {name} may still be running: {hint}")


def _scope_of(
    live: Sequence[ApplicationObject],
    project: ComposeProject | None,
    services: Sequence[str],
    options: DownOptions,
) -> RemovalScope:
    scope = RemovalScope(with_data=options.volumes, is_partial=bool(services))
    if project is None:
        return scope._replace(services=set(map(names.label_value, services)) or None)
    selected = project.select(services, with_dependencies=False)
    if others := with_pod_mates(project, selected)[len(selected) :]:
        raise click.UsageError(f"the services share a pod with {', '.join(others)}: name all")
    chosen = set(map(names.label_value, selected))
    orphans = {item.service for item in live} - {"", *map(names.label_value, project.services)}
    if options.remove_orphans:
        chosen |= orphans
    elif not services:  # Of a service that has been removed, only the variables are left.
        chosen |= orphans - {item.service for item in live if not item.is_variables}
    return scope._replace(services=chosen, spared=_spared(live, project, selected))


def _spared(
    live: Sequence[ApplicationObject], project: ComposeProject, selected: Sequence[str]
) -> set[ObjectName]:
    """Return the kinds and names that `down -v` must keep, even with the project's label.

    As in Docker, these are what the files declare as external, the volumes that no `selected`
    service mounts, and the data of bind mounts.
    """
    external = {
        (kind, names.object_name(declared["name"]))
        for section, kind in (("volumes", CLAIM), ("secrets", "Secret"), ("configs", "ConfigMap"))
        for declared in project.model.get(section, {}).values()
        if declared.get("external")
    }
    volumes = project.subset(selected).get("volumes", {}).values()
    mounted = {names.object_name(volume["name"]) for volume in volumes}
    return external | {
        (CLAIM, item.name)
        for item in live
        if item.kind == CLAIM and not item.service and item.name not in mounted
    }

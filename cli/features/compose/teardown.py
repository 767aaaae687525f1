"""`compose down`: delete a project's objects, but its volumes and variables only if asked (I14)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.features.applications import inventory, names, removal
from holdfast.api.features.applications.inventory import ApplicationObject
from holdfast.api.features.applications.names import CLAIM, ObjectName
from holdfast.api.features.applications.removal import RemovalScope
from holdfast.api.features.compose.description import with_pod_mates
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.objects.storage import deleted
from holdfast.cli import confirmation, session
from holdfast.cli.features.compose import lifecycle
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.features.applications.client import ApplicationClient


class DownOptions(NamedTuple):
    """The flags of `compose down`."""

    volumes: bool
    remove_orphans: bool
    yes: bool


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
    scope = _scope_of(live, project, services, options)
    data = [
        each.reference
        for each in (await removal.plan(application, scope)).doomed
        if each.holds_data
    ]
    if data and await lifecycle.is_deployed(application):
        question = f"{name} was deployed. Delete the data in {', '.join(data)}?"
        action = "delete the data of a deployed project"
        confirmation.confirm(question, yes=options.yes, action=action)
    async with StatusLine(f"removing {name}") as progress:
        result = await removal.remove(application, scope, progress)
    if any(item.kind == CLAIM for item in result.doomed):
        click.echo(deleted.way_back(namespace), err=True)
    if result.kept_claims and options.volumes and not services:
        listed = ", ".join(result.kept_claims)
        hint = f"delete one with `holdfast delete pvc NAME -n {namespace}`"
        session.warn(f"the variables and these volumes were kept: {listed}; {hint}")
    if result.kept_services and not services:
        hint = "use --profile or --remove-orphans"
        session.warn(f"these services were kept: {', '.join(result.kept_services)}; {hint}")
    if not live:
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

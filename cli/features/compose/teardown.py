"""`compose down`: delete a project's objects, but its volumes and variables only if asked (I14)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import click

from holdfast.api.features.compose import names, shared_pods
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.objects.storage import deleted
from holdfast.cli import confirmation, session
from holdfast.cli.features.compose import inventory
from holdfast.cli.features.compose.inventory import CLAIM, ProjectObject
from holdfast.cli.features.compose.lifecycle import ProjectClient


class DownOptions(NamedTuple):
    """The flags of `compose down`."""

    volumes: bool
    remove_orphans: bool
    yes: bool


async def take_down(
    cluster: ProjectClient,
    project: ComposeProject | None,
    services: Sequence[str],
    options: DownOptions,
) -> None:
    """Remove the named services, or else all. `project` is None if no file was read."""
    live = await cluster.objects()
    chosen, kept = _select(live, project, services, options)
    if options.volumes:
        kept |= await cluster.lent_claims()
    doomed = inventory.removable(
        live, chosen, kept=kept, volumes=options.volumes, whole_project=not services
    )
    data = [f"{item.kind.lower()}/{item.name}" for item in doomed if item.holds_data]
    if data and await cluster.is_deployed():
        question = f"{cluster.name} was deployed. Delete the data in {', '.join(data)}?"
        action = "delete the data of a deployed project"
        confirmation.confirm(question, yes=options.yes, action=action)
    staying = [item for item in live if item not in doomed]
    remaining = sorted({item.service for item in staying if item.is_workload})
    if not remaining:
        await cluster.end_releases()
    has_stopped = await cluster.remove(doomed)
    if not remaining:
        await cluster.remove_leftovers()
    keeps_data = not options.volumes or any(item.holds_data for item in staying)
    if has_stopped and not (remaining or keeps_data):
        await cluster.forget()
    if any(item.kind == CLAIM for item in doomed):
        click.echo(deleted.way_back(cluster.namespace), err=True)
    claims = [item.name for item in staying if item.kind == CLAIM]
    if claims and options.volumes and not services:
        hint = f"delete one with `holdfast delete pvc NAME -n {cluster.namespace}`"
        session.warn(f"the variables and these volumes were kept: {', '.join(claims)}; {hint}")
    if remaining and not services:
        hint = "use --profile or --remove-orphans"
        session.warn(f"these services were kept: {', '.join(remaining)}; {hint}")
    if not live:
        click.echo(
            f"No resources of {cluster.name} found in {cluster.namespace} namespace.", err=True
        )
    if not has_stopped:
        hint = f"see `holdfast get pods -o wide -n {cluster.namespace}`"
        raise click.ClickException(f"pods of {cluster.name} may still be running: {hint}")


def _select(
    live: Sequence[ProjectObject],
    project: ComposeProject | None,
    services: Sequence[str],
    options: DownOptions,
) -> tuple[set[str], set[tuple[str, str]]]:
    """Return the labels of the services to remove, and the objects that the files protect."""
    present = {item.service for item in live if item.service}
    if project is None:
        return set(map(names.label_value, services)) or present, set()
    selected = project.select(services, with_dependencies=False)
    if others := shared_pods.complete(project, selected)[len(selected) :]:
        raise click.UsageError(f"the services share a pod with {', '.join(others)}: name all")
    chosen = set(map(names.label_value, selected))
    orphans = present - set(map(names.label_value, project.services))
    if options.remove_orphans:
        chosen |= orphans
    elif not services:  # Of a service that has been removed, only the variables are left.
        chosen |= orphans - {item.service for item in live if not item.is_variables}
    return chosen, inventory.spared(live, project, selected)

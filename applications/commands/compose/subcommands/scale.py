"""`holdfast compose scale`, which sets the number of a service's containers."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_lifecycle, service_selection
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.commands.projects.replica_counts import parse_counts
from holdfast.applications.model import names
from holdfast.applications.operations import lifecycle as operations

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.session import ClusterTarget


@click.command("scale")
@click.argument(
    "counts",
    metavar="SERVICE=NUMBER...",
    nargs=-1,
    required=True,
    callback=parse_counts,
    shell_complete=completers.services_with("="),
)
@click.option("--no-deps", is_flag=True, help="Do not start the dependencies of SERVICE.")
@targets.project_flags
def command(target: ClusterTarget, counts: dict[str, int], *, no_deps: bool) -> None:
    """Set the number of containers of services, as in `compose scale web=3 worker=2`.

    It also applies the files to these services, unless `deploy` has made the project.
    """
    from holdfast.applications.commands.compose import launch, up_flags
    from holdfast.applications.commands.projects import project_lookup

    async def work(cluster: ApplicationClient) -> None:
        options = targets.load_options()
        if targets.read_outline(options) is None or await project_lookup.is_deployed(cluster):
            await _scale_in_place(cluster, counts, no_deps=no_deps)
            return
        targets.resolve(target, options, need=targets.EnvironmentNeed.ALWAYS)
        flags = up_flags.UpFlags(scale=counts, no_deps=no_deps)
        project, selected, building, settings = await flags.request(cluster, target, [*counts])
        settings = replace(settings, prints_plan=False)
        await launch.create_and_start(cluster, project, selected, building, settings)

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)


async def _scale_in_place(
    cluster: ApplicationClient, counts: dict[str, int], *, no_deps: bool
) -> None:
    selection = await service_selection.select(cluster, [*counts])
    by_label = {names.label_value(each.name): each for each in selection.chosen}
    for name in (each for each in counts if names.label_value(each) not in by_label):
        raise click.ClickException(
            f'service "{name}" is not deployed: use `compose up --scale {name}={counts[name]}`'
        )
    if not no_deps:
        running = [by_label[names.label_value(name)] for name, count in counts.items() if count]
        await service_lifecycle.start_dependencies(selection, running)
    async with service_lifecycle.observing(selection) as observer:
        await operations.scale(cluster, counts, observer)

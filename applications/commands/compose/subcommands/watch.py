"""`holdfast compose watch`, which brings edited files into the running services."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.images import build_flags
from holdfast.applications.commands.projects import known_values, targets, value_flags
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.cli.session import ClusterTarget, WarningPrinter
from holdfast.system.process.concurrency import run_until_signal

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("watch")
@invocation.services_argument
@build_flags.builder
@value_flags.flags
@click.option("--no-up", is_flag=True, help="Do not build and start the services first.")
@click.option(
    "--prune",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=True,
    help="Remove the builder's images that a rebuild replaces. Defaults to true.",
)
@click.option("--quiet", is_flag=True, help="Show the builder's output only if it fails.")
@targets.releasing_project_flags
def command(
    target: ClusterTarget,
    services: tuple[str, ...],
    builder: str | None,
    *,
    no_up: bool,
    prune: bool,
    quiet: bool,
) -> None:
    """Start the services, and sync, restart or rebuild them when your files change.

    The rules are in each service's `develop.watch`. Ctrl-C ends the watch, and leaves the services
    running. `up --watch` also shows their logs.
    """
    from holdfast.applications.commands.compose import launch, watcher
    from holdfast.applications.commands.compose.up_flags import UpRequest
    from holdfast.applications.commands.releases import startup

    async def work(cluster: ApplicationClient) -> None:
        files, warn = LocalFiles(), WarningPrinter().warn
        loading = targets.load_options()
        project = await known_values.load_for_release(
            cluster, loading, files, warn, is_deploy=False
        )
        selected = startup.select(project, services)
        building = startup.ProjectBuildOptions(
            builder=builder,
            private_files=[*files.env_files(), *target.files],
            rebuilt=[name for name in selected if "develop" in project.services[name]],
            is_quiet=quiet,
        )
        request = UpRequest(project, selected, building, launch.UpOptions())
        async with watcher.watching(cluster, request, prunes=prune) as watch:
            if not no_up:
                await launch.create_and_start(cluster, *request)
            await run_until_signal(watch.run())

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)

"""`holdfast compose build`, which builds images for the next `up` and starts nothing."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.compose.subcommands import push as push_command
from holdfast.applications.commands.images import build_flags, progress
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.compose import short_forms
from holdfast.applications.compose.errors import located
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("build")
@invocation.services_argument
@build_flags.builder
@build_flags.build_args
@build_flags.no_cache
@click.option("--pull", is_flag=True, help="Pull the base images even if the builder has them.")
@click.option("--push", is_flag=True, help="Also push each `image` to its registry.")
@click.option("-q", "--quiet", is_flag=True, help="Show the builder's output only if it fails.")
@click.option("-m", "--memory", metavar="BYTES", help="Memory limit of a step. BuildKit has none.")
@click.option(
    "--ssh",
    metavar="ID[=PATH]",
    multiple=True,
    help='SSH key or agent for the builds, or "default" for your agent. May be repeated.',
)
@click.option("--with-dependencies", is_flag=True, help="Also build the dependencies of SERVICE.")
@click.option(
    "--progress", "mode", type=click.Choice(["auto", "tty", "plain", "quiet"]), hidden=True
)
@targets.releasing_project_flags
def command(
    target: ClusterTarget,
    services: tuple[str, ...],
    builder: str | None,
    build_args: Mapping[str, str],
    memory: str | None,
    ssh: Sequence[str],
    mode: str | None,
    **flags: bool,
) -> None:
    """Build the services for the cluster's nodes, and store the images for the next `up`."""
    from holdfast.applications.commands.images import builds, node_images, prepared_images
    from holdfast.applications.commands.images.prepared_images import PreparedImage
    from holdfast.applications.commands.images.project_images import ImageOptions, ProjectImages
    from holdfast.applications.commands.projects import known_values

    if is_quiet := flags["quiet"] or "quiet" in (mode, progress.mode()):
        progress.silence()
    with located("--memory"):
        limit = [f"--memory={short_forms.size_bytes(memory)}"] if memory else []
    if {"", "default"} & {*ssh} and not os.environ.get("SSH_AUTH_SOCK"):
        raise click.ClickException("--ssh: there is no agent, because SSH_AUTH_SOCK is not set")

    async def work(cluster: ApplicationClient) -> None:
        files, warn = LocalFiles(), WarningPrinter().warn
        loading = targets.load_options()
        project = await known_values.load_project(cluster, loading, files, warn, is_deploy=False)
        selected = project.select(services, with_dependencies=flags["with_dependencies"])
        if not (wanted := [name for name in selected if "build" in project.services[name]]):
            warn("no service has a build")
            return
        if flags["push"]:
            push_command.check(project, wanted)
        options = ImageOptions(
            builder=builder,
            report_push=(lambda _summary: None) if is_quiet else click.echo,
            private_files=[*files.env_files(), *target.files],
            build_args=build_args,
            no_cache=flags["no_cache"],
            pulls_bases=flags["pull"],
            builder_flags=[*limit, *(f"--ssh={each or 'default'}" for each in ssh)],
            is_quiet=is_quiet,
        )
        images = ProjectImages(cluster, project, options, await node_images.list_nodes(cluster), {})
        images.check(wanted)
        await node_images.create_namespace(cluster)
        running = await prepared_images.running_spec(cluster)
        entries = {
            name: PreparedImage(
                own_name,
                prepared_images.running_image(running, name),
                image,
                architecture,
                " ".join(each.name for each in builds.arguments_of(project, name, build_args)),
            )
            for name, (image, own_name, architecture) in (
                await images.build(wanted, running)
            ).items()
        }
        await prepared_images.write(cluster, entries)
        if flags["push"]:
            await push_command.push(project, wanted, builder)

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)

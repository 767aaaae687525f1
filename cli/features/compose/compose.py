"""`holdfast compose`: run a Docker Compose project on the cluster, with Compose's own flags."""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import signal
import time
from collections.abc import Awaitable, Callable, Container, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import codec
from holdfast.api.concurrency import in_background, shield
from holdfast.api.features.applications import names, removal
from holdfast.api.features.applications import services as deployed_services
from holdfast.api.features.applications.descriptions import ServiceMode
from holdfast.api.features.compose import loader, manifests, projects, short_forms
from holdfast.api.features.compose.description import DescribeOptions, is_job
from holdfast.api.features.compose.errors import located
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.cli import confirmation, session
from holdfast.cli.commands import apply
from holdfast.cli.features.applications import (
    completers,
    containers,
    one_off_pods,
    release_flags,
    targets,
)
from holdfast.cli.features.applications.logs import LogFlags
from holdfast.cli.features.applications.logs import flags as log_flags
from holdfast.cli.features.applications.one_off_pods import OneOffOptions
from holdfast.cli.features.compose import (
    bind_flags,
    builds,
    known_values,
    lifecycle,
    status,
    teardown,
)
from holdfast.cli.features.compose.files import LocalFiles
from holdfast.cli.features.compose.targets import ProjectUse
from holdfast.cli.output import reports
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget, WarningPrinter
from holdfast.cli.waits import parse_timeout

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.services import DeployedService

_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_services = click.argument(
    "services", metavar="[SERVICE...]", nargs=-1, shell_complete=completers.service_names
)


@click.group("compose")
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    type=click.Path(allow_dash=True),
    help="Compose file, or - for standard input. Repeat it to override earlier files.",
)
@click.option("-p", "--project-name", default="", help="Project name. Defaults to the directory's.")
@click.option(
    "--project-directory",
    default="",
    type=click.Path(),
    help="Base of relative paths. Defaults to the directory of the first file.",
)
@click.option(
    "--env-file",
    "env_files",
    multiple=True,
    type=click.Path(),
    help="File of variables to read instead of .env. May be repeated.",
)
@click.option("--profile", "profiles", multiple=True, help="Profile to enable. May be repeated.")
@targets.option
@session.options
def command(**_options: Any) -> None:
    """Run a Docker Compose project on the cluster.

    A new project runs in a namespace of its own name, unless you pass -n. A deployed one is
    looked for in the namespace of your kubeconfig.
    """


def _load() -> ComposeProject:
    return loader.load(targets.load_options(), LocalFiles(), WarningPrinter().warn)


def _project_name() -> str:
    """Return the project's name, for which neither its variables nor its other files are needed."""
    options = targets.load_options()
    if options.name and not options.files:
        loader.check_name(options.name)
        return options.name
    if (outline := loader.outline(options, LocalFiles(), lambda _warning: None)) is None:
        raise loader.missing_file(options)
    return outline.name


async def _load_deployed(cluster: ApplicationClient) -> ComposeProject | None:
    """Return the project with the cluster's values, unless -p without -f names it."""
    options = targets.load_options()
    if options.name and not options.files:
        return None
    warn = WarningPrinter().warn
    return await known_values.load_project(cluster, options, LocalFiles(), warn, is_deploy=True)


async def _select(
    cluster: ApplicationClient, deployed: Sequence[DeployedService], wanted: Sequence[str]
) -> list[DeployedService]:
    """Return those of the named services that are deployed. The files must have the others."""
    labels = set(map(names.label_value, wanted))
    found = [each for each in deployed if names.label_value(each.name) in labels]
    if len(found) < len(labels) and (project := await _load_deployed(cluster)):
        project.select(wanted, with_dependencies=False)
    return found


def _namespace(target: ClusterTarget, project_name: str) -> str:
    return target.namespace_flag or names.object_name(project_name)


def _run(
    target: ClusterTarget,
    name: str,
    work: Callable[[ApplicationClient], Awaitable[None]],
    use: ProjectUse = ProjectUse.VISIT,
) -> None:
    async def connected(client: Client) -> None:
        cluster = await lifecycle.locate(client, target, name, use)
        if use is ProjectUse.CHANGE:
            session.announce(target, cluster.namespace, cluster.title)
        await work(cluster)

    session.run(target, connected, apply.MANAGER)


@command.command("config")
@_services
@click.option(
    "--format", "output", type=click.Choice(["yaml", "json"]), default="yaml", help="Output format."
)
@click.option(
    "--services", "names_only", is_flag=True, help="Print only the names of the services."
)
@click.option("-q", "--quiet", is_flag=True, help="Only check the files.")
@targets.option
def config(services: tuple[str, ...], output: str, *, names_only: bool, quiet: bool) -> None:
    """Print the project as it is read: merged, with variables replaced, and in long form."""
    project = _load()
    selected = project.select(services)
    model = projects.escape_dollars(project.subset(selected))
    if quiet:
        return
    if names_only:
        click.echo("\n".join(selected))
    elif output == "json":
        click.echo(json.dumps(model, indent=2))
    else:
        click.echo(codec.dump_yaml(model), nl=False)


@command.command("convert")
@_services
@click.option(
    "--bind-mounts",
    type=click.Choice(["copy", "host"]),
    default="copy",
    help="Copy small bind mounts into ConfigMaps (the default), or mount the nodes' paths.",
)
@bind_flags.nodes
@targets.reading_project_flags
def convert(
    target: ClusterTarget,
    services: tuple[str, ...],
    bind_mounts: str,
    bind_nodes: Sequence[str] = (),
) -> None:
    """Print the project as Kubernetes objects. This needs no cluster, and builds nothing."""
    project, warn = _load(), WarningPrinter().warn
    options = DescribeOptions(project.select(services), shares_files=bind_mounts == "host")
    namespace = _namespace(target, project.name)
    trees, warnings = manifests.convert(project, LocalFiles(), options, namespace, bind_nodes)
    for warning in warnings:
        warn(warning)
    if not target.namespace_flag:
        metadata = {"name": namespace}
        trees.insert(0, {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    click.echo("---\n".join(map(codec.dump_yaml, trees)), nl=False)


@command.command("up")
@_services
@click.option("-d", "--detach", is_flag=True, help="Return once the services have started.")
@click.option("--wait", is_flag=True, help="Return once the services are healthy or complete.")
@click.option(
    "--wait-timeout",
    "timeout_s",
    type=parse_timeout,
    default="5m",
    metavar="DURATION",
    help="How long -d and --wait wait, or 0 for no limit. Defaults to 5m.",
)
@click.option("--build", is_flag=True, help="Build the images even if the services have one.")
@click.option("--no-build", is_flag=True, help="Build no images.")
@click.option(
    "--builder",
    type=click.Choice(builds.BUILDERS),
    help="Program that builds images. Defaults to the first one that is installed.",
)
@click.option("--no-deps", is_flag=True, help="Do not start the dependencies of SERVICE.")
@click.option("--remove-orphans", is_flag=True, help="Remove services that the files do not have.")
@bind_flags.mode
@bind_flags.nodes
@release_flags.description
@targets.releasing_project_flags
def up(
    target: ClusterTarget,
    services: tuple[str, ...],
    builder: str | None,
    bind_mounts: str,
    bind_nodes: Sequence[str],
    *,
    build: bool,
    no_build: bool,
    **flags: Any,
) -> None:
    """Create or update the services, and follow their logs until Ctrl-C stops them."""
    from holdfast.cli.features.compose import startup

    if build and no_build:
        raise click.UsageError("--build and --no-build cannot be used together")
    options, files, warn = startup.UpOptions(**flags), LocalFiles(), WarningPrinter().warn

    async def work(cluster: ApplicationClient) -> None:
        loading = targets.load_options()
        project = await known_values.load_project(cluster, loading, files, warn, is_deploy=False)
        selected = startup.select(project, services, with_dependencies=not options.no_deps)
        private = [*files.env_files(), *target.files]
        building = startup.ProjectBuildOptions(
            build, no_build, builder, bind_mounts, bind_nodes, private_files=private
        )
        await _check_no_override(cluster, project)
        source = await startup.open_project(cluster, project, selected, building, warn)
        spec = await startup.bring_up(source, options, warn)
        if not (options.wait or options.detach):
            ending = {each.name for each in spec.services if each.mode != ServiceMode.SERVER}
            await _attach(cluster, project, services or selected, ending)

    _run(target, _project_name(), work, ProjectUse.CHANGE)


async def _check_no_override(cluster: ApplicationClient, project: ComposeProject) -> None:
    """Refuse to give a deployed project an override file that the user has not named."""
    options = replace(targets.load_options(), environment=project.environment)
    if options.files or project.environment.get("COMPOSE_FILE"):
        return
    main, *overrides = loader.find_files(options, LocalFiles())
    if overrides and await lifecycle.is_deployed(cluster):
        named = shlex.join(("-f", os.path.relpath(main)))
        raise click.ClickException(
            f"{project.name} was deployed, and {os.path.relpath(overrides[0])} may be meant for"
            f" development: name the files to apply, as in `holdfast compose {named} up`"
        )


async def _attach(
    cluster: ApplicationClient,
    project: ComposeProject,
    services: Sequence[str],
    ending: Container[str],
) -> None:
    """Follow the logs of services until all have finished, or until a signal stops them.

    The services in `ending` are those that may finish.
    """
    from holdfast.cli.features.compose.logs import ProjectLogs

    shown = [name for name in services if project.services[name].get("attach", True)]
    deployed = await deployed_services.list_all(cluster)
    chosen = await _select(cluster, deployed, shown)
    printer = ProjectLogs(cluster, deployed, chosen, LogFlags(follow=True))
    may_end = all(name in ending and (name in shown or is_job(project, name)) for name in services)
    labels = {names.label_value(project.pod_of(name)) for name in services}

    async def stop_in_order() -> None:
        async with StatusLine("stopping") as progress:
            unstopped = await removal.stop(cluster, labels, progress)
        if unstopped:
            session.warn(removal.describe_unstopped(unstopped))

    async with in_background(
        printer.attach(WarningPrinter().warn, until_finished=may_end)
    ) as following:
        if not await _is_interrupted(shield(following)):
            return
        click.echo("Gracefully stopping... (press Ctrl+C again to stop all at once)", err=True)
        if await _is_interrupted(stop_in_order()):
            await removal.stop(cluster, labels, in_order=False)
        raise click.Abort


async def _is_interrupted(work: Awaitable[None]) -> bool:
    """Await `work`, and return whether SIGINT or SIGTERM cancelled it."""
    loop, future = asyncio.get_running_loop(), asyncio.ensure_future(work)
    for number in _SIGNALS:
        loop.add_signal_handler(number, future.cancel)
    try:
        await asyncio.gather(future, return_exceptions=True)
    finally:
        for number in _SIGNALS:
            loop.remove_signal_handler(number)
    if not future.cancelled():
        future.result()
    return future.cancelled()


@command.command("down")
@_services
@click.option("-v", "--volumes", is_flag=True, help="Also delete the volumes and the variables.")
@click.option("--remove-orphans", is_flag=True, help="Remove services that the files do not have.")
@confirmation.yes_flag
@targets.project_flags
def down(target: ClusterTarget, services: tuple[str, ...], **flags: bool) -> None:
    """Stop the services in reverse order of dependency, and delete their objects.

    With -v, it asks before it deletes the data of a project that `deploy` has made.
    """

    async def work(cluster: ApplicationClient) -> None:
        if project := await _load_deployed(cluster):
            project.select(services, with_dependencies=False)  # Rejects unknown services.
        await teardown.take_down(cluster, project, services, teardown.DownOptions(**flags))

    _run(target, _project_name(), work, ProjectUse.CHANGE)


@command.command("ps")
@_services
@click.option("-a", "--all", "everything", is_flag=True, help="Also show exited containers.")
@click.option(
    "--format",
    "output",
    type=click.Choice(["table", "json"]),
    default="table",
    help="Output format.",
)
@reports.flag
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the pods.")
@targets.project_flags
def ps(
    target: ClusterTarget,
    services: tuple[str, ...],
    output: str,
    *,
    everything: bool,
    as_json: bool,
    quiet: bool,
) -> None:
    """List the project's containers."""
    labels = set(map(names.label_value, services))

    async def work(cluster: ApplicationClient) -> None:
        if services:
            await _select(cluster, await deployed_services.list_all(cluster), services)
        published = await cluster.labelled("services")
        rows = [
            status.row(pod, published, time.time())
            for pod in await lifecycle.pods_of(cluster)
            if (everything or not status.has_finished(pod))
            and (not labels or status.service_of(pod) in labels)
        ]
        if as_json:
            reports.print_items(
                [{key[0].lower() + key[1:]: row[key] for key in row} for row in rows]
            )
        elif quiet or output == "json":
            for row in rows:
                click.echo(row["Name"] if quiet else json.dumps(row))
        else:
            click.echo(status.table(rows))

    _run(target, _project_name(), work)


@command.command("logs")
@_services
@log_flags("Number of recent lines of each container, or all, which is the default.")
@targets.project_flags
def logs(target: ClusterTarget, services: tuple[str, ...], **flags: Any) -> None:
    """Print the logs of the project's containers, in order of time."""
    from holdfast.cli.features.compose.logs import ProjectLogs

    async def work(cluster: ApplicationClient) -> None:
        deployed = await deployed_services.list_all(cluster)
        chosen = await _select(cluster, deployed, services) if services else None
        await ProjectLogs(cluster, deployed, chosen, LogFlags(**flags)).print()

    _run(target, _project_name(), work)


@command.command("run", context_settings={"allow_interspersed_args": False})
@click.argument("service", shell_complete=completers.service_names)
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@click.option("--rm", is_flag=True, help="Delete the pod after it exits.")
@click.option("--entrypoint", help="Program to run instead of the image's entry point.")
@one_off_pods.flags
@targets.project_flags
def run(
    target: ClusterTarget,
    service: str,
    arguments: tuple[str, ...],
    entrypoint: str | None,
    **flags: Any,
) -> None:
    """Run a command in a new pod, with the image, variables and volumes of a deployed SERVICE."""
    with located("--entrypoint"):
        options = OneOffOptions(entrypoint=short_forms.command(entrypoint or ""), **flags)

    async def work(cluster: ApplicationClient) -> None:
        one_off_pods.announce(target, cluster.namespace, cluster.title)
        _, workload, container = await _find_service(cluster, service)
        code = await one_off_pods.run(cluster, workload.message, container.name, arguments, options)
        click.get_current_context().exit(code)

    _run(target, _project_name(), work)


@command.command("exec", context_settings={"allow_interspersed_args": False})
@click.argument("service", shell_complete=completers.service_names)
@click.argument(
    "arguments", metavar="COMMAND [ARG...]", nargs=-1, required=True, type=click.UNPROCESSED
)
@one_off_pods.no_tty
@targets.project_flags
def execute(
    target: ClusterTarget, service: str, arguments: tuple[str, ...], *, no_tty: bool
) -> None:
    """Execute a command in a running container of SERVICE."""

    async def work(cluster: ApplicationClient) -> None:
        one_off_pods.announce(target, cluster.namespace, cluster.title)
        found = await _find_service(cluster, service)
        code = await containers.execute_in(cluster, found, arguments, no_tty=no_tty)
        click.get_current_context().exit(code)

    _run(target, _project_name(), work)


async def _find_service(cluster: ApplicationClient, service: str) -> DeployedService:
    if found := await _select(cluster, await deployed_services.list_all(cluster), [service]):
        return found[0]
    raise click.ClickException(
        f'the service "{service}" is not deployed in the namespace "{cluster.namespace}":'
        " run `holdfast compose up` first"
    )

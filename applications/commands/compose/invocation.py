"""What the commands of `holdfast compose` share: finding the project and its services.

Every command imports this module, so it must load quickly.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, TypeVar

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import grace_periods
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.model import names
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.applications_pb2 import ReportedService
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

_Service = TypeVar("_Service", "DeployedService", "ReportedService")

services_argument = click.argument(
    "services", metavar="[SERVICE...]", nargs=-1, shell_complete=completers.service_names
)
timeout_flag = click.option(
    "-t",
    "--timeout",
    "grace_s",
    type=click.IntRange(0, grace_periods.SECONDS_MAX),
    metavar="SECONDS",
    help="How long the containers may take to stop. Defaults to their stop_grace_period.",
)


def group_flag(name: str) -> bool:
    """Return whether a flag stands before the command's name, as in `compose --dry-run up`."""
    group = click.get_current_context().parent
    return bool(group and group.params.get(name))


def load() -> ComposeProject:
    """Return the project that the flags select, without asking the cluster."""
    from holdfast.applications.compose import loader

    return loader.load(targets.load_options(), LocalFiles(), WarningPrinter().warn)


def name_without_files() -> str:
    """Return the name of -p without -f, or COMPOSE_PROJECT_NAME if there is no file, or else ""."""
    from holdfast.applications.compose import loader

    options = targets.load_options()
    if options.files or options.name:
        return "" if options.files else options.name
    name = options.environment.get("COMPOSE_PROJECT_NAME", "")
    return name if name and not loader.outline(options, LocalFiles(), lambda _warning: None) else ""


def project_name() -> str:
    """Return the project's name, for which neither its variables nor its other files are needed."""
    from holdfast.applications.compose import loader

    options = targets.load_options()
    if name := name_without_files():
        loader.check_name(name)
        return name
    if (outline := loader.outline(options, LocalFiles(), lambda _warning: None)) is None:
        raise loader.missing_file(options)
    return outline.name


async def load_deployed(cluster: ApplicationClient) -> ComposeProject | None:
    """Return the project with the cluster's values, unless there is only its name."""
    options = targets.load_options()
    if name_without_files():
        return None
    from holdfast.applications.commands.projects import known_values

    warn = WarningPrinter().warn
    return await known_values.load_project(cluster, options, LocalFiles(), warn, is_deploy=True)


async def select(
    cluster: ApplicationClient, deployed: Sequence[_Service], wanted: Sequence[str]
) -> list[_Service]:
    """Return those of the named services that are deployed. The files must have the others."""
    labels = set(map(names.label_value, wanted))
    found = [each for each in deployed if names.label_value(each.name) in labels]
    if len(found) < len(labels) and (project := await load_deployed(cluster)):
        project.select(wanted, with_dependencies=False)
    return found


def run(
    target: ClusterTarget,
    name: str,
    work: Callable[[ApplicationClient], Awaitable[None]],
    use: ProjectUse = ProjectUse.VISIT,
) -> None:
    """Connect, find the project `name`, and run `work` with it."""
    from holdfast.applications.commands.projects import project_lookup

    async def connected(client: Client) -> None:
        cluster = await project_lookup.locate(client, target, name, use)
        if use is ProjectUse.CHANGE:
            session.announce(target, cluster.namespace, cluster.title)
        try:
            await work(cluster)
        except ApiError as error:
            is_guess = cluster.stored is None and target.namespace not in (
                cluster.namespace,
                "default",
            )
            if error.reason is not Reason.FORBIDDEN or not is_guess:
                raise
            hint = f'if you mean your namespace "{target.namespace}", add -n {target.namespace}'
            raise replace(error, message=f"{error.message}; {hint}") from None

    session.run(target, connected, session.APPLY_MANAGER)


def on_project(
    function: Callable[..., Awaitable[None]], use: ProjectUse = ProjectUse.VISIT
) -> Callable[..., None]:
    """Add --to and the connection flags to a coroutine `function(cluster, ...)`, and run it."""

    @targets.project_flags
    @functools.wraps(function)
    def connected(target: ClusterTarget, **given: Any) -> None:
        run(target, project_name(), lambda cluster: function(cluster, **given), use)

    return connected


changing_project = functools.partial(on_project, use=ProjectUse.CHANGE)
"""Like `on_project`, for a command that first names its target."""

"""Find the cluster, the namespace and the application that a command means.

`--to` selects an environment of the Compose file, which says where that is. Beside a file with
environments, no command falls back to the kubeconfig's namespace. Without a file, -n and the
application's name say the same.
"""

from __future__ import annotations

import contextlib
import functools
import os
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model import layouts
from holdfast.cli import session

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.applications.compose import environments
    from holdfast.applications.compose.loader import LoadOptions, ProjectOutline
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.session import ClusterTarget

_SELECTED = "holdfast.environment"
"""The key of the value of --to in click's `meta`, which a group shares with its commands."""


class EnvironmentNeed(StrEnum):
    """When a command needs --to beside a Compose file that has environments."""

    NEVER = "Never"
    """It only reads the file."""
    UNLESS_NAMESPACE = "UnlessNamespace"
    """It acts on what runs, for which -n will do."""
    ALWAYS = "Always"
    """It releases the file, which is incomplete without an environment."""


@dataclass(frozen=True, slots=True)
class ApplicationTarget:
    """What the flags and the Compose file select. `resolve` returns one."""

    cluster: ClusterTarget
    """It has the namespace and the context of the environment, as if they were flags."""
    name: str = ""
    """The application's name, if a flag gives it or the environment implies it."""
    environment: str = ""
    outline: ProjectOutline | None = None
    """The Compose project, if one was read."""

    async def find(self, client: Client, *, may_be_new: bool = False) -> ApplicationClient:
        """Return the application. Raises ApiError.

        With `may_be_new`, one that has a name need not exist yet. It is then what `deploy` would
        make here: a site if there is only a Dockerfile, and otherwise a project.
        """
        from holdfast.applications.commands.projects import sources
        from holdfast.applications.operations import client as applications

        namespace, nearby = self.cluster.namespace, self.outline.name if self.outline else ""
        is_site = self.outline is None and sources.dockerfile_in(Path()) is not None
        if is_site and may_be_new:
            nearby = sources.site_name(Path.cwd())
        is_named = may_be_new and bool(self.name or nearby)
        with tolerating(*[Reason.NOT_FOUND] * is_named):
            found = await applications.find(client, namespace, self.name, preferred=nearby)
            return self.annotate(found)
        layout = (layouts.site if is_site else layouts.project)(self.name or nearby)
        new = await applications.locate(client, namespace, layout)
        await self.check_name(new)
        return self.annotate(new)

    def annotate(self, application: ApplicationClient) -> ApplicationClient:
        """Return a client that knows how it was selected, for messages and advice."""
        return replace(
            application, environment=self.environment, context=self.cluster.context or ""
        )

    async def check_name(self, application: ApplicationClient) -> None:
        """Refuse to start a second project in an environment, only because a clone was renamed."""
        from holdfast.applications.operations import client as applications

        outline = self.outline
        if not (self.environment and outline) or outline.is_name_given or application.stored:
            return
        found = await applications.find_all(application.client, application.namespace)
        others = [each.name for each in found if each.layout.kind == layouts.PROJECT]
        if others and application.name == outline.name and outline.name not in others:
            raise invalid(
                outline.source,
                f"{self.environment} has the project {others[0]}, but this one is called"
                f' {outline.name}, after its folder: add "name: {others[0]}" to the file, or'
                f' "name: {outline.name}" for a second project',
            )


def _remember(context: click.Context, _parameter: click.Parameter, name: str | None) -> None:
    if name == "":  # as from a variable that is not set
        raise click.BadParameter("it must not be empty")
    if name is not None:
        context.meta[_SELECTED] = name


option = click.option(
    "--to",
    metavar="ENVIRONMENT",
    expose_value=False,
    callback=_remember,
    shell_complete=completers.environments,
    help="Environment of the Compose file, such as staging.",
)
"""Adds --to to a command or a group. `load_options` has its value."""


def load_options() -> LoadOptions:
    """Return what selects the Compose project of the current command.

    That is the working directory, the shell's variables, --to, and the flags of `holdfast compose`.
    """
    from holdfast.applications.compose import loader

    context = click.get_current_context()
    group = context.parent.params if context.parent else {}
    return loader.LoadOptions(
        str(Path.cwd()),
        dict(os.environ),
        group.get("files", ()),
        group.get("project_name", ""),
        group.get("project_directory", ""),
        group.get("env_files", ()),
        group.get("profiles", ()),
        context.meta.get(_SELECTED, ""),
    )


def resolve(
    cluster: ClusterTarget,
    options: LoadOptions,
    name: str = "",
    need: EnvironmentNeed = EnvironmentNeed.UNLESS_NAMESPACE,
) -> ApplicationTarget:
    """Return the target of a command. `name` is that of -a. Raises ApiError if it is unclear."""
    if options.target or need is EnvironmentNeed.ALWAYS:
        return _resolve_in_file(cluster, options, name)
    if not options.files:  # Then -p names a project that need not be the nearest file's.
        name, options = name or options.name, replace(options, name="")
    outline = read_outline(options) if need is EnvironmentNeed.UNLESS_NAMESPACE else None
    is_placed = cluster.namespace_flag is not None
    if outline and outline.environments and name in ("", outline.name) and not is_placed:
        raise _unnamed(outline)
    return ApplicationTarget(cluster, name, outline=outline)


def read_outline(options: LoadOptions) -> ProjectOutline | None:
    """Return the project, unless it is absent or broken. What runs can be managed without it."""
    from holdfast.applications.compose import loader

    with contextlib.suppress(ApiError):
        return loader.outline(options, LocalFiles(), _ignore)
    return None


def project_flags(
    function: Callable[..., None], need: EnvironmentNeed = EnvironmentNeed.UNLESS_NAMESPACE
) -> Callable[..., None]:
    """Like `session.flags`, for a command of `holdfast compose`. Its `target` follows --to."""

    @option
    @session.flags
    @functools.wraps(function)
    def with_target(target: ClusterTarget, **given: Any) -> None:
        function(target=resolve(target, load_options(), need=need).cluster, **given)

    return with_target


releasing_project_flags = functools.partial(project_flags, need=EnvironmentNeed.ALWAYS)
"""Like `project_flags`, for a command that releases the file."""
reading_project_flags = functools.partial(project_flags, need=EnvironmentNeed.NEVER)
"""Like `project_flags`, for a command that needs no cluster."""


def _resolve_in_file(cluster: ClusterTarget, options: LoadOptions, name: str) -> ApplicationTarget:
    from holdfast.applications.compose import environments, loader

    environment, outline = options.target, loader.outline(options, LocalFiles(), _ignore)
    if outline is None and environment and not options.files:
        raise invalid(
            f"--to {environment}",
            f"there is no compose.yaml in {options.working_directory} or above it;"
            " name the file in COMPOSE_FILE, or give the namespace with -n instead",
        )
    if outline is None:
        raise loader.missing_file(options)
    if environment:
        environments.check_known(outline.environments, environment, outline.source)
        place = environments.place_of(outline.environments, environment, outline.variables)
        cluster = _in_place(cluster, environment, place)
    elif outline.environments:
        raise _unnamed(outline)
    return ApplicationTarget(cluster, name or outline.name, environment, outline)


def _in_place(
    cluster: ClusterTarget, environment: str, place: environments.EnvironmentPlace
) -> ClusterTarget:
    """Return the flags with an environment's place, which they must not contradict."""
    if cluster.namespace_flag not in (None, place.namespace):
        where = f'{environment} is in the namespace "{place.namespace}"'
        raise invalid("", f"{where}: remove -n {cluster.namespace_flag}")
    if place.context:
        where = f'{environment} is in the context "{place.context}"'
        if cluster.context not in (None, place.context):
            raise invalid("", f"{where}: remove --context {cluster.context}")
        if cluster.server is not None:
            raise invalid("", f"{where}: remove --server")
    return replace(
        cluster, namespace_flag=place.namespace, context=place.context or cluster.context
    )


def _unnamed(outline: ProjectOutline) -> ApiError:
    from holdfast.applications.compose import environments

    choice = environments.describe_choice(outline.environments)
    return invalid("", f"{Path(outline.paths[0]).name} has environments: give {choice}")


def _ignore(_warning: str) -> None:
    """Drop a warning.

    A command that uses the services loads the project, which prints the warnings.
    """

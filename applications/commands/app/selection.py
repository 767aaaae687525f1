"""The flags by which each `holdfast app` command selects its application and its services."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app import process_flags
from holdfast.applications.commands.projects import completers, targets
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


app_flag = click.option(
    "-a",
    "--app",
    "app_name",
    default="",
    shell_complete=completers.applications,
    help="Application. Defaults to the Compose file's, or to the namespace's only one.",
)
service_flag = click.option(
    "--service",
    default="",
    shell_complete=completers.service_names,
    help="Service or process type. Defaults to the one with the hosts.",
)
services_flag = click.option(
    "--service",
    "services",
    multiple=True,
    shell_complete=completers.service_names,
    help="Service to change. Defaults to all that run the application's own code. May be repeated.",
)


def with_application(
    function: Callable[..., Awaitable[None]],
    announce: Callable[[ClusterTarget, str, str], None] | None = None,
    *,
    may_be_new: bool = False,
) -> Callable[..., None]:
    """Add -a, --to and the connection flags to a coroutine `function(application, ...)`.

    With `may_be_new`, a project that a flag or the Compose file names need not exist yet.
    """

    @app_flag
    @targets.option
    @session.flags
    @functools.wraps(function)
    def connected(target: ClusterTarget, app_name: str, **given: Any) -> None:
        chosen = targets.resolve(target, targets.load_options(), app_name)

        async def work(client: Client) -> None:
            application = await chosen.find(client, may_be_new=may_be_new)
            if announce is not None:
                announce(chosen.cluster, application.namespace, application.title)
            await function(application, **given)

        session.run(chosen.cluster, work, session.APPLY_MANAGER)

    return connected


changing_application = functools.partial(with_application, announce=session.announce)
"""Like `with_application`, for a command that first names its target."""
entering_application = functools.partial(with_application, announce=process_flags.announce)
"""Like `changing_application`, for a command whose output is that of the user's program."""

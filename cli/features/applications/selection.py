"""The flags by which each `holdfast app` command selects its application and its services."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.features.applications import client as applications
from holdfast.cli import session
from holdfast.cli.commands.apply import MANAGER
from holdfast.cli.features.applications import one_off_pods
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


service_flag = click.option(
    "--service", default="", help="Service or process type. Defaults to the one with the hosts."
)
services_flag = click.option(
    "--service",
    "services",
    multiple=True,
    help="Service to change. Defaults to all that run the application's own code. May be repeated.",
)


def with_application(
    function: Callable[..., Awaitable[None]],
    announce: Callable[[ClusterTarget, str, str], None] | None = None,
) -> Callable[..., None]:
    """Add -a and the connection flags to a coroutine `function(application, ...)`."""

    @click.option(
        "-a",
        "--app",
        "app_name",
        default="",
        help="Application. Defaults to the namespace's only one.",
    )
    @session.flags
    @functools.wraps(function)
    def connected(target: ClusterTarget, app_name: str, **given: Any) -> None:
        async def work(client: Client) -> None:
            application = await applications.find(client, target.namespace, app_name)
            if announce is not None:
                announce(target, application.namespace, application.title)
            await function(application, **given)

        session.run(target, work, MANAGER)

    return connected


changing_application = functools.partial(with_application, announce=session.announce)
"""Like `with_application`, for a command that first names its target."""
entering_application = functools.partial(with_application, announce=one_off_pods.announce)
"""Like `changing_application`, for a command whose output is that of the user's program."""

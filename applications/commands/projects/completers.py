"""Shell completion for applications, and for their services, releases, variables and environments.

An error produces no suggestions instead of a message, because the command line is incomplete.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.cli import completers, session
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.applications.commands.projects.targets import ApplicationTarget
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.completers import Completer

_Words = Callable[["ApplicationClient"], Awaitable[Iterable[str]]]


def environments(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of an environment of the Compose file."""
    from holdfast.applications.commands.projects import targets
    from holdfast.applications.compose import loader

    with contextlib.suppress(ApiError), context.scope(cleanup=False):
        outline = loader.outline(targets.load_options(), LocalFiles(), lambda _warning: None)
        return completers.with_prefix(outline.environments if outline else (), incomplete)
    return []


def applications(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of an application."""
    from holdfast.applications.operations import client

    async def find(connected: Client, target: ApplicationTarget) -> Iterable[str]:
        return {each.name for each in await client.find_all(connected, target.cluster.namespace)}

    return _ask(context, find, incomplete)


def _completer(words_of: _Words) -> Completer:
    """Return a completer for words of the application that the command line selects so far."""

    def complete(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
        async def find(connected: Client, target: ApplicationTarget) -> Iterable[str]:
            from holdfast.applications.commands.projects import project_lookup
            from holdfast.applications.commands.projects.project_targets import ProjectUse

            name = target.name or (target.outline.name if target.outline else "")
            if context.parent is not None and context.parent.command.name == "compose":
                return await words_of(
                    await project_lookup.locate(connected, target.cluster, name, ProjectUse.VISIT)
                )
            return await words_of(await target.find(connected))

        return _ask(context, find, incomplete)

    return complete


def _ask(
    context: click.Context,
    find: Callable[[Client, ApplicationTarget], Awaitable[Iterable[str]]],
    incomplete: str,
) -> list[str]:
    from holdfast.applications.commands.projects import targets

    async def work(connected: Client) -> Iterable[str]:
        async with concurrency.timeout(completers.TIMEOUT_S):
            return await find(connected, target)

    with contextlib.suppress(ApiError, TimeoutError), context.scope(cleanup=False):
        name = context.params.get("app_name") or ""
        target = targets.resolve(session.target_of(context), targets.load_options(), name)
        return completers.with_prefix(session.run(target.cluster, work), incomplete)
    return []


async def _services(application: ApplicationClient) -> list[str]:
    from holdfast.applications.operations import services

    return [each.name for each in await services.list_all(application)]


async def _releases(application: ApplicationClient) -> list[str]:
    return [str(each.status.number) for each in await application.history()]


async def _good_releases(application: ApplicationClient) -> list[str]:
    from holdfast.applications.model import records

    history = await application.history()
    current = records.in_effect(history)
    good = (each for each in history if records.has_served(each))
    return [str(each.status.number) for each in good if each is not current]


async def _variables(application: ApplicationClient) -> set[str]:
    from holdfast.applications.model import records
    from holdfast.applications.operations.variables import read_stored

    found: set[str] = set()
    if application.stored and (release := records.in_effect(await application.history())):
        status = release.status
        found |= {each.name for service in status.spec.services for each in service.variables}
        found |= {each.name for each in status.overrides.variables if not each.removed}
    with tolerating(Reason.FORBIDDEN):
        found |= (await read_stored(application)).values.keys()
    return found


async def _hosts(application: ApplicationClient) -> Iterable[str]:
    from holdfast.applications.operations import operations

    return operations.hosts_in(await application.objects(("Ingress",)))


service_names = _completer(_services)
releases = _completer(_releases)
undo_targets = _completer(_good_releases)
variables = _completer(_variables)
hosts = _completer(_hosts)


def services_with(suffix: str) -> Completer:
    """Return a completer for the start of an argument such as SERVICE=NUMBER."""

    def complete(context: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
        return [name + suffix for name in service_names(context, parameter, incomplete)]

    return complete


service_argument = click.argument("name", metavar="SERVICE", shell_complete=service_names)
services_argument = click.argument(
    "wanted", metavar="[SERVICE...]", nargs=-1, shell_complete=service_names
)

"""`holdfast app`: everything that a team does with an application after `deploy`."""

from __future__ import annotations

import functools
import os
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import escapes, phrases
from holdfast.api.describe.table import format_table
from holdfast.api.features.applications import client as applications
from holdfast.api.features.applications import (
    inventory,
    names,
    one_off,
    operations,
    records,
    removal,
)
from holdfast.api.features.applications.client import ApplicationClient
from holdfast.api.features.applications.names import CLAIM
from holdfast.api.features.applications.records import ReleasePhase, StepPurpose
from holdfast.api.features.applications.removal import RemovalScope
from holdfast.api.features.compose import env_files, variables
from holdfast.api.features.compose.errors import located
from holdfast.api.kinds import cells
from holdfast.api.objects.storage import deleted
from holdfast.cli import confirmation, session, waits
from holdfast.cli.commands.apply import MANAGER
from holdfast.cli.features.applications import following, one_off_pods, release_flags
from holdfast.cli.features.applications.following import ChangeOptions
from holdfast.cli.features.applications.one_off_pods import OneOffOptions
from holdfast.cli.features.compose.files import LocalFiles
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

_NAMED_MAX = 5
_service = click.option(
    "--service", default="", help="Service or process type. Defaults to the one with the hosts."
)
_services = click.option(
    "--service",
    "services",
    multiple=True,
    help="Service to change. Defaults to all that run the application's own code. May be repeated.",
)


@click.group("app")
def command() -> None:
    """Manage an application that `deploy` or `compose up` has made.

    Each change is a release, which is rolled back if it fails, and which later deploys keep.
    """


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


@command.command("list")
@click.option("-A", "--all-namespaces", is_flag=True, help="List those of all namespaces.")
@session.connected
async def list_applications(client: Client, target: ClusterTarget, *, all_namespaces: bool) -> None:
    """List the applications, with their releases and hosts."""
    rows = []
    for application in await applications.find_all(
        client, "" if all_namespaces else target.namespace
    ):
        found = await application.objects(("Deployment", "Ingress"))
        deployments = [message for (kind, _), message in found.items() if kind == "Deployment"]
        ready = sum(each.status.readyReplicas for each in deployments)
        wanted = sum(each.spec.replicas for each in deployments)
        served, latest = operations.hosts_in(found), "<none>"
        if history := application.stored and await application.history():
            latest = f"{history[-1].status.number} ({history[-1].status.phase})"
        listed = phrases.join_first([*served], _NAMED_MAX) or "<none>"
        rows.append([application.namespace, application.name, f"{ready}/{wanted}", latest, listed])
    if not rows:
        click.echo("No applications found. Make one with `holdfast deploy`.", err=True)
        return
    first = 0 if all_namespaces else 1
    _print_table(
        ["NAMESPACE", "NAME", "READY", "RELEASE", "HOSTS"][first:], [row[first:] for row in rows]
    )


@command.command("releases")
@with_application
async def list_releases(application: ApplicationClient) -> None:
    """List the last releases, with their commits and authors, and those that wait."""
    releases = [] if application.stored is None else await application.releases()
    queue = [each for each in releases if not (each.status.number or records.is_finished(each))]
    queue.sort(key=lambda each: each.metadata.creationTimestamp.seconds)
    history = records.history(releases)
    if not (history or queue):
        await application.check_changeable()
        click.echo("No releases found. The next `holdfast deploy` makes the first.", err=True)
        return
    rows = [
        [
            str(each.status.number or "<none>"),
            each.status.phase or ReleasePhase.QUEUED,
            cells.age(operations.time_of(each), time.time()),
            operations.author_of(each),
            each.spec.commit or "<none>",
            ": ".join(filter(None, (each.spec.summary, each.status.message))),
        ]
        for each in (*history, *queue)
    ]
    _print_table(["RELEASE", "STATUS", "AGE", "AUTHOR", "COMMIT", "DESCRIPTION"], rows)
    if history and (status := history[-1].status).phase == ReleasePhase.RELEASING:
        step = status.steps[status.step]
        if step.purpose == StepPurpose.COMMAND:
            cancel = f"holdfast delete job {step.objects[-1].name} -n {application.namespace}"
            running = f"Release {status.number} is running its release command"
            click.echo(f"{running}. To end both: {cancel}", err=True)


@command.command("undo")
@click.argument("number", type=click.IntRange(1), required=False)
@click.option(
    "--restore-data",
    is_flag=True,
    help="Also return volumes to the backup from before the undone release command.",
)
@click.option(
    "--volume",
    multiple=True,
    help="Volume to restore. Defaults to those of the services that the release command depends"
    " on. May be repeated.",
)
@click.option("--backup", default="", help="Backup to restore instead.")
@click.option(
    "--variables",
    "secret_variables",
    type=click.Choice(["keep", "restore"]),
    help="Whether the secret variables that have changed since keep their present values.",
)
@confirmation.yes_flag
@release_flags.change
@changing_application
async def undo(
    application: ApplicationClient,
    number: int | None,
    secret_variables: str | None,
    *,
    restore_data: bool,
    **flags: Any,
) -> None:
    """Return to the images, variables and configuration of the previous release, or of NUMBER.

    It runs no release command, and changes no data unless you give --restore-data. After a release
    that has failed, that flag keeps the code that runs. If it is interrupted, run it again.
    """
    from holdfast.cli.features.applications import data

    options = data.UndoOptions(number or 0, (secret_variables or "").capitalize(), **flags)
    if not restore_data and (options.volume or options.backup):
        raise click.UsageError("--volume and --backup need --restore-data")
    await application.running()
    if restore_data:
        await data.restore(application, options)
        return
    history = await application.history()
    request = operations.undoing(history, options.number, variables=options.variables)
    await following.change(
        application, request, ChangeOptions(options.timeout, options.allow_detach)
    )
    for line in await data.describe_offer(application, history, request.spec.undo.target):
        click.echo(line, err=True)


@command.command("copy")
@click.argument("destination", metavar="NAMESPACE")
@click.option("--host", default="", help="Host name under which to serve the copy.")
@click.option("--service", default="", help="Service that gets --host, if several have hosts.")
@click.option(
    "--allow-egress",
    is_flag=True,
    help="Let the copy reach outside services, for which it has the original's credentials.",
)
@release_flags.timeout
@with_application
async def copy(application: ApplicationClient, destination: str, **flags: Any) -> None:
    """Copy the application with its data into NAMESPACE, for example for staging.

    The copy reaches only its namespace and DNS, its scheduled tasks are suspended, and it never
    serves the original's hosts. If the command is interrupted, run it again.
    """
    from holdfast.cli.features.applications.copy import CopyOptions, make_copy

    target = session.target_of(click.get_current_context())
    session.announce(target, destination, f"a copy of {application.namespace}/{application.name}")
    await make_copy(application, destination, CopyOptions(**flags))


@command.command("variables")
@_service
@click.option("--show-values", is_flag=True, help="Print the values too, as an env file.")
@with_application
async def list_variables(
    application: ApplicationClient, service: str, *, show_values: bool
) -> None:
    """List the names of the application's variables."""
    spec, live = (await application.running()).status.spec, await application.objects()
    for name, value in sorted(operations.variables_in(spec, live, service).items()):
        click.echo(env_files.format_line(name, value) if show_values else name)


@command.command("set")
@click.argument("assignments", metavar="[KEY[=VALUE]...]", nargs=-1)
@click.option(
    "--env-file",
    type=click.Path(allow_dash=True),
    help="File of KEY=VALUE lines, or - for standard input.",
)
@_services
@release_flags.change
@changing_application
async def set_variables(
    application: ApplicationClient,
    assignments: Sequence[str],
    env_file: str | None,
    services: Sequence[str],
    **flags: Any,
) -> None:
    """Set variables, and release the application with them.

    For a KEY without a value, it asks for one, which keeps a secret out of your shell's history.
    """
    values: dict[str, bytes | None] = {}
    if env_file:
        data = LocalFiles().read(env_file)
        with located(env_file):
            values |= env_files.parse(variables.decode(data), os.environ, {}, session.warn)
    for name, equals, value in (text.partition("=") for text in assignments):
        if not equals and not sys.stdin.isatty():
            raise click.UsageError(
                "write KEY=VALUE, or give --env-file: there is no terminal to ask on"
            )
        values[name] = os.fsencode(
            value if equals else click.prompt(name, hide_input=True, err=True)
        )
    if not values:
        raise click.UsageError("name a variable, such as DEBUG=0, or give --env-file")
    request = await operations.changing_variables(application, values, services)
    await following.change(application, request, ChangeOptions(**flags))


@command.command("unset")
@click.argument("keys", metavar="KEY...", nargs=-1, required=True)
@_services
@release_flags.change
@changing_application
async def unset_variables(
    application: ApplicationClient, keys: Sequence[str], services: Sequence[str], **flags: Any
) -> None:
    """Remove variables, and release the application without them."""
    request = await operations.changing_variables(application, dict.fromkeys(keys), services)
    await following.change(application, request, ChangeOptions(**flags))


@command.group("host")
def host_command() -> None:
    """List, add and remove the host names of an application."""


@host_command.command("list")
@with_application
async def list_hosts(application: ApplicationClient) -> None:
    """List the hosts, and where they redirect to."""
    served = operations.hosts_in(await application.objects(("Ingress",)))
    _print_table(["HOST", "REDIRECT"], [[host, url or "<none>"] for host, url in served.items()])


@host_command.command("add")
@click.argument("host")
@click.option(
    "--redirect", is_flag=True, help="Redirect it to the main host instead of serving it."
)
@_service
@release_flags.change
@changing_application
async def add_host(
    application: ApplicationClient, host: str, service: str, *, redirect: bool, **flags: Any
) -> None:
    """Serve the application under another HOST, with a certificate if it has HTTPS."""
    request = await operations.adding_host(application, host, service, redirects=redirect)
    await following.change(application, request, ChangeOptions(**flags))
    for (_, name), message in (await application.objects(("Ingress",))).items():
        if any(rule.host == host for rule in message.spec.rules):
            entries = message.status.loadBalancer.ingress
            addresses = ", ".join(filter(None, (each.ip or each.hostname for each in entries)))
            why = f"holdfast why ingress/{name} -n {application.namespace}"
            click.echo(
                f"Point {host} at {addresses or 'the gateway'} in DNS, and check it with: {why}",
                err=True,
            )


@host_command.command("remove")
@click.argument("host")
@release_flags.change
@changing_application
async def remove_host(application: ApplicationClient, host: str, **flags: Any) -> None:
    """Stop serving or redirecting HOST."""
    await following.change(
        application, await operations.removing_host(application, host), ChangeOptions(**flags)
    )


@command.command("run", context_settings={"allow_interspersed_args": False})
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@_service
@one_off_pods.flags
@entering_application
async def run(
    application: ApplicationClient, arguments: Sequence[str], service: str, **flags: Any
) -> None:
    """Run a command, or a shell, in a new pod with the same image, variables and volumes."""
    spec = (await application.running()).status.spec
    live = await application.objects(names.WORKLOADS)
    workload, container = operations.find_workload(spec, live, service)
    code = await one_off_pods.run(
        application, workload, container, arguments or one_off.SHELL, OneOffOptions(**flags)
    )
    click.get_current_context().exit(code)


@command.command("run-task")
@click.argument("service")
@waits.duration_option(
    "--timeout", default="1h", help="How long to wait for the task, or 0 for no limit."
)
@changing_application
async def run_task(application: ApplicationClient, service: str, timeout: float) -> None:
    """Run the scheduled task SERVICE now, and print the end of its log."""
    name = (await operations.run_task(application, service)).metadata.name
    click.echo(f"job.batch/{name} created")
    await following.wait_until_ready(application, [("Job", name)], timeout or None)
    for line in await following.log_of(application, f"batch.kubernetes.io/job-name={name}"):
        click.echo(line, err=True)


@command.command("remove")
@click.option("--delete-data", is_flag=True, help="Also delete the volumes and the variables.")
@confirmation.yes_flag
@changing_application
async def remove(application: ApplicationClient, *, delete_data: bool, yes: bool) -> None:
    """Delete the application, with its releases, certificates and images, but not its data."""
    await application.check_changeable()
    if delete_data:
        await _check_no_namesake(application)
        claims = await application.objects((CLAIM,))
        data = ", ".join(("the variables", *(f"the volume {name}" for _, name in claims)))
        confirmation.confirm(f"Delete {data}?", yes=yes, action="delete the data")
    async with StatusLine(f"removing {application.name}") as progress:
        scope = RemovalScope(with_data=delete_data, is_final=True)
        result = await removal.remove(application, scope, progress)
    if any(item.kind == CLAIM for item in result.doomed):
        click.echo(deleted.way_back(application.namespace), err=True)
    reason = f"To delete them: holdfast app remove --delete-data {application.flags}"
    if result.kept_claims:
        reason = "Other workloads mount them." if delete_data else reason
        listed = ", ".join(result.kept_claims)
        session.warn(f"the variables and these volumes were kept: {listed}. {reason}")
    elif any(item.is_variables for item in result.staying):
        session.warn(f"the variables were kept. {reason}")
    if result.unstopped:
        session.warn(removal.describe_unstopped(result.unstopped))


async def _check_no_namesake(application: ApplicationClient) -> None:
    """Refuse to delete data if the user may mean what a removal has left under the same name."""
    name, namespace = application.name, application.namespace
    namesake = await applications.locate(
        application.client, namespace, name, is_site=not application.is_site
    )
    if not any(
        item.is_variables
        for item in inventory.listed(await namesake.objects(("Secret",)))
        if namesake.is_named_by(item.message.metadata)
    ):
        return
    step = f"holdfast compose -p {name} -n {namespace} down -v"
    message = f"both a site and a project are named {name}. To delete the project: {step}"
    if namesake.is_site:
        step = f"holdfast delete secret {names.variables_secret(name)} -n {namespace}"
        message += f". To delete the site's variables: {step}"
    raise click.ClickException(message)


def _print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    printable = [[escapes.printable(cell) for cell in row] for row in rows]
    click.echo("\n".join(format_table(header, printable)))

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
from holdfast.api.features.applications import application as applications
from holdfast.api.features.applications import edits, operations, removal
from holdfast.api.features.applications.application import Application
from holdfast.api.features.compose import env_files, names, one_off, variables
from holdfast.api.features.compose.errors import located
from holdfast.api.features.releases import objects
from holdfast.api.features.releases.records import CLAIM, ReleasePhase, StepPurpose
from holdfast.api.kinds import cells
from holdfast.api.objects.storage import deleted
from holdfast.cli import confirmation, session, waits
from holdfast.cli.apply import waiting
from holdfast.cli.commands.apply import MANAGER
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.features.compose import one_off_pods
from holdfast.cli.features.compose.files import LocalFiles
from holdfast.cli.features.releases import following, release_flags
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.features.releases.publishing import Drafter

_NAMED_MAX = 5
_service = click.option(
    "--service", default="", help="Service or process type. Defaults to the one with the hosts."
)
_services = click.option(
    "--service",
    "services",
    multiple=True,
    help="Service to change. Defaults to all that run the web service's code. May be repeated.",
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
    """Add -a and the connection flags to a coroutine `function(client, application, ...)`."""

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
            await function(client, application, **given)

        session.run(target, work, MANAGER)

    return connected


changing_application = functools.partial(with_application, announce=session.announce)
"""Like `with_application`, for a command that first names its target."""
entering_application = functools.partial(with_application, announce=one_off_pods.announce)
"""Like `changing_application`, for a command whose output is that of the user's program."""


async def release(
    client: Client, application: Application, drafter: Drafter, timeout_s: float
) -> None:
    """Make a release and follow it. Exit with 1 unless it succeeds."""
    failures = ErrorCollector()
    draft, _ = await following.publish(
        application.releases(client), drafter, timeout_s or None, failures
    )
    if not draft.changes:
        click.echo("nothing needs to change", err=True)
    failures.exit_if_failed()


@command.command("list")
@click.option("-A", "--all-namespaces", is_flag=True, help="List those of all namespaces.")
@session.connected
async def list_applications(client: Client, target: ClusterTarget, *, all_namespaces: bool) -> None:
    """List the applications, with their releases and hosts."""
    rows = []
    for application in await applications.find_all(
        client, "" if all_namespaces else target.namespace
    ):
        found, history = (
            await application.objects(client),
            await application.releases(client).history(),
        )
        deployments = [message for (kind, _), message in found.items() if kind == "Deployment"]
        ready = sum(each.status.readyReplicas for each in deployments)
        wanted = sum(each.spec.replicas for each in deployments)
        served = edits.all_hosts(
            {key: objects.tree_of(found[key]) for key in found if key[0] == "Ingress"}
        )
        latest = (
            f"{history[-1].info.number} ({operations.status_of(history[-1])})"
            if history
            else "<none>"
        )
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
async def list_releases(client: Client, application: Application) -> None:
    """List the last releases, with their commits and authors."""
    history = await application.releases(client).history()
    if not history:
        click.echo("No releases found. The next `holdfast deploy` makes the first.", err=True)
        return
    rows = [
        [
            str(each.info.number),
            operations.status_of(each),
            cells.age(each.secret.metadata.creationTimestamp, time.time()),
            operations.author_of(each),
            each.info.commit or "<none>",
            ": ".join(filter(None, (each.info.summary, each.state.message))),
        ]
        for each in history
    ]
    _print_table(["RELEASE", "STATUS", "AGE", "AUTHOR", "COMMIT", "DESCRIPTION"], rows)
    state, number = history[-1].state, history[-1].info.number
    if state.phase is ReleasePhase.RELEASING:
        step = history[-1].plan().steps[state.step]
        if step.purpose is StepPurpose.COMMAND:
            for _, job in step.awaited:
                cancel = f"holdfast delete job {job} -n {application.namespace}"
                click.echo(
                    f"Release {number} is running its release command. To end both: {cancel}",
                    err=True,
                )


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
@confirmation.yes_flag
@release_flags.allow_detach
@release_flags.timeout
@changing_application
async def undo(client: Client, application: Application, number: int | None, **opts: Any) -> None:
    """Return to the images, variables and configuration of the previous release, or of NUMBER.

    It runs no release command, and changes no data unless you give --restore-data. After a release
    that has failed, that flag keeps the code that runs. If it is interrupted, run it again.
    """
    from holdfast.cli.features.applications import data

    if opts["restore_data"]:
        request = data.DataRequest(
            number or 0,
            opts["backup"],
            opts["volume"],
            allows_detach=opts["allow_detach"],
            is_confirmed=opts["yes"],
            timeout_s=opts["timeout"] or None,
        )
        await data.restore(client, application, request)
        return
    if opts["volume"] or opts["backup"]:
        raise click.UsageError("--volume and --backup need --restore-data")
    history = await application.releases(client).history()
    drafter = operations.undoing(
        client, application, number or 0, allows_detach=opts["allow_detach"]
    )
    await release(client, application, drafter, opts["timeout"])
    for line in await data.describe_offer(client, application, history, number or 0):
        click.echo(line, err=True)


@command.command("copy")
@click.argument("destination", metavar="NAMESPACE")
@click.option("--host", default="", help="Host name under which to serve the copy.")
@click.option(
    "--allow-egress",
    is_flag=True,
    help="Let the copy reach outside services, for which it has the original's credentials.",
)
@release_flags.timeout
@with_application
async def copy(client: Client, application: Application, destination: str, **opts: Any) -> None:
    """Copy the application with its data into NAMESPACE, for example for staging.

    The copy reaches only its namespace and DNS, its scheduled tasks are suspended, and it never
    serves the original's hosts. If the command is interrupted, run it again.
    """
    from holdfast.cli.features.applications.copy import make_copy

    target = session.target_of(click.get_current_context())
    session.announce(target, destination, f"a copy of {application.namespace}/{application.name}")
    await make_copy(
        client,
        application,
        destination,
        opts["host"],
        opts["timeout"] or None,
        allows_egress=opts["allow_egress"],
    )


@command.command("variables")
@_service
@click.option("--show-values", is_flag=True, help="Print the values too, as an env file.")
@with_application
async def list_variables(
    client: Client, application: Application, service: str, *, show_values: bool
) -> None:
    """List the names of the application's variables."""
    live = await application.trees(client)
    for name, value in sorted(edits.variables_of(live, edits.find_service(live, service)).items()):
        click.echo(env_files.format_line(name, value) if show_values else name)


@command.command("set")
@click.argument("assignments", metavar="[KEY[=VALUE]...]", nargs=-1)
@click.option(
    "--env-file",
    type=click.Path(allow_dash=True),
    help="File of KEY=VALUE lines, or - for standard input.",
)
@_services
@release_flags.timeout
@changing_application
async def set_variables(
    client: Client, application: Application, assignments: Sequence[str], **opts: Any
) -> None:
    """Set variables, and release the application with them.

    For a KEY without a value, it asks for one, which keeps a secret out of your shell's history.
    """
    values: dict[str, bytes | None] = {}
    if opts["env_file"]:
        data = LocalFiles().read(opts["env_file"])
        with located(opts["env_file"]):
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
    await _change_variables(client, application, values, opts)


@command.command("unset")
@click.argument("keys", metavar="KEY...", nargs=-1, required=True)
@_services
@release_flags.timeout
@changing_application
async def unset_variables(
    client: Client, application: Application, keys: Sequence[str], **opts: Any
) -> None:
    """Remove variables, and release the application without them."""
    await _change_variables(client, application, dict.fromkeys(keys), opts)


async def _change_variables(
    client: Client,
    application: Application,
    values: dict[str, bytes | None],
    opts: dict[str, Any],
) -> None:
    drafter = operations.changing_variables(client, application, values, opts["services"])
    await release(client, application, drafter, opts["timeout"])


@command.group("host")
def host_command() -> None:
    """List, add and remove the host names of an application."""


@host_command.command("list")
@with_application
async def list_hosts(client: Client, application: Application) -> None:
    """List the hosts, and where they redirect to."""
    served = edits.all_hosts(await application.trees(client))
    _print_table(["HOST", "REDIRECT"], [[host, url or "<none>"] for host, url in served.items()])


@host_command.command("add")
@click.argument("host")
@click.option(
    "--redirect", is_flag=True, help="Redirect it to the main host instead of serving it."
)
@_service
@release_flags.timeout
@changing_application
async def add_host(client: Client, application: Application, host: str, **opts: Any) -> None:
    """Serve the application under another HOST, with a certificate if it has HTTPS."""
    drafter = operations.adding_host(
        client, application, host, opts["service"], redirects=opts["redirect"]
    )
    await release(client, application, drafter, opts["timeout"])
    for (kind, name), message in (await application.objects(client)).items():
        if kind == "Ingress" and any(rule.host == host for rule in message.spec.rules):
            entries = message.status.loadBalancer.ingress
            addresses = ", ".join(filter(None, (each.ip or each.hostname for each in entries)))
            why = f"holdfast why ingress/{name} -n {application.namespace}"
            click.echo(
                f"Point {host} at {addresses or 'the gateway'} in DNS, and check it with: {why}",
                err=True,
            )


@host_command.command("remove")
@click.argument("host")
@release_flags.timeout
@changing_application
async def remove_host(client: Client, application: Application, host: str, timeout: float) -> None:
    """Stop serving or redirecting HOST."""
    await release(client, application, operations.removing_host(client, application, host), timeout)


@command.command("run", context_settings={"allow_interspersed_args": False})
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@_service
@one_off_pods.flags
@entering_application
async def run(
    client: Client, application: Application, arguments: Sequence[str], **opts: Any
) -> None:
    """Run a command, or a shell, in a new pod with the same image, variables and volumes."""
    workload = edits.find_service(await application.trees(client), opts["service"])
    opts["rm"] = True
    code = await one_off_pods.run(
        client, application.namespace, workload, arguments or one_off.SHELL, opts
    )
    click.get_current_context().exit(code)


@command.command("run-task")
@click.argument("service")
@waits.duration_option(
    "--timeout", default="1h", help="How long to wait for the task, or 0 for no limit."
)
@changing_application
async def run_task(client: Client, application: Application, service: str, timeout: float) -> None:
    """Run the scheduled task SERVICE now, and print the end of its log."""
    job, failures = await operations.run_task(client, application, service), ErrorCollector()
    name = job.metadata.name
    click.echo(f"job.batch/{name} created")
    awaited = following.awaited_object(application.releases(client), ("Job", name))
    if await waiting.wait_until_ready(client, [awaited], timeout or None, failures):
        await following.print_log(
            application.releases(client), f"batch.kubernetes.io/job-name={name}"
        )
    failures.exit_if_failed()


@command.command("remove")
@click.option("--delete-data", is_flag=True, help="Also delete the volumes and the variables.")
@confirmation.yes_flag
@changing_application
async def remove(client: Client, application: Application, *, delete_data: bool, yes: bool) -> None:
    """Delete the application, with its releases, certificates and images, but not its data."""
    claims = [name for kind, name in await application.objects(client) if kind == CLAIM]
    if delete_data:
        await _check_no_namesake(client, application)
        data = ", ".join(("the variables", *(f"the volume {name}" for name in claims)))
        confirmation.confirm(f"Delete {data}?", yes=yes, action="delete the data")
    async with StatusLine(f"removing {application.name}") as progress:
        kept = await removal.remove(
            client,
            application,
            lambda name: progress.echo(f"{name} deleted"),
            with_data=delete_data,
        )
    if set(claims) - set(kept.claims):
        click.echo(deleted.way_back(application.namespace), err=True)
    reason = f"To delete them: holdfast app remove --delete-data {application.flags}"
    if kept.claims:
        reason = "Other workloads mount them." if delete_data else reason
        listed = ", ".join(kept.claims)
        session.warn(f"the variables and these volumes were kept: {listed}. {reason}")
    elif kept.has_variables:
        session.warn(f"the variables were kept. {reason}")


async def _check_no_namesake(client: Client, application: Application) -> None:
    """Refuse to delete data if the user may mean what a removal has left under the same name."""
    namesake = application._replace(is_site=not application.is_site)
    if namesake not in await applications.with_variables(client, application.namespace):
        return
    name, namespace = application.name, application.namespace
    step = f"holdfast compose -p {name} -n {namespace} down -v"
    message = f"both a site and a project are named {name}. To delete the project: {step}"
    if namesake.is_site:
        step = f"holdfast delete secret {names.variables_secret(name)} -n {namespace}"
        message += f". To delete the site's variables: {step}"
    raise click.ClickException(message)


def _print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    printable = [[escapes.printable(cell) for cell in row] for row in rows]
    click.echo("\n".join(format_table(header, printable)))

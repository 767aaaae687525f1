"""`holdfast app exec`, `cp` and `forward`, which reach into a running container of a service."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.app import process_flags
from holdfast.applications.commands.app.selection import entering_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.model import descriptions, one_off, published_ports
from holdfast.applications.operations import services
from holdfast.cli.commands import port_forward
from holdfast.cli.commands.exec import run_in_pod
from holdfast.cli.cp.file_specs import FileSpec
from holdfast.cli.input import pflag, ports

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

_UNPRIVILEGED_PORT_MIN, _PORT_OFFSET = 1024, 8000
"""A lower port, on which only root may listen, is forwarded from this much higher one."""


class _ServiceAndProgram(click.Command):
    """A command whose flags may also stand between SERVICE and the program."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        before, rest = self._split(args)
        if not rest:
            return super().parse_args(ctx, args)
        between, program = self._split(rest[1:])
        return super().parse_args(ctx, [*before, *between, "--", rest[0], *program])

    def _split(self, words: Sequence[str]) -> tuple[list[str], list[str]]:
        """Return the leading flags, each as one word with its value, and what follows them."""
        words = pflag.normalize(self, words)
        ends = (i for i, word in enumerate(words) if word == "--" or not word.startswith("-"))
        flags, rest = words[: (end := next(ends, len(words)))], words[end:]
        return flags, rest[1:] if rest[:1] == ["--"] else rest


@click.command("exec", cls=_ServiceAndProgram, context_settings={"allow_interspersed_args": False})
@completers.service_argument
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@process_flags.env
@process_flags.user
@process_flags.workdir
@process_flags.no_tty
@entering_application
async def execute(
    application: ApplicationClient,
    name: str,
    arguments: Sequence[str],
    *,
    no_tty: bool,
    **flags: Any,
) -> None:
    """Run a command, or a shell, in a running container of SERVICE, and exit with its exit code.

    Unless both are a terminal, input and output pass byte for byte, as in `app exec db pg_dump -U
    postgres >dump.sql` and `app exec db psql -U postgres <dump.sql`. All words from COMMAND on
    belong to the command.
    """
    service = await services.find(application, name)
    pod, command = (
        await services.running_pod(application, service),
        tuple(arguments or one_off.SHELL),
    )
    options = {"container": service.container.name, **process_flags.attachment(no_tty=no_tty)}
    overrides = process_flags.overrides(**flags)
    code = await run_in_pod(application.client, pod, command, options, overrides)
    click.get_current_context().exit(code)


def _parse_place(
    _context: click.Context, _parameter: click.Parameter, text: str | None
) -> FileSpec:
    """Parse [SERVICE:]PATH. A word with a slash before its colon is a path on this machine."""
    service, colon, path = (text or "").partition(":")
    if not (colon and service) or "/" in service:
        return FileSpec(text or "")
    if not path:
        raise click.UsageError(f'"{text}": the path is missing')
    return FileSpec(path, service)


def _complete_place(
    context: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str] | list[CompletionItem]:
    """Complete a service, or else a file."""
    from click.shell_completion import CompletionItem

    found = incomplete and completers.services_with(":")(context, parameter, incomplete)
    return found or [CompletionItem(incomplete, type="file")]


def copy_arguments(function: Callable[..., None]) -> Callable[..., None]:
    """Add the two places of a copy, as `source` and `destination`."""
    for name in ("destination", "source"):
        metavar = f"[SERVICE:]{name.upper()}"
        function = click.argument(
            name, metavar=metavar, callback=_parse_place, shell_complete=_complete_place
        )(function)
    return function


def service_of(source: FileSpec, destination: FileSpec) -> str:
    """Return the service that one place of a copy names. Raises UsageError unless it is one."""
    if bool(source.pod) is bool(destination.pod):
        raise click.UsageError(
            "one of the two must be in a service, as SERVICE:PATH, and one on this machine"
        )
    return source.pod or destination.pod


@click.command("cp")
@copy_arguments
@click.option(
    "--preserve",
    is_flag=True,
    help="Keep the owners and permissions of the files that you copy into the container.",
)
@entering_application
async def copy_files(
    application: ApplicationClient, source: FileSpec, destination: FileSpec, *, preserve: bool
) -> None:
    """Copy a file or a directory out of a service or into it, as in `app cp web:/app/media media`.

    The container must have `tar`. What you copy to a path outside the service's volumes is in only
    one of its pods, and is gone when that is replaced.
    """
    from holdfast.cli.commands import cp

    service = await services.find(application, service_of(source, destination))
    pod = await services.running_pod(application, service)
    runner = cp.ContainerCommandRunner(application.client, pod, service.container.name)
    await cp.copy(runner, source, destination, preserve=preserve)


@click.command("forward")
@completers.service_argument
@click.argument("pairs", metavar="[[LOCAL:]REMOTE...]", nargs=-1)
@port_forward.address_flag
@entering_application
async def forward(
    application: ApplicationClient, name: str, pairs: Sequence[str], address: str
) -> None:
    """Forward ports of this machine to SERVICE until you press Ctrl-C, as in `app forward db`.

    Without ports, it forwards those that the service or its image declares, each from its number on
    127.0.0.1 in the Compose file or else from the same, plus 8000 if that is below 1024. It follows
    the service to its next pod.
    """
    given, service = [*map(ports.parse, pairs)], await services.find(application, name)
    wanted = given or await _declared_ports(application, service)
    await port_forward.forward(forwarder_of(application, name), wanted, address, is_exclusive=True)


def forwarder_of(application: ApplicationClient, name: str) -> port_forward.PodForwarder:
    """Return what forwards connections to a running pod of a service."""

    async def find_pod() -> port_forward.ForwardingTarget:
        current = await services.find(application, name)
        return port_forward.ForwardingTarget(await services.running_pod(application, current))

    return port_forward.PodForwarder(application.client, find_pod)


async def _declared_ports(
    application: ApplicationClient, service: DeployedService
) -> list[ports.PortPair]:
    numbers = [each.containerPort for each in service.container.ports if each.protocol == "TCP"]
    spec, local = (await application.running()).status.spec, {}
    for each in spec.services:
        if descriptions.container_name(spec, each.name) == service.container.name:
            local = {p.port: p.hostPort for p in each.ports if published_ports.is_forwardable(p)}
            numbers = (
                [*numbers, *local] or published_ports.tcp_ports(each) or [*each.resolvedImage.ports]
            )
    if not numbers:
        example = f"holdfast app forward {service.name} 8080 {application.flags}"
        raise ApiError(
            Reason.BAD_REQUEST, f"{service.name} declares no port: name one, as in {example}"
        )
    pairs = {number: local.get(number, number) for number in numbers}
    return [
        ports.PortPair(own + _PORT_OFFSET * (own < _UNPRIVILEGED_PORT_MIN), str(number))
        for number, own in pairs.items()
    ]

"""`holdfast compose kill`, which sends a signal to the containers' main processes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.operations.v1.operations_pb2 import OperationSpec
from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.images import progress

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer


_SIGNALS = (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP"
    " TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
)
"""In the order of their numbers on Linux, which this machine may not run."""
_STOPPING = {"SIGKILL": 0, "SIGTERM": None}
"""The signals after which a service stays stopped, each with its grace period."""


def _parse_signal(text: str) -> str:
    known = _SIGNALS.split()
    name = {str(number): each for number, each in enumerate(known, 1)}.get(text, text.upper())
    if name.removeprefix("SIG") not in known:
        raise ValueError(f'"{text}" is not a signal such as SIGHUP')
    return "SIG" + name.removeprefix("SIG")


@click.command("kill")
@invocation.services_argument
@click.option(
    "-s",
    "--signal",
    type=_parse_signal,
    default="SIGKILL",
    metavar="SIGNAL",
    help="Signal to send. Defaults to SIGKILL.",
)
@click.option(
    "--remove-orphans",
    is_flag=True,
    envvar="COMPOSE_REMOVE_ORPHANS",
    help="Include the services that the files do not have.",
)
@invocation.changing_project
async def command(
    cluster: ApplicationClient, services: Sequence[str], signal: str, *, remove_orphans: bool
) -> None:
    """Send a signal to containers. After SIGKILL and SIGTERM, their services stay stopped."""
    from holdfast.applications.commands.compose import service_lifecycle

    select = service_selection.select if remove_orphans else service_selection.select_active
    selection = await select(cluster, services)
    running, stopping = selection.running(), []
    if signal in _STOPPING:
        running = [each for each in running if not each.number]
        stopping = [each for each in selection.chosen if not each.is_idle]
    if not (running or stopping):
        click.echo("No container to kill", err=True)
    for container in running:
        await _send(cluster, container, signal)
    if stopping:
        selection = selection._replace(chosen=stopping)
        await service_lifecycle.stop(selection, _STOPPING[signal], kills=True)


async def _send(cluster: ApplicationClient, container: ProjectContainer, signal: str) -> None:
    from holdfast.applications.commands.compose import pod_operations

    progress.report("Container", container.name, "Killing")
    if cause := await pod_operations.perform(cluster, [container], OperationSpec(signal=signal)):
        raise click.ClickException(f"cannot send {signal} to {container.name}: {cause}")
    progress.report("Container", container.name, "Killed")

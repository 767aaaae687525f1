"""`holdfast compose attach`, which connects the terminal to a service's main process."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.projects import completers
from holdfast.cli.commands.attach import attach_to_container

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("attach")
@completers.service_argument
@service_selection.index_flag
@click.option("--no-stdin", is_flag=True, help="Do not pass standard input to the container.")
@click.option("--sig-proxy", is_flag=True, hidden=True)  # Scripts turn it off: --sig-proxy=false.
@invocation.on_project
async def command(
    cluster: ApplicationClient, name: str, index: int, *, no_stdin: bool, sig_proxy: bool
) -> None:
    """Attach to the main process of a running container, and exit with its exit code.

    Without a terminal in the container, Ctrl-C only detaches.
    """
    if sig_proxy:
        raise click.UsageError("there is no --sig-proxy: `compose kill -s SIGNAL` sends a signal")
    container = (await service_selection.find_running(cluster, name, index))[0]
    options = {"stdin": not no_stdin, "tty": not no_stdin, "quiet": True}
    pod = service_selection.pod_of(container)
    code = await attach_to_container(cluster.client, pod, container.spec.name, options)
    click.get_current_context().exit(code)

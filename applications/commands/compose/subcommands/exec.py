"""`holdfast compose exec`, which runs a command in a service's running container."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app import process_flags
from holdfast.applications.commands.compose import invocation, service_selection
from holdfast.applications.commands.projects import completers, targets
from holdfast.cli.commands.exec import run_in_pod
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("exec", context_settings={"allow_interspersed_args": False})
@click.argument("service", shell_complete=completers.service_names)
@click.argument(
    "arguments", metavar="COMMAND [ARG...]", nargs=-1, required=True, type=click.UNPROCESSED
)
@click.option("-d", "--detach", is_flag=True, help="Leave the command running in the background.")
@process_flags.env
@process_flags.user
@process_flags.workdir
@service_selection.index_flag
@process_flags.docker_streams
@click.option("--privileged", is_flag=True, hidden=True)
@targets.project_flags
def command(
    target: ClusterTarget, service: str, arguments: tuple[str, ...], index: int, **flags: Any
) -> None:
    """Execute a command in a running container of SERVICE, and exit with its exit code."""
    if flags["privileged"]:
        raise click.UsageError(
            "--privileged: a command has the privileges of its container; an administrator can"
            " use `holdfast debug --profile sysadmin`"
        )
    detach, no_tty = flags["detach"], flags["no_tty"] or not flags["tty"]
    options = process_flags.attachment(
        no_tty=no_tty, interactive=flags["interactive"] and not detach
    )

    async def work(cluster: ApplicationClient) -> None:
        process_flags.announce(target, cluster.namespace, cluster.title)
        container = (await service_selection.find_running(cluster, service, index))[0]
        overrides = process_flags.overrides(
            flags["env"], flags["user"], flags["workdir"], detach=detach
        )
        pod, name = service_selection.pod_of(container), {"container": container.spec.name}
        code = await run_in_pod(cluster.client, pod, arguments, name | options, overrides)
        click.get_current_context().exit(code)

    invocation.run(target, invocation.project_name(), work)

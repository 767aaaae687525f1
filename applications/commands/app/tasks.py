"""`holdfast app run` and `run-task`: work that runs in a pod of its own."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.app import one_off_pods, process_flags
from holdfast.applications.commands.app.one_off_pods import OneOffOptions
from holdfast.applications.commands.app.selection import (
    changing_application,
    entering_application,
    service_flag,
)
from holdfast.applications.commands.projects import completers
from holdfast.applications.model import names, one_off
from holdfast.applications.operations import operations
from holdfast.cli import waits

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


@click.command("run", context_settings={"allow_interspersed_args": False})
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@service_flag
@process_flags.env
@process_flags.no_tty
@entering_application
async def run(
    application: ApplicationClient,
    arguments: Sequence[str],
    service: str,
    env: Sequence[str],
    *,
    no_tty: bool,
) -> None:
    """Run a command, or a shell, in a new pod with the same image, variables and volumes."""
    spec = (await application.running()).status.spec
    live = await application.objects(names.WORKLOADS)
    workload, container = operations.find_workload(spec, live, service)
    pod = one_off_pods.pod_for(workload, container, arguments or one_off.SHELL)
    options = OneOffOptions(process_flags.variables(env), no_tty)
    click.get_current_context().exit(await one_off_pods.run(application, pod, options))


@click.command("run-task")
@click.argument("service", shell_complete=completers.service_names)
@waits.duration_option(
    "--timeout", default="1h", help="How long to wait for the task, or 0 for no limit."
)
@changing_application
async def run_task(application: ApplicationClient, service: str, timeout: float) -> None:
    """Run the scheduled task SERVICE now, and print the end of its log."""
    from holdfast.applications.commands.releases import following

    name = (await operations.run_task(application, service)).metadata.name
    click.echo(f"job.batch/{name} created")
    await following.wait_until_ready(application, [("Job", name)], timeout or None)
    for line in await following.log_of(application, f"batch.kubernetes.io/job-name={name}"):
        click.echo(line, err=True)

"""`holdfast compose logs`, which prints the containers' output under their names."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.app.logs import LogFlags, seconds_ago
from holdfast.applications.commands.app.logs import flags as log_flags
from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.projects import targets
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport
    from holdfast.applications.operations.client import ApplicationClient


class _LogsCommand(click.Command):
    """Takes `-n 10` for the number of lines, as Compose does, and `-n shop` for the namespace."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        # `pflag.normalize` has written each flag in its long form.
        words = [re.sub(r"^--namespace=([0-9]+|all)$", r"--tail=\1", word) for word in args]
        return super().parse_args(ctx, words)


@click.command("logs", cls=_LogsCommand)
@invocation.services_argument
@log_flags("Number of recent lines of each container, or all, which is the default. Also -n.")
@click.option(
    "--until", type=seconds_ago, metavar="TIME", help="Print only older logs. See --since."
)
@click.option(
    "--index",
    "number",
    type=click.IntRange(0),
    default=0,
    metavar="NUMBER",
    help="Print only the log of this replica of SERVICE.",
)
@targets.project_flags
def command(
    target: ClusterTarget, services: tuple[str, ...], until: float | None, number: int, **flags: Any
) -> None:
    """Print the logs of the project's containers, in order of time."""
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_CONTAINERS, REPORT_PODS
    from holdfast.applications.commands.compose.logs import LogScope, ProjectLogs
    from holdfast.applications.operations import status

    if number and len(services) != 1:
        raise click.UsageError("--index requires one service to be selected")
    options, until_time = LogFlags(**flags), 0 if until is None else max(1, time.time() - until)

    async def show(cluster: ApplicationClient, current: Callable[[], ApplicationReport]) -> None:
        found = await invocation.select(cluster, current().services, services)
        chosen = {each.name for each in found} if services else None
        replicas = {each.number for each in current().containers if each.service in services}
        if number and number not in replicas:
            raise click.ClickException(f'service "{services[0]}" has no container #{number}')
        await ProjectLogs(cluster, current, options, LogScope(chosen, number, until_time)).print()

    async def work(cluster: ApplicationClient) -> None:
        if options.follow:
            from holdfast.applications.commands.compose import followed_reports, snapshots

            async with snapshots.watching(cluster) as watch:
                await show(cluster, followed_reports.FollowedReport(watch).current)
        else:
            report = await status.report(cluster, REPORT_CONTAINERS, REPORT_PODS)
            await show(cluster, lambda: report)

    invocation.run(target, invocation.project_name(), work)

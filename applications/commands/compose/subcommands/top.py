"""`holdfast compose top`, which lists the processes in each container."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.compose import invocation, process_tables, service_selection
from holdfast.cli.commands.cp import ContainerCommandRunner
from holdfast.cli.output import reports

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer


_OUTPUT_BYTES_MAX = 64 << 20


@click.command("top")
@invocation.services_argument
@reports.flag
@invocation.on_project
async def command(cluster: ApplicationClient, services: Sequence[str], *, as_json: bool) -> None:
    """List the processes of running containers, which must have `sh` and `head`."""
    rows, problems = [], []
    for container in (await service_selection.select(cluster, services)).running():
        try:
            processes = await _processes(cluster, container)
        except ApiError as error:
            problems.append(f"cannot list the processes of {container.name}: {error.message}")
        else:
            own = {"SERVICE": container.service, "#": str(container.number or "-")}
            rows += [own | each for each in processes]
    if as_json:
        keys = {"#": "replica"}
        reports.print_items([{keys.get(k, k.lower()): row[k] for k in row} for row in rows])
    elif rows:
        reports.print_table([*rows[0]], [[*row.values()] for row in rows])
    if problems:
        raise click.ClickException("\n".join(problems))


async def _processes(
    cluster: ApplicationClient, container: ProjectContainer
) -> list[dict[str, str]]:
    pod, output = service_selection.pod_of(container), bytearray()

    async def keep(data: bytes) -> None:
        if len(output) > _OUTPUT_BYTES_MAX:
            raise ApiError(Reason.TOO_LARGE, "it has too many processes")
        output.extend(data)

    runner = ContainerCommandRunner(cluster.client, pod, container.spec.name)
    _, errors = await runner.run(*process_tables.COMMAND, write=keep)
    if rows := process_tables.parse(output.decode(errors="replace"), time.time()):
        return rows
    raise ApiError(Reason.BAD_REQUEST, errors or "it shows none")

"""`holdfast compose ps`, which shows pods as the containers that Docker would have."""

from __future__ import annotations

import contextlib
import json
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import formats, invocation, rows
from holdfast.applications.commands.compose.rows import ContainerRow
from holdfast.applications.commands.projects import targets
from holdfast.applications.model import names
from holdfast.applications.model.reports import DockerState
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReportedContainer
    from holdfast.applications.operations.client import ApplicationClient

_STATES = ("paused", "restarting", "removing", "running", "dead", "created", "exited")
_REPORTED = (
    "Name",
    "Image",
    "Command",
    "Service",
    "Status",
    "Ports",
    "State",
    "Health",
    "ExitCode",
    "Node",
)


def _check_format(_context: click.Context, _option: click.Parameter, text: str | None) -> str:
    if text is None:
        return _configured_format()
    try:
        formats.check(text, ContainerRow._fields)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    return text


def _configured_format() -> str:
    """Return `psFormat` of Docker's settings, unless it needs more than this command has."""
    folder = os.environ.get("DOCKER_CONFIG") or "~/.docker"
    with contextlib.suppress(OSError, ValueError, LookupError, TypeError, RuntimeError):
        text: str = json.loads(Path(folder, "config.json").expanduser().read_bytes())["psFormat"]
        formats.check(text, ContainerRow._fields)
        return text
    return "table"


def _parse_filter(_context: click.Context, _option: click.Parameter, text: str) -> list[str]:
    key, _, state = text.partition("=")
    if text and (key != "status" or state not in _STATES):
        raise click.BadParameter(f"it must be status=STATE, with one of {', '.join(_STATES)}")
    return [state] if text else []


@click.command("ps")
@invocation.services_argument
@click.option(
    "-a", "--all", "everything", is_flag=True, help="Also show stopped containers, and run's."
)
@click.option(
    "--status",
    "states",
    type=click.Choice(_STATES),
    multiple=True,
    help="Show only the containers in this state. May be repeated.",
)
@click.option(
    "--filter",
    "filtered",
    default="",
    metavar="status=STATE",
    callback=_parse_filter,
    help="The same as --status.",
)
@click.option(
    "--orphans", type=bool, default=True, help="Include the services that the files do not have."
)
@click.option(
    "--format",
    "template",
    callback=_check_format,
    help="Output format: table, json, or a template such as 'table {{.Name}}\\t{{.Status}}'.",
)
@reports.flag
@click.option("--no-trunc", is_flag=True, help="Do not shorten commands.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the names of the pods.")
@click.option("--services", "only_services", is_flag=True, help="Print only the services.")
@targets.project_flags
def command(
    target: ClusterTarget,
    services: Sequence[str],
    states: Sequence[str],
    filtered: Sequence[str],
    template: str,
    *,
    everything: bool,
    orphans: bool,
    as_json: bool,
    no_trunc: bool,
    quiet: bool,
    only_services: bool,
) -> None:
    """List the project's containers."""
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_CONTAINERS, REPORT_NODE_PORTS
    from holdfast.applications.operations import status

    wanted_states = {*states, *filtered}

    def is_shown(container: ReportedContainer) -> bool:
        if wanted_states:
            return container.state in wanted_states
        is_active = bool(container.pod) and container.state != DockerState.EXITED
        return everything or (is_active and container.number > 0)

    async def work(cluster: ApplicationClient) -> None:
        report = await status.report(cluster, REPORT_CONTAINERS, REPORT_NODE_PORTS)
        await invocation.select(cluster, report.services, services)  # Rejects unknown services.
        project = None if orphans or services else await invocation.load_deployed(cluster)
        labels = set(map(names.label_value, project.select() if project else services))
        now = time.time()
        found = [
            rows.row_of(cluster.name, each, now)
            for each in report.containers
            if is_shown(each) and not each.is_leftover
            if not labels or names.label_value(each.service) in labels
        ]
        if as_json:
            reports.print_items([*map(_report_of, found)])
            return
        if quiet or only_services:
            lines = [*dict.fromkeys(row.ID if quiet else row.Service for row in found)]
        else:
            if template.startswith("table"):
                found = [rows.for_table(row, truncates=not no_trunc) for row in found]
            lines = formats.render(template, [row._asdict() for row in found], rows.COLUMNS)
        for line in filter(None, lines):
            click.echo(line)

    invocation.run(target, invocation.project_name(), work)


def _report_of(row: ContainerRow) -> dict[str, object]:
    """Return the main fields of an entry, with keys in camel case."""
    return {"pod": row.ID} | {name[0].lower() + name[1:]: getattr(row, name) for name in _REPORTED}

"""`holdfast compose ls`, which lists the cluster's projects and needs no files."""

from __future__ import annotations

import contextlib
import re
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.compose import formats, tables
from holdfast.applications.model import layouts
from holdfast.applications.model.reports import DockerState
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


_COLUMNS = {"Name": "NAME", "Status": "STATUS", "Namespace": "NAMESPACE"}


def _parse_filter(text: str) -> re.Pattern[str]:
    key, _, pattern = text.partition("=")
    if key == "name":
        with contextlib.suppress(re.error):
            return re.compile(pattern)
    raise ValueError(f'"{text}" is not name=PATTERN')


@click.command("ls")
@click.option("-a", "--all", "everything", is_flag=True, help="Also show stopped projects.")
@click.option(
    "--filter",
    "patterns",
    type=_parse_filter,
    multiple=True,
    metavar="name=PATTERN",
    help="Show only the projects whose names match this regular expression.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the names.")
@tables.flags(_COLUMNS)
@session.connected
async def command(
    client: Client,
    target: ClusterTarget,
    patterns: Sequence[re.Pattern[str]],
    template: str,
    *,
    everything: bool,
    quiet: bool,
    as_json: bool,
) -> None:
    """List the running projects of all namespaces that you may read, or of the one in -n."""
    from holdfast.api.rpc.v1.applications_pb2 import REPORT_CONTAINERS
    from holdfast.applications.commands.app import listing
    from holdfast.applications.operations import status
    from holdfast.applications.operations.client import find_all

    if target.namespace_flag:
        found = await find_all(client, target.namespace_flag)
    else:
        found = await listing.find_readable(client)
    rows = []
    for project in sorted(found, key=lambda each: (each.name, each.namespace)):
        is_filtered = patterns and not any(p.search(project.name) for p in patterns)
        if project.layout.kind != layouts.PROJECT or is_filtered:
            continue
        states = Counter(
            each.state
            for each in (await status.report(project, REPORT_CONTAINERS)).containers
            if everything or each.state in (DockerState.RUNNING, DockerState.RESTARTING)
        )
        if counts := ", ".join(f"{state}({count})" for state, count in sorted(states.items())):
            rows.append({"Name": project.name, "Status": counts, "Namespace": project.namespace})
    if quiet:
        for row in rows:
            click.echo(row["Name"])
    elif template == "json":
        click.echo(formats.compact_json(rows))
    else:
        tables.print_rows(_COLUMNS, rows, template, as_json=as_json)

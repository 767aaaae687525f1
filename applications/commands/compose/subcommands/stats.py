"""`holdfast compose stats`, which shows what the containers use of the machines."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.rpc.v1.usage_pb2 import UsageReply, UsageRequest, Used
from holdfast.api.values import quantity
from holdfast.applications.commands.compose import invocation, service_selection, tables
from holdfast.cli import session
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer


_USAGE = "/holdfast.api.rpc.v1.Usage/List"
_INTERVAL_S = 5.0
_UNKNOWN = "--"
_COLUMNS = {
    "Name": "NAME",
    "CPUPerc": "CPU %",
    "MemUsage": "MEM USAGE / LIMIT",
    "MemPerc": "MEM %",
    "NetRate": "NET IN / OUT",
}


@click.command("stats")
@invocation.services_argument
@click.option("-a", "--all", "everything", is_flag=True, help="Also show stopped containers.")
@click.option("--no-stream", is_flag=True, help="Print the usage once.")
@click.option("--no-trunc", is_flag=True, hidden=True, expose_value=False)  # Nothing is shortened.
@tables.flags((*_COLUMNS, "Container"))
@invocation.on_project
async def command(
    cluster: ApplicationClient,
    services: Sequence[str],
    template: str,
    *,
    everything: bool,
    no_stream: bool,
    as_json: bool,
) -> None:
    """Show the CPU, memory and network usage of containers, which nodes measure every 10 s."""
    request = UsageRequest(
        resource="pods", namespace=cluster.namespace, label_selector=cluster.selector
    )
    while True:
        selection = await service_selection.select(cluster, services)
        reply = await session.call(cluster.client, _USAGE, request, UsageReply, "compose stats")
        usage = {each.name: each for each in reply.items}
        shown = selection.containers() if everything else selection.running()
        rows = [_row(each, usage.get(each.pod.metadata.name if each.pod else "")) for each in shown]
        if not (no_stream or as_json):
            click.clear()
        tables.print_rows(_COLUMNS, rows, template, as_json=as_json)
        if no_stream or as_json:
            return
        await asyncio.sleep(_INTERVAL_S)


def _row(container: ProjectContainer, pod: Used | None) -> dict[str, str]:
    row = dict.fromkeys(_COLUMNS, _UNKNOWN) | dict.fromkeys(("Name", "Container"), container.name)
    by_name = {each.name: each.amounts for each in pod.containers} if pod else {}
    if pod is None or (used := by_name.get(container.spec.name)) is None:
        return row
    limit = container.spec.resources.limits.get("memory")
    limit_bytes, size = quantity.to_int(limit.string) if limit else 0, phrases.size_text
    return row | {
        "CPUPerc": f"{used.cpu_micros / 10_000:.2f}%",
        "MemUsage": f"{size(used.memory_bytes)} / {size(limit_bytes) if limit_bytes else _UNKNOWN}",
        "MemPerc": f"{used.memory_bytes / limit_bytes:.2%}" if limit_bytes else _UNKNOWN,
        "NetRate": f"{size(pod.amounts.received_bytes_s)}/s / {size(pod.amounts.sent_bytes_s)}/s",
    }

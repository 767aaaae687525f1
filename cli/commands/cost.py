"""`holdfast cost`: show what pods cost, and how much of their requests they leave unused.

It reads only pods, nodes and usage, with the caller's own rights, and leaves out what they forbid.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.values import names
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from collections.abc import Iterator

    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.usage_pb2 import Amounts
    from holdfast.cli.output.cost import CostReport

NODES_NAMED = 3
_LIST_USAGE_METHOD = "/holdfast.api.rpc.v1.Usage/List"


def _check_grouping(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    kind, _, key = text.partition("=")
    if text in ("namespace", "workload", "node") or (kind == "label" and not names.qualified(key)):
        return text
    raise click.BadParameter("must be namespace, workload, node or label=KEY")


@click.command("cost")
@session.connected
@click.option(
    "--by",
    default="namespace",
    callback=_check_grouping,
    help="Group pods by namespace (the default), workload, node or label=KEY.",
)
@click.option("-l", "--selector", default="", help="Label selector for the pods.")
@click.option("-A", "--all-namespaces", is_flag=True, help="Include all namespaces, or fail.")
@reports.flag
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
async def command(
    client: Client, target: ClusterTarget, by: str, selector: str, **opts: Any
) -> None:
    """Show what pods cost, and how much of their requests they leave unused.

    A pod costs its largest share of any resource of its node, times the node's price. Set prices
    with the annotation holdfast.dev/cost. Without -n, all namespaces are shown if you may list
    their pods, and otherwise your current namespace.
    """
    from holdfast.api.describe.table import format_table
    from holdfast.cli.output.cost import CostReport

    warnings: list[str] = []
    namespace = "" if opts["all_namespaces"] else target.namespace_flag or ""
    try:
        pods = (await client.list("pods", namespace, labels=selector)).objects
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN or namespace or opts["all_namespaces"]:
            raise
        namespace = target.namespace
        pods = (await client.list("pods", namespace, labels=selector)).objects
        warnings.append(f'only the namespace "{namespace}" is shown: you may not list all pods')
    nodes = await _list_nodes(client, warnings)
    usage = await _fetch_usage(client, namespace, selector, warnings)
    report = CostReport(by, nodes)
    for pod in pods:
        report.add_pod(pod, (usage or {}).get((pod.metadata.namespace, pod.metadata.name)))
    if not (namespace or selector):
        report.add_unrequested()
    warnings += _caveats(report, has_usage=usage is not None)
    if opts["as_json"]:
        reports.print_json({**report.to_json(), "warnings": warnings})
    else:
        header, rows = report.table()
        click.echo("\n".join(format_table([] if opts["no_headers"] else header, rows)))
    for warning in warnings:
        session.warn(warning)


async def _list_nodes(client: Client, warnings: list[str]) -> list[Any]:
    with tolerating(Reason.FORBIDDEN):
        return list((await client.list("nodes")).objects)
    warnings.append("costs are not shown: you may not list nodes, which have the prices")
    return []


async def _fetch_usage(
    client: Client, namespace: str, selector: str, warnings: list[str]
) -> dict[tuple[str, str], Amounts] | None:
    """Return the usage by namespace and pod, or None if it is unavailable to the caller."""
    from holdfast.api.rpc.v1 import usage_pb2 as wire

    request = wire.UsageRequest(resource="pods", namespace=namespace, label_selector=selector)
    try:
        reply = await client.unary(_LIST_USAGE_METHOD, request, wire.UsageReply.FromString)
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN:
            raise
        warnings.append(f"no requests of pods count as unused: {error.message}")
        return None
    measured = (item for item in reply.items if item.HasField("amounts"))
    return {(item.namespace, item.name): item.amounts for item in measured}


def _caveats(report: CostReport, *, has_usage: bool) -> Iterator[str]:
    unpriced = sorted(node for node, price in report.prices.items() if price is None)
    if unpriced:
        subject, nodes = (
            f"no price is set for {phrases.join_first(unpriced, NODES_NAMED)}",
            unpriced[0],
        )
        if len(unpriced) == len(report.prices):
            subject, nodes = "no node has a price", "--all"
        yield f"{subject}; set one with: holdfast annotate node {nodes} 'holdfast.dev/cost=0.12$/h'"
    if has_usage and report.unmeasured_pods:
        yield f"pods whose usage is unknown count as fully used: {report.unmeasured_pods}"
    if report.oversold_nodes:
        yield (
            "the total is above the nodes' prices, because some pods that mostly request CPU share "
            "a node with pods that mostly request another resource"
        )

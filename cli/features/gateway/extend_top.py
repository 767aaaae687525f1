"""`holdfast top routes`: show the traffic of Ingresses and Gateway API routes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.describe.table import Table, format_table
from holdfast.cli import session, shared_flags
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1.traffic_pb2 import RouteUsage


_TOP_ROUTES_METHOD = "/holdfast.api.rpc.v1.Routes/Top"
_TRAFFIC = ["REQUESTS/s", "ERRORS", "IN-FLIGHT", "P50", "P99"]


@click.command("routes")
@session.flags
@shared_flags.all_namespaces
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
@click.option(
    "-o",
    "--output",
    type=click.Choice(["wide", "json"]),
    help='Output format. "wide" shows each ReplicaSet or other controller of pods separately.',
)
def routes(target: ClusterTarget, **opts: Any) -> None:
    """Display the requests of Ingresses and Gateway API routes over the last 10 seconds."""
    namespace, wide = "" if opts["all_namespaces"] else target.namespace, opts["output"] == "wide"

    async def work(client: Client) -> None:
        from holdfast.api.rpc.v1.traffic_pb2 import RouteUsageReply, RouteUsageRequest

        request = RouteUsageRequest(namespace=namespace, by_controller=wide)
        reply = await session.call(
            client, _TOP_ROUTES_METHOD, request, RouteUsageReply, "top routes"
        )
        header, rows = route_table(reply.items, wide=wide, namespaces=not namespace)
        if opts["output"] == "json":
            reports.print_items([*map(reports.of_message, reply.items)])
        elif rows:
            click.echo("\n".join(format_table([] if opts["no_headers"] else header, rows)))
        else:
            suffix = f" in {namespace} namespace" if namespace else ""
            click.echo(f"No route{suffix} has had requests recently.", err=True)
        if reply.incomplete:
            session.warn(reply.incomplete)

    session.run(target, work)


def route_table(items: Iterable[RouteUsage], *, wide: bool, namespaces: bool) -> Table:
    """Return the header and rows for routes. `wide` adds the controller of the pods."""
    header = ["NAMESPACE"] * namespaces + ["ROUTE", "SERVICE"] + ["CONTROLLER"] * wide + _TRAFFIC
    rows = []
    for item in items:
        route, service = item.route, item.service or "<none>"
        if item.service_namespace not in ("", route.namespace):
            service = f"{item.service_namespace}/{service}"
        errors = p50 = p99 = "-"
        if item.HasField("error_ratio"):
            errors, p50, p99 = f"{item.error_ratio:.1%}", f"{item.p50_ms}ms", f"{item.p99_ms}ms"
        row = [route.namespace] * namespaces + [f"{route.kind.lower()}/{route.name}", service]
        row += [item.controller or "<none>"] * wide
        rows.append(
            [*row, f"{item.requests_per_second:.1f}", errors, str(item.in_flight), p50, p99]
        )
    return header, rows


def register(top: click.Group) -> None:
    """Add the subcommand."""
    top.add_command(routes)

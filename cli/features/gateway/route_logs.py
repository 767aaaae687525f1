"""Prints the access log of an Ingress or a Gateway API route, for `holdfast logs`."""

from __future__ import annotations

import sys
import time
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.rules.hpa import ROUTE_RESOURCES
from holdfast.api.rpc.v1 import traffic_pb2_grpc
from holdfast.api.rpc.v1.gateways_pb2 import RouteOwner
from holdfast.api.rpc.v1.traffic_pb2 import AccessLogLine, AccessLogRequest
from holdfast.api.transport.status import RpcError
from holdfast.cli import terminal
from holdfast.cli.streams import incomplete_logs

if TYPE_CHECKING:
    from holdfast.api.client import Client

_EPOCH = datetime.fromtimestamp(0, UTC)
_INT64_MAX = 2**63 - 1


def parse_route(word: str, namespace: str) -> RouteOwner | None:
    """Return the route that an argument such as "ingress/web" names, or None if it names none."""
    type_word, slash, name = word.partition("/")
    for kind, resource in ROUTE_RESOURCES.items():
        plural, _, group = resource.partition(".")
        spellings = {kind.lower(), plural, resource, f"{kind.lower()}.{group}"}
        if slash and type_word.lower() in spellings | ({"ing"} if kind == "Ingress" else set()):
            return RouteOwner(kind=kind, namespace=namespace, name=name)
    return None


async def print_log(client: Client, route: RouteOwner, opts: dict[str, Any]) -> None:
    """Print the log as the options of `holdfast logs` say. Raises ApiError."""
    if opts["container"] or opts["all_containers"] or opts["previous"]:
        message = "a route has no containers: -c, --all-containers and --previous are for pods"
        raise ApiError(Reason.BAD_REQUEST, message)
    since = time.time() - float(opts["since"]) if opts["since"] else opts["since_time"] or 0
    request = AccessLogRequest(
        route=route,
        follow=opts["follow"],
        tail_lines=None if opts["tail"] is None else min(opts["tail"], _INT64_MAX),
        after_us=max(int(since * 1e6), 0),
        search=opts["search"] or opts["grep"] is not None,
        pattern=opts["grep"] or "",
        ignore_case=opts["ignore_case"],
    )
    output, bytes_left = terminal.LogWriter(sys.stdout), opts["limit_bytes"] or _INT64_MAX
    await client.find_leader()
    call = traffic_pb2_grpc.RoutesStub(client.channel).Logs(request, metadata=client.metadata())
    is_empty, is_incomplete = True, False
    try:
        async for chunk in call:
            is_empty = is_empty and not chunk.lines
            for warning in chunk.warnings:
                click.echo(f"Warning: {warning}", err=True)
                is_incomplete = True
            data = "".join(_format(line, opts) for line in chunk.lines).encode()[:bytes_left]
            await output.write(data)
            bytes_left -= len(data)
            if not bytes_left:
                return
    except RpcError as error:
        raise grpc_status.from_rpc_error(error) from None
    finally:
        call.cancel()
    if is_incomplete and not request.follow:
        raise incomplete_logs()
    if is_empty and request.search:
        click.echo("No matching lines found.", err=True)


def _format(line: AccessLogLine, opts: dict[str, Any]) -> str:
    prefix = f"[gateway/{line.gateway}] " if opts["prefix"] else ""
    if opts["timestamps"]:
        prefix += f"{_EPOCH + timedelta(microseconds=line.time_us):%Y-%m-%dT%H:%M:%S.%fZ} "
    return f"{prefix}{line.text}\n"

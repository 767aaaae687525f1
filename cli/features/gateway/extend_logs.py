"""Lets `holdfast logs` print the access log of a route."""

from __future__ import annotations

from typing import Any

import click

from holdfast.cli import session
from holdfast.cli.commands import logs
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.session import ClusterTarget


def register(command: ExtensibleCommand) -> None:
    """Accept routes in place of pods."""
    command.add_help(
        "For ingress/NAME, httproute/NAME, grpcroute/NAME, tlsroute/NAME and tcproute/NAME, print "
        "the recent requests from all gateways. --grep, --search, --since and --tail cover all "
        "stored requests."
    )
    command.variants.append(_print_access_log)


def _print_access_log(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    if "/" not in opts["word"]:
        return False
    from holdfast.cli.features.gateway import route_logs

    route = route_logs.parse_route(opts["word"], target.namespace)
    if route is None:
        return False
    if opts["ignore_case"] and opts["grep"] is None:
        raise click.UsageError("--ignore-case needs --grep")
    logs.require_one_source(opts["word"], opts["selector"])
    logs.normalize_options(opts["container_word"], opts)
    session.run(target, lambda client: route_logs.print_log(client, route, opts))
    return True

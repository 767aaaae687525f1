"""Adds --all-clusters to `holdfast get`."""

from __future__ import annotations

from typing import Any

import click

from holdfast.cli import session
from holdfast.cli.commands import get
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.session import ClusterTarget


def register(command: ExtensibleCommand) -> None:
    """Add the option."""
    command.add_options(
        click.Option(
            ["--all-clusters"],
            is_flag=True,
            help="Include the other clusters of the federation, using your kubeconfig's "
            "contexts for them.",
        ),
        after="all_namespaces",
    )
    command.variants.append(_get_everywhere)


def _get_everywhere(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    if not opts["all_clusters"]:
        return False
    from holdfast.cli.features.federation.get_all_clusters import show

    failures = ErrorCollector()
    resource_args, get_flags = get.parse_arguments(target, opts["words"], opts, failures)
    if opts["watch"] or opts["watch_only"]:
        raise click.UsageError("--all-clusters cannot be combined with -w")
    session.run(target, lambda client: show(client, target, resource_args, get_flags, failures))
    failures.exit_if_failed()
    return True

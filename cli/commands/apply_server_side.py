"""`holdfast apply --server-side`: let the server merge manifests and track field ownership.

A field removed from the manifest is deleted unless another manager owns it. Changing a field that
another manager owns is a conflict, unless --force-conflicts takes it over.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli.apply.runner import ApplyOptions, run_apply
from holdfast.cli.apply.writes import ADVICE as ADVICE
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input.manifests import ObjectManifest

if TYPE_CHECKING:
    from holdfast.api.client import Client

FIELD_MANAGER = "kubectl"
"""The field manager. It is the same as kubectl's, so both tools can apply the same object."""


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add --server-side, --force-conflicts and --field-manager to a command."""
    server_side = click.option(
        "--server-side",
        is_flag=True,
        help="Apply on the server, which tracks field ownership, instead of in the client.",
    )
    force = click.option(
        "--force-conflicts",
        is_flag=True,
        help="With --server-side, take ownership of fields that other managers own.",
    )
    manager = click.option(
        "--field-manager",
        default="",
        help="Name of the manager used to track field ownership. Defaults to the same as in"
        " kubectl.",
    )
    return server_side(force(manager(function)))


def check(opts: dict[str, Any]) -> None:
    """Raise click.UsageError for an invalid combination of flags."""
    if not opts["server_side"]:
        if opts["force_conflicts"]:
            raise click.UsageError("--force-conflicts needs --server-side")
        return
    if opts["dry_run"] == "client":
        raise click.UsageError("--server-side needs --dry-run=server instead of --dry-run=client")
    if opts["prune"] and not opts.get("applyset"):
        raise click.UsageError("--prune with --server-side needs --applyset NAME")


async def apply(
    client: Client,
    object_manifests: list[ObjectManifest],
    opts: dict[str, Any],
    failures: ErrorCollector,
) -> None:
    """Apply `object_manifests`, the manifests that were read, concurrently and in batches.

    A rejected object does not stop the others.
    """
    options = ApplyOptions(True, opts["force_conflicts"], opts["dry_run"], opts["output"])
    await run_apply(client, object_manifests, options, failures)

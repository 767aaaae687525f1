"""`holdfast apply`: create or update objects from manifests, keeping fields that others have set.

Client-side apply is kubectl's three-way merge of the last applied configuration, the manifest and
the live object. A field removed from the manifest is removed, and one that a controller set is
kept. All files are read before the first write, and a rejected object does not stop the others.

With --server-side, the server merges, and keeps a removed field that another manager owns. Changing
such a field is a conflict, unless --force-conflicts takes it over.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from holdfast.cli import session, waits
from holdfast.cli.apply import applyset
from holdfast.cli.apply.options import ApplyOptions
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.input import manifests
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

SERVER_SIDE_MANAGER = "kubectl"
"""The field manager. It is the same as kubectl's, so both tools can apply the same object."""


def server_side_flags(function: Callable[..., None]) -> Callable[..., None]:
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


def check_server_side(opts: dict[str, Any]) -> None:
    """Raise click.UsageError for an invalid combination of flags."""
    if not opts["server_side"]:
        if opts["force_conflicts"]:
            raise click.UsageError("--force-conflicts needs --server-side")
        return
    if opts["dry_run"] == "client":
        raise click.UsageError("--server-side needs --dry-run=server instead of --dry-run=client")
    if opts["prune"] and not opts.get("applyset"):
        raise click.UsageError("--prune with --server-side needs --applyset NAME")


@click.command("apply")
@manifests.flags
@session.flags
@write_results.flags
@click.option(
    "-l",
    "--selector",
    default="",
    help="Apply only objects that match this label selector. It also limits --prune.",
)
@click.option(
    "--prune",
    is_flag=True,
    help="Delete previously applied objects that are no longer in the files. Needs --applyset,"
    " -l or --all.",
)
@click.option(
    "--all",
    "everything",
    is_flag=True,
    help="With --prune, consider all objects regardless of their labels.",
)
@applyset.data_flag
@applyset.flag
@click.option(
    "--wait",
    is_flag=True,
    help="Wait until the objects are ready and reachable, and fail early if one cannot be.",
)
@click.option(
    "--atomic",
    is_flag=True,
    help="Wait, and take the whole change back after a failure, a timeout or Ctrl-C.",
)
@click.option(
    "--timeout",
    metavar="DURATION",
    help="How long --wait and --atomic wait, such as 90s. The default is 5m, and 0 means no limit.",
)
@server_side_flags
def command(target: ClusterTarget, **opts: Any) -> None:
    """Apply a configuration from files to resources, creating those that do not exist."""
    from holdfast.cli.apply.runner import run_apply

    _check(opts)
    members = applyset.parse(opts["applyset"], target.namespace)
    timeout_s = waits.parse_timeout(opts["timeout"] or "5m") or None
    failures = ErrorCollector()
    selected = _filter_by_labels(manifests.read(target, opts, failures), opts["selector"])
    for manifest in selected:
        manifest.require_name("apply")
    if opts["prune"] and failures.count:
        # A live object whose manifest has a misspelled kind would look as if it had been removed.
        print_error("nothing is pruned, because some objects cannot be read")
        opts["prune"] = False
    options = ApplyOptions(
        server_side=opts["server_side"],
        force_conflicts=opts["force_conflicts"],
        dry_run=opts["dry_run"],
        output=opts["output"],
        wait=opts["wait"],
        atomic=opts["atomic"],
        timeout_s=timeout_s,
        applyset=members,
        prune=opts["prune"],
        selector=opts["selector"],
        prune_data=opts["prune_data"],
    )
    manager = opts["field_manager"] or (
        SERVER_SIDE_MANAGER if opts["server_side"] else session.APPLY_MANAGER
    )
    session.run(target, lambda client: run_apply(client, selected, options, failures), manager)
    failures.exit_if_failed()


def _check(opts: dict[str, Any]) -> None:
    """Raise click.UsageError for an invalid combination of flags."""
    scopes = sum(bool(opts[name]) for name in ("applyset", "selector", "everything"))
    if opts["prune"] and scopes != 1:
        raise click.UsageError(
            "--prune needs -l SELECTOR or --all as its scope (exactly one), or else --applyset "
            "NAME, which records what the files contain"
        )
    if opts["everything"] and not opts["prune"]:
        raise click.UsageError("--all needs --prune")
    if opts["timeout"] is not None and not (opts["wait"] or opts["atomic"]):
        raise click.UsageError("--timeout needs --wait or --atomic")
    applyset.check_data_flag(opts)
    check_server_side(opts)


def _filter_by_labels(objects: list[ObjectManifest], selector: str) -> list[ObjectManifest]:
    """Return the manifests whose labels match the selector."""
    if not selector:
        return objects
    from holdfast.api import selectors

    wanted = selectors.parse_labels(selector)
    return [manifest for manifest in objects if wanted.matches(manifest.message.metadata.labels)]

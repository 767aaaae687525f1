"""`holdfast describe`: print the details of objects, with related objects and events."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import targets
from holdfast.cli.input.resource_args import ResourceArgument
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


@click.command("describe")
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...]")
@targets.flags
@session.flags
@shared_flags.all_namespaces
@shared_flags.selector
@click.option(
    "--show-events",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=True,
    help="Show the events of each object. Defaults to true.",
)
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Show the details of resources, given as TYPE, TYPE NAME…, TYPE/NAME… or -f FILE.

    If no object has the name NAME, all objects whose names start with it are shown.
    """
    failures = ErrorCollector()
    resource_args = targets.resolve(target, words, opts, failures)
    if any(resource_arg.names for resource_arg in resource_args) and (
        opts["selector"] or opts["all_namespaces"]
    ):
        raise click.UsageError("name objects or give -l or -A, not both")
    session.run(target, lambda client: _show(client, target, resource_args, opts, failures))
    failures.exit_if_failed()


async def _show(
    client: Client,
    target: ClusterTarget,
    resource_args: list[ResourceArgument],
    opts: dict[str, Any],
    failures: ErrorCollector,
) -> None:
    from holdfast.api.describe import pages, related

    has_printed, warnings = False, session.WarningPrinter()
    for resource_arg in resource_args:
        kind = resource_arg.kind
        in_namespace = kind.namespaced and not opts["all_namespaces"]
        namespace = (resource_arg.namespace or target.namespace) if in_namespace else ""
        for message in await _objects(client, resource_arg, namespace, opts["selector"], failures):
            related_objects = await related.fetch_related(
                client, kind, message, events=opts["show_events"]
            )
            click.echo(
                ("\n\n" if has_printed else "")
                + pages.describe(kind, message, related_objects, time.time())
            )
            for error in related_objects.forbidden:
                warnings.warn(f"the description is incomplete: {error}")
            has_printed = True
    if not has_printed and not failures.count:
        click.echo("No resources found.", err=True)


async def _objects(
    client: Client,
    resource_arg: ResourceArgument,
    namespace: str,
    selector: str,
    failures: ErrorCollector,
) -> list[Any]:
    """Fetch the requested objects in argument order, falling back to a match by name prefix."""
    resource = resource_arg.kind.resource
    if not resource_arg.names:
        return (await client.list(resource, namespace, labels=selector)).objects
    objects: list[Any] = []
    for name in resource_arg.names:
        with failures.catching():
            try:
                objects.append(await client.get(resource, name, namespace))
            except ApiError as error:
                if error.reason is not Reason.NOT_FOUND:
                    raise
                candidates = (await client.list(resource, namespace)).objects
                prefix_matches = [m for m in candidates if m.metadata.name.startswith(name)]
                if not prefix_matches:
                    raise
                objects += prefix_matches
    return objects

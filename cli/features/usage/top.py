"""`holdfast top`: show present and past usage, and advice on requests."""

from __future__ import annotations

import itertools
import math
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.cli import completers, session, shared_flags, waits
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.input import resource_args
from holdfast.cli.input.pflag import KindGroup
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.describe.table import Table
    from holdfast.api.rpc.v1 import usage_pb2 as wire


_LIST_USAGE_METHOD = "/holdfast.api.rpc.v1.Usage/List"
_HISTORY_METHOD = "/holdfast.api.rpc.v1.UsageHistory/Query"
_ADVICE_METHOD = "/holdfast.api.rpc.v1.UsageHistory/Advise"
_SINCE_S_MAX = 86_400
_DATA_FORMATS = ("json", "yaml")
_NO_USAGE = "No usage found in this period."
_LIST_POINTS = 20
_DETAIL_POINTS = 60


class TopGroup(ExtensibleCommand, KindGroup):
    """Runs `workload` for `top TYPE/NAME` and `top --advice`, and `pod` for `top --since`."""

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        """Return the subcommand that parses the arguments after this word."""
        return super().get_command(ctx, "workload" if _names_workload(name) else name)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Put the subcommand's name first, whether it is given or implied."""
        index = self._first_argument(args)
        if index is None:
            flags = {word.partition("=")[0] for word in args}
            implied = ["workload"] if "--advice" in flags else ["pod"] * ("--since" in flags)
            args = [*implied, *args]
        elif _names_workload(args[index]):
            args = ["workload", *args]
        else:
            args = [args[index], *args[:index], *args[index + 1 :]]
        return super().parse_args(ctx, args)

    def _first_argument(self, args: list[str]) -> int | None:
        """Return the index of the first word that is neither a flag nor a flag's value."""
        with_value = {
            flag
            for subcommand in self.commands.values()
            for option in subcommand.params
            if isinstance(option, click.Option) and not option.is_flag
            for flag in option.opts
        }
        for index, (previous, word) in enumerate(itertools.pairwise(["", *args])):
            if not word.startswith("-") and previous not in with_value:
                return index
        return None


def _names_workload(word: str) -> bool:
    """Return whether a word is TYPE/NAME, or a TYPE that has no subcommand of its own."""
    try:
        return "/" in word or kinds.by_word(word).resource not in ("pods", "nodes")
    except ApiError:
        return False


@click.group("top", cls=TopGroup)
def command() -> None:
    """Display the usage of nodes, pods or workloads, or the requests of routes.

    `top deploy/web --since 1h` shows a workload's history, and `top --advice` suggests resource
    requests. Both are short for `top workload`. `top --since 1h` shows the history of the pods.
    """


def _parse_since(text: str) -> int:
    seconds = waits.parse_duration(text)
    if not 0 < seconds <= _SINCE_S_MAX:
        raise click.BadParameter(f'"{text}" must be more than 0s and at most 24h')
    return math.ceil(seconds)


_since = click.option(
    "--since",
    type=_parse_since,
    metavar="DURATION",
    help="Show the means and peaks of this period, such as 30m or 6h. At most 24h.",
)


def _flags(function: Callable[..., None]) -> Callable[..., None]:
    sort_by = click.option(
        "--sort-by",
        "order",
        type=click.Choice(["cpu", "memory"]),
        default=None,
        help="Sort by the usage of this resource, highest first.",
    )
    no_headers = click.option("--no-headers", is_flag=True, help="Do not print headers.")
    wide = click.option(
        "-o",
        "--output",
        type=click.Choice(["wide", *_DATA_FORMATS]),
        help='Output format. "wide" adds disk and network usage. The others require --since.',
    )
    selector = click.option("-l", "--selector", default="", help="Label selector to filter on.")
    return session.flags(selector(sort_by(no_headers(wide(_since(function))))))


@command.command("node")
@click.argument("name", required=False, default="", shell_complete=completers.names_of("nodes"))
@_flags
@click.option(
    "--show-capacity",
    is_flag=True,
    help="Show percentages of the nodes' capacity instead of their allocatable resources.",
)
def nodes(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Display the resource usage of the node NAME, or of all nodes."""
    _check_name_or_selector(name, opts["selector"])
    if _wants_history(opts):
        session.run(target, lambda client: _list_history(client, "nodes", "", name, opts))
        return

    async def work(client: Client) -> None:
        from holdfast.cli.features.usage import tables

        if name:
            node_list = [await client.get("nodes", name)]
        else:
            node_list = (await client.list("nodes", labels=opts["selector"])).objects
        items = await _fetch_usage(client, "nodes", "", name, opts)
        show_capacity = opts["show_capacity"]
        sizes = {node.metadata.name: tables.size(node, whole=show_capacity) for node in node_list}
        table = tables.node_table(items, sizes, opts["order"] or "", wide=bool(opts["output"]))
        _show(table, items, opts, "No resources found")

    session.run(target, work)


@command.command("pod")
@click.argument("name", required=False, default="", shell_complete=completers.names_of("pods"))
@_flags
@shared_flags.all_namespaces
@click.option("--field-selector", default="", help="Field selector to filter on.")
@click.option("--containers", is_flag=True, help="Show the usage of each container.")
@click.option("--sum", "total", is_flag=True, help="Also show the total usage.")
def pods(target: ClusterTarget, name: str, **opts: Any) -> None:
    """Display the resource usage of the pod NAME, or of all running pods."""
    _check_name_or_selector(name, opts["selector"] or opts["field_selector"])
    namespace = "" if opts["all_namespaces"] else target.namespace
    if _wants_history(opts):
        session.run(target, lambda client: _list_history(client, "pods", namespace, name, opts))
        return

    async def work(client: Client) -> None:
        from holdfast.cli.features.usage import tables

        items = await _fetch_usage(client, "pods", namespace, name, opts)
        if name and not items:
            await client.get("pods", name, namespace)  # Raises NotFound if it does not exist.
        table = tables.pod_table(
            items,
            opts["order"] or "",
            wide=bool(opts["output"]),
            namespaces=opts["all_namespaces"],
            containers=opts["containers"],
            total=opts["total"],
        )
        suffix = f" in {namespace} namespace." if namespace else ""
        _show(table, items, opts, f"No running pods found{suffix}")

    session.run(target, work)


@command.command("workload")
@shared_flags.objects(metavar="[TYPE NAME | TYPE/NAME]")
@session.flags
@_since
@click.option("--advice", is_flag=True, help="Suggest resource requests from the last day's usage.")
@click.option("-A", "--all-namespaces", is_flag=True, help="Advise on all namespaces.")
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
@click.option("-o", "--output", type=click.Choice(_DATA_FORMATS), help="Output format.")
def workload(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Display the usage of a workload's present and deleted pods, by default for the last hour."""
    resource = name = ""
    if opts["advice"] and len(words) == 1 and "/" not in words[0]:
        resource = kinds.by_word(words[0]).resource
    elif words or not opts["advice"]:
        kind, name = resource_args.parse_one(words)
        resource = kind.resource
    if opts["advice"] and opts["since"]:
        raise click.UsageError("--advice always uses the last day; omit --since")
    if name and opts["all_namespaces"]:
        raise click.UsageError("give a name or --all-namespaces, not both")
    namespace = "" if opts["all_namespaces"] else target.namespace
    show = _show_advice if opts["advice"] else _show_history
    session.run(target, lambda client: show(client, resource, namespace, name, opts))


def _wants_history(opts: dict[str, Any]) -> bool:
    """Return whether --since is given. Raises click.UsageError if other flags contradict it."""
    if not opts["since"]:
        if opts["output"] in _DATA_FORMATS:
            raise click.UsageError(f"-o {opts['output']} requires --since")
        return False
    for option in ("containers", "field_selector", "show_capacity"):
        if opts.get(option):
            raise click.UsageError(f"--{option.replace('_', '-')} cannot be used with --since")
    return True


async def _list_history(
    client: Client, resource: str, namespace: str, name: str, opts: dict[str, Any]
) -> None:
    """Print a row for each node or pod, and then the total if it is requested."""
    import shutil

    from holdfast.api.rpc.v1.usage_history_pb2 import UsageHistoryReply, UsageHistoryRequest
    from holdfast.cli.features.usage import history_tables

    request = UsageHistoryRequest(
        resource=resource,
        namespace=namespace,
        name=name,
        label_selector=opts["selector"],
        since_s=opts["since"],
        points_max=_DETAIL_POINTS if opts["output"] in _DATA_FORMATS else _LIST_POINTS,
    )
    reply = await session.call(client, _HISTORY_METHOD, request, UsageHistoryReply, "top --since")
    layout = {
        "namespaces": bool(opts.get("all_namespaces")),
        "wide": opts["output"] == "wide",
        "graphs": sys.stdout.isatty(),
    }
    items = [item for item in reply.items if item.cpu_cores or not item.deleted]
    header, rows = history_tables.list_table(items, opts["order"] or "", **layout)
    if opts.get("total"):
        request.sum = True
        total = await session.call(
            client, _HISTORY_METHOD, request, UsageHistoryReply, "top --since"
        )
        for item in total.items:
            item.name = "(total)"
            reply.items.append(item)
        rows += history_tables.list_table(total.items, "", **layout)[1]
    table = history_tables.without_wide_graphs((header, rows), shutil.get_terminal_size().columns)
    _print_reply(reply, table, opts, _NO_USAGE)


async def _show_history(
    client: Client, resource: str, namespace: str, name: str, opts: dict[str, Any]
) -> None:
    """Print a row for each measurement of one object."""
    import shutil

    from holdfast.api.kinds import cells
    from holdfast.api.rpc.v1.usage_history_pb2 import UsageHistoryReply, UsageHistoryRequest
    from holdfast.cli.features.usage import history_tables

    points = _DETAIL_POINTS
    if sys.stdout.isatty() and not opts["output"]:
        points = min(points, history_tables.detail_points(shutil.get_terminal_size().columns))
    request = UsageHistoryRequest(
        resource=resource,
        namespace=namespace,
        name=name,
        since_s=opts["since"] or 3600,
        points_max=points,
        sum=True,
    )
    reply = await session.call(client, _HISTORY_METHOD, request, UsageHistoryReply, "top --since")
    table: Table = ([], [])
    if reply.items and (reply.items[0].cpu_cores or reply.items[0].requests_s):
        period = f"LAST {cells.duration(request.since_s)}"
        table = history_tables.detail_table(reply.items[0], period, graphs=sys.stdout.isatty())
    _print_reply(reply, table, opts, _NO_USAGE)


async def _show_advice(
    client: Client, resource: str, namespace: str, name: str, opts: dict[str, Any]
) -> None:
    from holdfast.api.rpc.v1.usage_history_pb2 import UsageAdviceReply, UsageAdviceRequest
    from holdfast.cli.features.usage import history_tables

    request = UsageAdviceRequest(resource=resource, namespace=namespace, name=name)
    reply = await session.call(client, _ADVICE_METHOD, request, UsageAdviceReply, "top --advice")
    table = history_tables.advice_table(reply.items, namespaces=not namespace)
    footer = history_tables.advice_lines(reply.items, namespaces=not namespace)
    suffix = f" in {namespace} namespace" if namespace else ""
    _print_reply(reply, table, opts, f"No workloads found{suffix}.", footer)


def _print_reply(
    reply: Any, table: Table, opts: dict[str, Any], empty_message: str, footer: Sequence[str] = ()
) -> None:
    """Print a reply as JSON or as a table, and its warnings on standard error."""
    from holdfast.api.describe.table import format_table
    from holdfast.cli.output import diagnosis, printer

    header, rows = table
    if opts["output"] in _DATA_FORMATS:
        tree = reports.of_message(reply)
        if "startTime" in tree:
            tree["startTime"] = diagnosis.format_utc(reply.start_time)
        printer.print_json_value(tree, printer.parse(opts["output"]))
    elif rows:
        click.echo("\n".join([*format_table([] if opts["no_headers"] else header, rows), *footer]))
    else:
        click.echo(empty_message, err=True)
    for warning in reply.warnings:
        session.warn(warning)


def _check_name_or_selector(name: str, selector: str) -> None:
    if name and selector:
        raise click.UsageError("give a name or a selector, not both")


async def _fetch_usage(
    client: Client, resource: str, namespace: str, name: str, opts: dict[str, Any]
) -> list[wire.Used]:
    """Fetch the resource usage of the selected nodes or pods, with one `Used` message for each."""
    from holdfast.api.rpc.v1 import usage_pb2 as wire

    request = wire.UsageRequest(
        resource=resource,
        namespace=namespace,
        label_selector=opts["selector"],
        field_selector=f"metadata.name={name}" if name else opts.get("field_selector", ""),
    )
    reply = await session.call(client, _LIST_USAGE_METHOD, request, wire.UsageReply, "top")
    return list(reply.items)


def _show(
    table: Table, items: Sequence[wire.Used], opts: dict[str, Any], empty_message: str
) -> None:
    """Print the table, and explain on standard error why any usage is unknown."""
    from holdfast.api.describe.table import format_table

    header, rows = table
    if not items:
        click.echo(empty_message, err=True)
        return
    click.echo("\n".join(format_table([] if opts["no_headers"] else header, rows)))
    for reason in dict.fromkeys(used.unknown for used in items if used.unknown):
        session.warn(reason)

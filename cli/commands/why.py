"""`holdfast why`: diagnose why an object is not working, and suggest fixes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from holdfast.cli import session, shared_flags
from holdfast.cli.input import connection_args, resource_args
from holdfast.cli.output import diagnosis
from holdfast.cli.output.diagnosis import format_diagnosis
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.client import Client


@click.command("why")
@shared_flags.objects(metavar="[TYPE NAME | TYPE/NAME | connection FROM TO:PORT | URL]")
@click.option("-X", "--method", default="", help="The request's method, for a URL. Default: GET.")
@click.option(
    "-H",
    "--header",
    "headers",
    multiple=True,
    metavar="'NAME: VALUE'",
    help="A header of the request, for a URL. Can be repeated.",
)
@click.option(
    "-A",
    "--all-namespaces",
    is_flag=True,
    help="Without arguments, list the problems of all namespaces.",
)
@click.option(
    "-o",
    "--output",
    type=click.Choice(["json", "yaml"]),
    help="Output format, with each problem's reason code. Defaults to text.",
)
@session.flags
def command(
    target: ClusterTarget,
    words: tuple[str, ...],
    method: str = "",
    headers: tuple[str, ...] = (),
    all_namespaces: bool = False,
    output: str | None = None,
) -> None:
    """Explain why an object is not working, and suggest fixes, as in `why pod/web-1`.

    Without arguments, `why` lists what is wrong in the namespace, each with its root cause.

    You can ask about a pod, a workload, a Service, a claim, an autoscaler, a node or any other
    object. For an unschedulable pod, each suggestion has been tested on a copy of the cluster's
    state, and the smallest change comes first.

    `why connection deployment/web db:5432` says whether NetworkPolicies and Services let a
    connection through, and prints a policy that would allow it. FROM and TO are
    [NAMESPACE/]TYPE/NAME or an address, and TO can also be a DNS name. Add /UDP or /SCTP to the
    port for those protocols.

    `why https://shop.example/cart` names the certificate, route, Services and pods with which the
    gateway would answer a request, or says what is wrong. No request is sent.
    """
    if all_namespaces and words:
        raise click.UsageError("--all-namespaces lists all problems, so it takes no arguments")
    if len(words) == 1 and "://" in words[0]:
        _explain_url(target, words[0], method, headers, output)
        return
    if method or headers:
        raise click.UsageError("--method and --header need a URL, as in `why https://shop.example`")
    if not words:
        _list_problems(target, output, all_namespaces=all_namespaces)
        return
    # `why connection NAME` asks about an object of a custom kind that is named Connection.
    if words[:1] == ("connection",) and (len(words) != 2 or ":" in words[1] or "/" in words[1]):
        _explain_connection(target, words[1:], output)
        return
    kind, name = resource_args.parse_one(words)

    async def work(client: Client) -> None:
        reply = await diagnosis.request_diagnosis(client, kind, target.namespace, name)
        logs = {} if output else await diagnosis.fetch_log_excerpts(client, reply)
        _print(reply, format_diagnosis(f"{kind.singular}/{name}", reply, logs), output)

    session.run(target, work)


def _list_problems(target: ClusterTarget, output: str | None, *, all_namespaces: bool) -> None:
    from holdfast.api.errors import ApiError, Reason
    from holdfast.cli.output import problems

    async def work(client: Client) -> None:
        namespace = "" if all_namespaces else target.namespace
        try:
            reply = await problems.request_problems(client, namespace)
        except ApiError as error:
            if error.reason not in (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.TIMEOUT):
                raise
            advice = "the list needs the leader's answer, but `holdfast check` works without it"
            raise ApiError(error.reason, f"{error.message}; {advice}") from None
        _print(reply, problems.format_problems(reply, namespace), output)

    session.run(target, work)


def _explain_url(
    target: ClusterTarget, url: str, method: str, headers: tuple[str, ...], output: str | None
) -> None:
    from holdfast.api.rpc.v1 import planning_pb2 as wire

    try:
        request = wire.UrlRequest(
            url=url, method=method, headers=headers, namespace=target.namespace
        )
    except ValueError:
        raise click.UsageError("the URL, the method and the headers must be UTF-8") from None

    async def work(client: Client) -> None:
        reply = await diagnosis.request_url(client, request)
        _print(reply, diagnosis.format_connection(url, reply), output)

    session.run(target, work)


def _explain_connection(target: ClusterTarget, words: tuple[str, ...], output: str | None) -> None:
    request = connection_args.parse(words, target.namespace)

    async def work(client: Client) -> None:
        reply = await diagnosis.request_connection(client, request)
        _print(reply, diagnosis.format_connection(" -> ".join(words), reply), output)

    session.run(target, work)


def _print(reply: Message, lines: Iterable[str], output: str | None) -> None:
    if not output:
        click.echo("\n".join(lines))
        return
    from google.protobuf.json_format import MessageToDict

    from holdfast.cli.output import printer

    printer.print_json_value(MessageToDict(reply), printer.OutputFormat(output))

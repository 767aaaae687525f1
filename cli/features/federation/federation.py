"""`holdfast federation`: create a federation of clusters, and manage its members."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation.federation import RESOURCE, local_member
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.client import Client
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.api.rpc.v1.federation_pb2 import FederationApplicant, FederationReply

_SERVICE = "/holdfast.api.rpc.v1.Federation/"
_TARGET_CHARACTERS_MAX = 8192


@click.group("federation")
def command() -> None:
    """Manage the federation that this cluster belongs to.

    Run `init` and `token` in the first cluster, and `join` in each of the others.
    """


def _applicant_flags(function: Callable[..., None]) -> Callable[..., None]:
    labels = click.option(
        "--label",
        "labels",
        metavar="KEY=VALUE",
        multiple=True,
        help="Label by which Placements select this cluster. May be repeated.",
    )
    endpoints = click.option(
        "--endpoint",
        "endpoints",
        metavar="HOST[:PORT]",
        multiple=True,
        help="Address at which the other members reach this cluster's token listener (port 6445). "
        "May be repeated. Defaults to the addresses of the control nodes.",
    )
    grace_period = click.option(
        "--grace-period",
        type=click.IntRange(2, 3600),
        metavar="SECONDS",
        help="How soon the others consider this cluster silent. Defaults to 3 in a new federation, "
        "and to the coordinator's value in one that exists.",
    )
    return click.argument("name")(labels(endpoints(grace_period(function))))


def _applicant(opts: dict[str, Any]) -> FederationApplicant:
    from holdfast.api.rpc.v1.federation_pb2 import FederationApplicant

    applicant = FederationApplicant(
        name=opts["name"], endpoints=opts["endpoints"], grace_period_s=opts["grace_period"]
    )
    for label in opts["labels"]:
        key, equals, value = label.partition("=")
        if not equals:
            raise click.UsageError(f'--label "{label}" is not KEY=VALUE')
        applicant.labels[key] = value
    return applicant


def _change(target: ClusterTarget, method: str, request: Message) -> FederationReply:
    """Call a method that changes the membership."""
    from holdfast.api.rpc.v1.federation_pb2 import FederationReply

    async def work(client: Client) -> FederationReply:
        return await session.call(client, _SERVICE + method, request, FederationReply, "federation")

    return session.run(target, work)


def _report(reply: FederationReply, result: str) -> None:
    click.echo(result)
    if reply.warning:
        session.warn(reply.warning)


def _already_member(reply: FederationReply) -> str:
    coordinator = reply.membership.coordinator
    return f'cluster "{reply.name}" is already in the federation that "{coordinator}" coordinates'


@command.command("init")
@_applicant_flags
@session.flags
def init(target: ClusterTarget, **opts: Any) -> None:
    """Create a federation, with this cluster as its coordinator under the name NAME."""
    from holdfast.api.rpc.v1.federation_pb2 import FederationInitRequest

    reply = _change(target, "Init", FederationInitRequest(cluster=_applicant(opts)))
    created = f'cluster "{reply.name}" coordinates a new federation'
    _report(reply, created if reply.changed else _already_member(reply))


@command.command("token")
@session.flags
@duration_option("--ttl", default="1h", help="How long the token is valid.")
@click.option(
    "--uses",
    type=click.IntRange(0, 1000),
    default=1,
    help="How many clusters can join with the token. 0 means no limit.",
)
@click.option(
    "--may-coordinate/--may-not-coordinate",
    default=True,
    help="Whether a cluster that joins with the token may take over as the coordinator. Such a "
    "cluster receives all placed Secrets, and could place workloads in the others.",
)
def token(target: ClusterTarget, ttl: float, uses: int, may_coordinate: bool) -> None:
    """Print a token with which another cluster joins. Run this in the coordinator.

    `holdfast token list` and `holdfast token revoke` also work for these tokens.
    """
    from holdfast.api.rpc.v1.federation_pb2 import FederationTokenReply, FederationTokenRequest

    if not 1 <= ttl <= 365 * 86400:
        raise click.UsageError("--ttl must be between 1 second and 365 days")
    request = FederationTokenRequest(lifetime_s=int(ttl), uses=uses, may_coordinate=may_coordinate)

    async def work(client: Client) -> None:
        method = _SERVICE + "CreateToken"
        reply = await session.call(client, method, request, FederationTokenReply, "federation")
        click.echo(reply.target)

    session.run(target, work)


@command.command("join")
@_applicant_flags
@session.flags
@click.option(
    "--token-file",
    type=click.File("rb"),
    default="-",
    help="File with the output of `holdfast federation token`. Defaults to standard input.",
)
def join(target: ClusterTarget, token_file: Any, **opts: Any) -> None:
    """Join a federation under the name NAME.

    The coordinator can then place workloads in this cluster. For example:

    \b
      holdfast --context eu federation token | holdfast --context us federation join us
    """
    from holdfast.api.rpc.v1.federation_pb2 import FederationJoinRequest
    from holdfast.api.tls import tokens

    applicant = _applicant(opts)
    if token_file.isatty() and sys.stderr.isatty():
        text = click.prompt("Token", hide_input=True, err=True)
    else:
        text = tokens.from_file(token_file.read(_TARGET_CHARACTERS_MAX))
    if not text.strip():
        raise click.UsageError("the token is missing: pass the output of `federation token`")
    reply = _change(target, "Join", FederationJoinRequest(cluster=applicant, target=text))
    coordinator = reply.membership.coordinator
    joined = f'cluster "{reply.name}" joined the federation that "{coordinator}" coordinates'
    _report(reply, joined if reply.changed else _already_member(reply))


@command.command("leave")
@session.flags
@click.option(
    "--force",
    is_flag=True,
    help="Leave even if the coordinator cannot be reached, or if this cluster is the coordinator.",
)
def leave(target: ClusterTarget, force: bool) -> None:
    """Take this cluster out of its federation. Its workloads keep running."""
    from holdfast.api.rpc.v1.federation_pb2 import FederationLeaveRequest

    reply = _change(target, "Leave", FederationLeaveRequest(force=force))
    left = f'cluster "{reply.name}" left the federation'
    _report(reply, left if reply.changed else "this cluster is in no federation")


@command.command("takeover")
@session.flags
def takeover(target: ClusterTarget) -> None:
    """Make this cluster the coordinator. The previous one steps down when it learns of this."""
    from holdfast.api.rpc.v1.federation_pb2 import FederationTakeoverRequest

    reply = _change(target, "Takeover", FederationTakeoverRequest())
    when, epoch = "now" if reply.changed else "already", reply.membership.epoch
    _report(reply, f'cluster "{reply.name}" is {when} the coordinator (epoch {epoch})')


@command.command("remove")
@click.argument("name")
@session.connected
async def remove(client: Client, _target: ClusterTarget, name: str) -> None:
    """Remove the member NAME, whose workloads keep running. Run this in the coordinator."""
    local = local_member(await _members(client))
    if local is not None and local.metadata.name == name:
        message = f'"{name}" is this cluster: use `holdfast federation leave`'
        raise ApiError(Reason.BAD_REQUEST, message)
    await client.delete(RESOURCE, name)
    click.echo(f'cluster "{name}" removed from the federation')


@command.command("label")
@click.argument("name")
@click.argument("words", metavar="(KEY=VALUE | KEY-)...", nargs=-1, required=True)
@session.flags
def label(target: ClusterTarget, name: str, words: tuple[str, ...]) -> None:
    """Set or remove labels of the member NAME. Run this in the coordinator."""
    from holdfast.cli.commands.label import split

    others, changes = split(words)
    if others:
        raise click.UsageError(f'"{others[0]}" is neither KEY=VALUE nor KEY-')

    async def work(client: Client) -> None:
        patch = json.dumps({"metadata": {"labels": changes}}).encode()
        await client.patch(RESOURCE, name, "", "merge", patch)
        click.echo(f'cluster "{name}" labeled')

    session.run(target, work)


@command.command("list")
@session.connected
@click.option("--wide", is_flag=True, help="Also show endpoints and address ranges.")
@reports.flag
async def list_(client: Client, _target: ClusterTarget, wide: bool, as_json: bool) -> None:
    """List the members, as this cluster sees them."""
    from holdfast.api import kinds
    from holdfast.api.describe.table import KindTable, format_table

    members, now = await _members(client), time.time()
    if as_json:
        reports.print_items([reports.of_object(RESOURCE, member) for member in members])
        return
    if not members:
        click.echo("This cluster is in no federation.", err=True)
        return
    table = KindTable(kinds.by_resource(RESOURCE), wide=wide, show_labels=True)
    rows = [table.row(member, now) for member in members]
    click.echo("\n".join(format_table(table.header(), rows)))


async def _members(client: Client) -> list[FederationMember]:
    return (await client.list(RESOURCE)).objects

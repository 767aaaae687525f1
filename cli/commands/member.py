"""`holdfast member`: list, add, remove and promote control nodes, and transfer leadership."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.client import Client


POLL_INTERVAL_S = 0.2
"""The polling interval. No event announces that a control node has become reachable."""


@click.group("member")
def command() -> None:
    """Manage the control nodes. MEMBER is the name or ID of a control node."""


@command.command("list")
@session.connected
@reports.flag
async def list_(client: Client, _target: ClusterTarget, as_json: bool) -> None:
    """List the control nodes with their roles and replication progress."""
    from holdfast.api.describe.table import format_table
    from holdfast.cli import members

    found = await members.list_members(client)
    if as_json:
        reports.print_items([*map(members.to_json, found)])
        return
    rows = [
        [
            member.name,
            member.id,
            members.role(member),
            members.format_progress(member),
            member.peer or "-",
            ",".join(member.endpoints) or "-",
            member.version or "-",
        ]
        for member in found
    ]
    columns = ["NAME", "ID", "ROLE", "MATCHED", "PEER", "ENDPOINTS", "VERSION"]
    click.echo("\n".join(format_table(columns, rows)))


@command.command("add")
@session.connected
@duration_option("--ttl", default="1h", help="How long the token is valid.")
@click.option(
    "--print-join-command",
    is_flag=True,
    help="Print a `holdfast join` command, for a machine that has the Debian package.",
)
async def add(
    client: Client, _target: ClusterTarget, ttl: float, print_join_command: bool = False
) -> None:
    """Create a join token for one new control node, and print the command that uses it.

    The new member is a learner until it has caught up, and then becomes a voter. Keep the token
    secret: anyone who has it can add a control node, which holds all of the cluster's data.
    """
    from holdfast.cli import access, members

    await client.find_leader()
    # The port for join tokens is one above the port that the client uses.
    address_parts = client.address.rpartition(":")
    on_etcd = not any(member.peer for member in await members.list_members(client))
    store = "--store etcd://HOST:PORT,… " if on_etcd else ""
    token = await access.create_token(client, "a control node", int(ttl), uses=1, control=True)
    if print_join_command:
        click.echo(f"{await access.join_command(client, token)} --control")
        return
    click.echo(
        "run this on the new machine, with an address that the other members can reach:",
        err=True,
    )
    click.echo(
        f"holdfast control --data-dir /var/lib/holdfast/control {store}--listen ADDRESS "
        f"--join {token}@{address_parts[0]}:{int(address_parts[2]) + 1}"
    )


@command.command("remove")
@click.argument("member")
@session.flags
def remove(target: ClusterTarget, member: str) -> None:
    """Remove the control node with the name or ID MEMBER permanently, even if it is the leader.

    The command fails if the remaining control nodes would have no quorum. Afterwards, stop the
    removed control node and delete its data.
    """
    from holdfast.api.errors import ApiError, Reason
    from holdfast.cli import members, quorum

    endpoint = target.endpoint

    async def work(client: Client) -> None:
        if reason := await quorum.check_removal(client, endpoint, member):
            raise ApiError(Reason.CONFLICT, reason)
        removed = await members.remove(client, member)
        click.echo(f"control node {removed.name} removed")

    session.run(target, work)


@command.command("promote")
@click.argument("member")
@session.connected
async def promote(client: Client, _target: ClusterTarget, member: str) -> None:
    """Promote the learner with the name or ID MEMBER to a voter now.

    A learner that has caught up is promoted automatically.
    """
    from holdfast.cli import members

    promoted = await members.promote(client, member)
    click.echo(f"control node {promoted.name} is a voter now")


@command.command("transfer")
@click.argument("member")
@session.connected
async def transfer(client: Client, _target: ClusterTarget, member: str) -> None:
    """Transfer leadership to the control node with the name or ID MEMBER."""
    from holdfast.cli import members

    leader = await members.transfer_leadership(client, member)
    click.echo(f"control node {leader.name} is the leader now")


@command.command("wait")
@click.argument("names", metavar="[MEMBER...]", nargs=-1)
@session.flags
@click.option(
    "--spare",
    default="",
    metavar="MEMBER",
    help="Wait until this control node can be stopped safely.",
)
@duration_option(
    "--timeout", default="60s", help="How long to wait before giving up. 0s checks once."
)
def wait(target: ClusterTarget, names: tuple[str, ...], spare: str, timeout: float) -> None:
    """Wait until each control node named as MEMBER, or all of them, is a voter and responds.

    With --spare, wait until the cluster can tolerate stopping that control node, for example before
    maintenance.
    """
    from holdfast.api.errors import ApiError, Reason
    from holdfast.cli import quorum
    from holdfast.cli.progress import StatusLine

    if names and spare:
        raise click.UsageError("name control nodes or give --spare, not both")
    endpoint = target.endpoint

    async def work(client: Client) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout
        async with StatusLine("checking the control nodes") as progress:
            while reason := await quorum.check_members(client, endpoint, names, spare):
                if loop.time() >= deadline:
                    raise ApiError(Reason.TIMEOUT, reason)
                progress.text(reason)
                await asyncio.sleep(POLL_INTERVAL_S)

    session.run(target, work)

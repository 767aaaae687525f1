"""Client calls that list and change the control plane's members. Failures raise ApiError."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.cli.output import reports

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.rpc.v1 import cluster_pb2

_SERVICE = "/holdfast.api.rpc.v1.Cluster/"


async def remove(client: Client, member: str) -> cluster_pb2.Member:
    """Remove a control node permanently. `member` is its name or ID."""
    return await _change(client, "RemoveMember", member)


async def promote(client: Client, member: str) -> cluster_pb2.Member:
    """Promote a learner to a voter. `member` is its name or ID."""
    return await _change(client, "PromoteMember", member)


async def transfer_leadership(client: Client, member: str) -> cluster_pb2.Member:
    """Transfer leadership to a voter. `member` is its name or ID."""
    return await _change(client, "TransferLeadership", member)


async def list_members(client: Client) -> list[cluster_pb2.Member]:
    """Return all members sorted by name, as the leader sees them if there is one."""
    await client.find_leader()
    members = list((await client.status()).members)
    return sorted(members, key=lambda member: member.name)


async def _change(client: Client, method: str, member: str) -> cluster_pb2.Member:
    from holdfast.api.rpc.v1 import cluster_pb2

    request = cluster_pb2.MemberRequest(member=member)
    reply = await client.unary(_SERVICE + method, request, cluster_pb2.MemberReply.FromString)
    assert isinstance(reply, cluster_pb2.MemberReply)
    return reply.member


def role(member: cluster_pb2.Member) -> str:
    """Return "leader", "voter" or "learner"."""
    if member.leader:
        return "leader"
    return "voter" if member.voter else "learner"


def to_json(member: cluster_pb2.Member) -> dict[str, object]:
    """Return a member as an item of a report."""
    return reports.of_message(member) | {"role": role(member)}


def format_progress(member: cluster_pb2.Member) -> str:
    """Return how much of the Raft log a member has, or "-" if the leader did not report it."""
    return f"{member.matched * 100:.0f} %" if member.HasField("matched") else "-"

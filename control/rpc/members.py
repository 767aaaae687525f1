"""The administrative methods of the Cluster service that change control node membership.

A member is identified by its name or its hexadecimal ID. Each change is a single Raft log entry, so
it is atomic. A change that is not possible fails with a one-sentence reason.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from holdfast.api.errors import ApiError, Reason, not_leader
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.control.access import authorize
from holdfast.control.store.engine import NotLeaderError, StoreError, UnknownOutcomeError
from holdfast.control.store.replicated.members import (
    MemberRole,
    MemberStatus,
    RaftMember,
    successor,
)

MEMBERS = "members.holdfast.dev"
"""The pseudo-resource by which these calls are authorized. Members are not API objects."""


class ControlMembership(Protocol):
    """The membership operations of a store backend. A member is a control node."""

    @property
    def member(self) -> int:
        """This control node's own member ID."""

    def members(self) -> list[MemberStatus]:
        """Return the status of every member."""

    async def add_member(self, member: RaftMember) -> None: ...

    async def promote_member(self, member: int) -> None: ...

    async def remove_member(self, member: int) -> None: ...

    async def transfer(self, member: int) -> None:
        """Transfer leadership to the member with this ID."""


class MembersMethods:
    """Implements the gRPC methods RemoveMember, PromoteMember and TransferLeadership.

    `group` is the store backend that holds the list of members and carries out the changes.
    """

    def __init__(self, group: ControlMembership) -> None:
        self._group = group

    async def remove(self, request: wire.MemberRequest, identity: Identity) -> wire.MemberReply:
        """Remove a control node permanently.

        If the leader itself is removed, it first transfers leadership and redirects the caller to
        its successor, so that no election timeout is needed.
        """
        authorize(identity, "delete", MEMBERS, name=request.member)
        await self._transfer_if_leader(find(self._group.members(), request.member))
        return await self._change("delete", self._group.remove_member, request, identity)

    async def promote(self, request: wire.MemberRequest, identity: Identity) -> wire.MemberReply:
        """Promote a learner to a voter."""
        return await self._change("update", self._group.promote_member, request, identity)

    async def transfer(self, request: wire.MemberRequest, identity: Identity) -> wire.MemberReply:
        """Transfer leadership to a voter."""
        return await self._change("update", self._group.transfer, request, identity)

    async def _transfer_if_leader(self, departing: MemberStatus) -> None:
        """If the leaving member is the leader, transfer leadership and raise ApiError NotLeader."""
        chosen = successor(self._group.members())
        if departing.member.id != self._group.member or chosen is None:
            return
        leader = chosen.member
        try:
            await self._group.transfer(leader.id)
        except NotLeaderError:
            raise
        except StoreError:
            return  # remove it anyway; the others will hold an election
        raise not_leader(f'control node "{leader.name}" leads now', leader.endpoints)

    async def _change(
        self,
        verb: str,
        change: Callable[[int], Awaitable[None]],
        request: wire.MemberRequest,
        identity: Identity,
    ) -> wire.MemberReply:
        authorize(identity, verb, MEMBERS, name=request.member)
        target = find(self._group.members(), request.member)
        try:
            await change(target.member.id)
        except (NotLeaderError, UnknownOutcomeError):
            raise
        except StoreError as error:
            raise ApiError(Reason.CONFLICT, str(error), MEMBERS, request.member) from None
        status_by_id = {status.member.id: status for status in self._group.members()}
        return wire.MemberReply(member=to_message(status_by_id.get(target.member.id, target)))


def find(members: Sequence[MemberStatus], word: str) -> MemberStatus:
    """Return the member whose name or ID is `word`. Raises ApiError BadRequest or NotFound."""
    if not word:
        raise ApiError(Reason.BAD_REQUEST, "specify a control node by name or ID")
    for status in members:
        if word == status.member.name or word.lower() == id_text(status.member):
            return status
    names = ", ".join(status.member.name for status in members)
    message = f'there is no control node "{word}" in the cluster: its members are {names}'
    raise ApiError(Reason.NOT_FOUND, message, MEMBERS, word)


def id_text(member: RaftMember) -> str:
    """Return a member's ID in the hexadecimal form that users see."""
    return f"{member.id:016x}"


def to_message(status: MemberStatus) -> wire.Member:
    """Convert a member's status to its gRPC message."""
    member = status.member
    return wire.Member(
        id=id_text(member),
        name=member.name,
        endpoint=member.endpoints[0] if member.endpoints else "",
        leader=status.leads,
        voter=status.role is MemberRole.VOTER,
        peer=member.peer,
        endpoints=member.endpoints,
        matched=status.matched if status.matched >= 0 else None,
        version=status.release.version if status.release else "",
    )


def addresses(members: Sequence[MemberStatus]) -> tuple[str, ...]:
    """Return the distinct gRPC addresses of all control nodes.

    They are sorted by node name. Clients save the list in files, so its order must not change
    when another node becomes the leader.
    """
    ordered = sorted(members, key=lambda status: status.member.name)
    endpoints = [address for status in ordered for address in status.member.endpoints]
    return tuple(dict.fromkeys(endpoints))

"""Tells the control nodes and the nodes about a step of a rotation, and collects their answers."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.features.rotation import rotations
from holdfast.api.identity import for_member
from holdfast.api.objects import conditions
from holdfast.api.rpc.v1.rotation_pb2 import SyncAuthorityReply, SyncAuthorityRequest
from holdfast.api.rpc.v1.sessions_pb2 import RefreshCredentials
from holdfast.api.tls import keys
from holdfast.control.cluster.peers import CLOCK_SKEW_S
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.store.replicated.members import RaftMember

SYNC_TIMEOUT_S = 5.0
REQUESTS_PER_ROUND_MAX = 25
"""Each renewal costs the leader a few handshakes, a write and a new session."""


async def sync_members(
    manager: ControlManager, key_pem: bytes = b""
) -> dict[str, SyncAuthorityReply | None]:
    """Have every control node save the CA, and return their answers by name, or None for none."""
    ca, key = replace(manager.ca, clock=lambda: manager.clock() - CLOCK_SKEW_S), keys.new()
    pem = ca.issue_client(for_member(manager.group.member), key.public_key(), 2 * CLOCK_SKEW_S)
    cluster_id = manager.engine.status().cluster_id
    own = Endpoint((), ca.pem, pem, keys.to_pem(key), cluster_id=cluster_id, follows_restores=False)

    async def sync(member: RaftMember) -> SyncAuthorityReply | None:
        request = SyncAuthorityRequest(member=member.id, key_pem=key_pem)
        for address in member.endpoints:
            with contextlib.suppress(ApiError):
                async with Client.connect(replace(own, addresses=(address,))) as client:
                    reply: SyncAuthorityReply = await client.unary(
                        rotations.SYNC,
                        request,
                        SyncAuthorityReply.FromString,
                        timeout_s=SYNC_TIMEOUT_S,
                    )
                    return reply
        return None

    members = [status.member for status in manager.group.members()]
    replies = await asyncio.gather(*map(sync, members))
    return {member.name: reply for member, reply in zip(members, replies, strict=True)}


class NodeRefresher:
    """Has every node fulfill one request. A new leader asks again, and agents just confirm."""

    def __init__(self, manager: ControlManager, request: RefreshCredentials) -> None:
        self.request = request
        self._manager = manager
        self._confirmed: set[str] = set()
        self._asked_in: dict[str, int] = {}
        self._rounds = itertools.count(1)

    async def poll(self) -> tuple[list[str], list[str]]:
        """Ask the next nodes. Return those that should confirm soon, and those that cannot."""
        request, slices = self.request, Slices()
        pending, unable, sessions = [], [], []
        for entry in self._manager.cache.list("nodes"):
            await slices.pause()
            if (name := entry.key.name) in self._confirmed:
                continue
            if (session := self._manager.sessions.get(name)) is None:
                if conditions.is_true(entry.message.status.conditions, "Ready"):
                    pending.append(name)  # It reconnects after a renewal or an election.
                else:
                    unable.append(f"{name} (down)")
            elif session.refreshed.get(request.certificate) == request.revision:
                self._confirmed.add(name)
            else:
                pending.append(name)
                sessions.append(session)
        sessions.sort(key=lambda session: self._asked_in.get(session.node, 0))
        number = next(self._rounds)
        for session in sessions[:REQUESTS_PER_ROUND_MAX]:
            self._asked_in[session.node] = number
            session.request_refresh(request)
        return pending, unable

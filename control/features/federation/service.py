"""The Federation service: an administrator's changes of membership, and the other members' calls.

Every control node answers heartbeats, without flow control, so that neither an election nor a busy
API looks like an outage. The other methods run on the leader.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import federation
from holdfast.api.features.federation.rules import is_endpoint
from holdfast.api.identity import Identity, federation_member_name
from holdfast.api.rpc.v1 import federation_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access import authorize
from holdfast.control.access.authentication import bearer_token
from holdfast.control.access.join_limiter import JoinRateLimiter
from holdfast.control.features.federation import reports
from holdfast.control.features.federation.federation_tokens import MemberTokenVerifier
from holdfast.control.rpc.access import peer_identity
from holdfast.control.rpc.interceptors import (
    Authenticate,
    credentials_from_context,
    flow_controlled,
    leader_only,
    unary,
)
from holdfast.control.store.engine import Engine, StoreError

if TYPE_CHECKING:
    from holdfast.control.features.federation.membership import Membership
    from holdfast.control.rpc.leader_gate import LeaderView
    from holdfast.control.verbs.flowcontrol.controller import FlowController
    from holdfast.control.verbs.verbs import RequireLeader

NAME = "holdfast.api.rpc.v1.Federation"
RESOURCE = "federations.holdfast.dev"
"""The resource name by which calls are authorized. It is not an API object."""
BARRIER_S = 1.0
"""How long a heartbeat waits for a majority to confirm a report, before it answers without."""

log = structlog.get_logger()


class FederationService:
    """Implements holdfast.api.rpc.v1.Federation."""

    def __init__(
        self, membership: Membership, engine: Engine, leadership: Callable[[], LeaderView]
    ) -> None:
        self._membership = membership
        self._cluster = membership.cluster
        self._engine = engine
        self._leadership = leadership
        self._verifier = MemberTokenVerifier(self._cluster.cache, self._cluster.clock)
        self._attempts = JoinRateLimiter()
        self._revisions: list[int] = []  # of the members from which `_reports` were built
        self._reports: dict[bool, tuple[wire.FederationReport, bytes]] = {}

    def handler(
        self, authenticate: Authenticate, require: RequireLeader, flow_control: FlowController
    ) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        membership, authorized = self._membership, self._authorized
        methods: tuple[tuple[str, Any, Any], ...] = (
            ("Init", wire.FederationInitRequest, authorized(membership.init)),
            ("Join", wire.FederationJoinRequest, authorized(membership.join)),
            ("Leave", wire.FederationLeaveRequest, authorized(membership.leave)),
            ("Takeover", wire.FederationTakeoverRequest, authorized(membership.takeover)),
            ("CreateToken", wire.FederationTokenRequest, authorized(membership.create_token)),
            ("Depart", wire.FederationDepartRequest, self._depart),
        )
        handlers = {
            name: unary(
                f"Federation/{name}",
                authenticate,
                request,
                leader_only(require, flow_controlled(flow_control, method)),
            )
            for name, request, method in methods
        }
        admit = leader_only(require, self._admit)  # It limits failed attempts by itself.
        handlers["Admit"] = unary(
            "Federation/Admit", peer_identity, wire.FederationAdmitRequest, admit
        )
        handlers["Heartbeat"] = unary(
            "Federation/Heartbeat", _token, wire.FederationHeartbeatRequest, self._heartbeat
        )
        return ServiceHandler(NAME, handlers)

    def _authorized(
        self, method: Callable[[Any], Awaitable[Any]]
    ) -> Callable[[Any, Identity], Awaitable[Any]]:
        async def handle(request: Any, identity: Identity) -> Any:
            authorize(identity, "update", RESOURCE, view=self._cluster.cache)
            return await method(request)

        return handle

    async def _admit(
        self, request: wire.FederationAdmitRequest, caller: Identity
    ) -> wire.FederationReport:
        """Check the token first, so that a caller without a valid one learns nothing."""
        host, now = caller.name, self._cluster.clock()
        if wait_s := self._attempts.wait_s(host, now):
            message = f"too many failed joins: try again in {wait_s} s"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=wait_s)
        try:
            token, _ = self._membership.join_tokens.check(
                request.token_id, request.token_secret, federation=True
            )
        except ApiError:
            self._attempts.record_failure(host, now)
            log.warning("federation join refused", host=host, token_id=request.token_id[:6])
            raise
        report = await self._membership.admit(request, may_coordinate=token.may_coordinate)
        log.info("cluster joined", member=request.member.metadata.name, token_id=token.id)
        return report

    async def _depart(
        self, request: wire.FederationDepartRequest, identity: Identity
    ) -> wire.FederationReply:
        name = federation_member_name(identity)
        if not name or identity.impersonator:
            raise ApiError(Reason.FORBIDDEN, "only a member of the federation can depart from it")
        await self._membership.depart(name, request)
        return wire.FederationReply()

    async def _heartbeat(
        self, request: wire.FederationHeartbeatRequest, token: str
    ) -> wire.FederationHeartbeatReply:
        """Answer a member, or a cluster that was one and must learn that it has been removed."""
        name, reply = self._verifier.listed_member(token), wire.FederationHeartbeatReply()
        if self._leadership().leader and self._report(bool(name))[1] != request.digest:
            # An outdated list could make the caller drop a member, or leave.
            with contextlib.suppress(StoreError, TimeoutError):
                await asyncio.wait_for(self._engine.barrier(), BARRIER_S)
                name = self._verifier.listed_member(token)
                report, reply.digest = self._report(bool(name))
                reply.report.CopyFrom(report)
        view = self._leadership()
        reply.has_leader, reply.leads, reply.listed = bool(view.leader), view.leads, bool(name)
        if name and self._membership.runner is not None:
            endpoints = filter(is_endpoint, request.endpoints[: federation.ENDPOINTS_MAX])
            self._membership.runner.on_announced(name, tuple(endpoints))
        return reply

    def _report(self, with_members: bool) -> tuple[wire.FederationReport, bytes]:
        """Return this cluster's report and its digest."""
        if (revisions := [entry.revision for entry in self._cluster.entries()]) != self._revisions:
            self._revisions, self._reports = revisions, {}
        if with_members not in self._reports:
            report = reports.report_of(self._cluster.members(), self._cluster.cluster_id())
            if not with_members:
                report.ClearField("members")
            digest = hashlib.sha256(report.SerializeToString(deterministic=True)).digest()
            self._reports[with_members] = report, digest
        return self._reports[with_members]


async def _token(context: ServerCall) -> str:
    return bearer_token(credentials_from_context(context))

"""The Sessions service: the streams that node agents open. `control.sessions` does the work.

`Open` is an agent's session, its one long-lived stream to the leader. `Dial` is an extra stream
that the agent opens when the leader asks it to, as for logs or exec.

Writes sent over a session are handled like a Resources.Batch call. Each batch is authenticated and
authorized again, because a session can outlive the node's certificate.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import cast

from holdfast.api.errors import ApiError, Reason
from holdfast.api.grpc_status import status_bytes
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.rpc.interceptors import Authenticate, bidirectional_handler, unary
from holdfast.control.sessions.session import PolicyChecker, never_wait
from holdfast.control.sessions.sessions import NodeSessions
from holdfast.control.sessions.streams import CancellableStream, StreamBroker
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.verbs import RequireLeader, always_leader
from holdfast.system.network import ip_families

NAME = "holdfast.api.rpc.v1.Sessions"


Batch = Callable[[resources_pb2.BatchRequest, Identity], Awaitable[resources_pb2.BatchReply]]


class SessionsService:
    """Implements holdfast.api.rpc.v1.Sessions."""

    def __init__(
        self,
        sessions: NodeSessions,
        streams: StreamBroker,
        authenticate: Authenticate,
        batch: Batch,
        require: RequireLeader = always_leader,
        check_policies: PolicyChecker = never_wait,
    ) -> None:
        """`batch` performs Resources.Batch.

        `require` raises ApiError unless this control node is the leader. `check_policies` tells an
        agent whether a pod must wait for its NetworkPolicies before it starts.
        """
        self._require = require
        self._sessions = sessions
        self._batch = batch
        self._check_policies = check_policies
        self._streams = streams
        self._authenticate = authenticate

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        authenticate = self._authenticate
        handlers = {
            "Open": bidirectional_handler(
                "Sessions/Open", authenticate, wire.NodeMessage, self._open
            ),
            "Dial": bidirectional_handler("Sessions/Dial", authenticate, wire.Frame, self._dial),
            "ReportClone": unary(
                "Sessions/ReportClone", self._caller, wire.CloneReport, self._report_clone
            ),
        }
        return ServiceHandler(NAME, handlers)

    async def _caller(self, context: ServerCall) -> tuple[Identity, str]:
        return await self._authenticate(context), _source_address(context)

    async def _report_clone(
        self, report: wire.CloneReport, caller: tuple[Identity, str]
    ) -> wire.CloneReportReply:
        identity, source = caller
        if not identity.node:
            raise ApiError(Reason.FORBIDDEN, f'"{identity.name}" is not a node')
        await self._require()
        self._sessions.report_clone(identity.node, report.address, source)
        return wire.CloneReportReply()

    async def _dial(self, identity: Identity, context: ServerCall) -> None:
        await self._streams.serve_dial(identity, cast(CancellableStream, context))

    async def _open(self, identity: Identity, context: ServerCall) -> None:
        async def commit(writes: wire.Writes) -> wire.ControlMessage:
            """Commit a batch from the agent. Return its reply, or its error in `refusal`."""
            caller = await self._authenticate(context)  # an error here ends the session
            reply = wire.ControlMessage()
            reply.written.number = writes.number
            try:
                reply.written.reply.MergeFrom(await self._batch(writes.batch, caller))
            except Exception as error:
                reply.written.refusal = status_bytes(to_api_error("Sessions/Open", error))
            return reply

        await self._require()
        source = _source_address(context)
        await self._sessions.serve(identity, context, commit, self._check_policies, source)


def _source_address(context: ServerCall) -> str:
    return ip_families.host_of(context.peer().partition(":")[2])

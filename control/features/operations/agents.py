"""Asks a node agent for the result of an Operation in one pod, and audits the execution."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Protocol
from urllib.parse import urlencode

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.operations import operations
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.audit import recording

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation
    from holdfast.control.audit.auditor import Auditor
    from holdfast.control.sessions.streams import DialBackStream

OPERATION_ANNOTATION = "holdfast.dev/operation"
RESULT_ANNOTATION = "holdfast.dev/operation-result"
"""The annotations of an execution's audit event."""


class StreamOpener(Protocol):
    """Opens streams to nodes, as `StreamBroker` does."""

    async def open(self, node: str, ticket: wire.Ticket) -> DialBackStream: ...


class OperationAgents:
    """The way to the node agents. `auditor` is None if auditing is off."""

    def __init__(self, streams: StreamOpener, auditor: Auditor | None) -> None:
        self._streams = streams
        self._auditor = auditor

    async def call(self, node: str, request: wire.OperationRequest) -> wire.OperationReply:
        """Send the request and wait for the reply. Raises ApiError, whether or not it arrived."""
        stream = await self._streams.open(node, wire.Ticket(operation=request))
        try:
            frame = await stream.read()
        finally:
            stream.finish()
        if frame is not None:
            with contextlib.suppress(DecodeError):
                return wire.OperationReply.FromString(frame.data)
        raise ApiError(Reason.UNAVAILABLE, f'node "{node}" sent no result')

    @contextlib.contextmanager
    def audited(self, operation: Operation, request: wire.ExecRequest) -> Iterator[None]:
        """Audit the current task as the creator's request to exec in the pod."""
        if self._auditor is None:
            yield
            return
        query = [("container", request.container), *(("command", word) for word in request.command)]
        context = self._auditor.open(
            f"/api/v1/namespaces/{request.namespace}/pods/{request.pod}/exec?{urlencode(query)}",
            caller=operations.creator(operation),
            agent="holdfast-operation",
            annotations=((OPERATION_ANNOTATION, operation.metadata.name),),
        )
        recording.record_request("create", request, "exec")
        try:
            yield
        finally:
            context.end()

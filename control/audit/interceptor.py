"""The gRPC interceptor that opens an audit context for each call and completes it at the end."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

import grpc

from holdfast.control.audit.auditor import Auditor
from holdfast.control.audit.policy import RequestAuditConfig
from holdfast.control.audit.recording import AuditContext

Context = grpc.aio.ServicerContext[Any, Any]
_NODE_STREAMS = tuple(
    f"/holdfast.api.rpc.v1.{name}/"
    for name in ("Sessions", "Policies", "Gateways", "GatewayTraffic", "KubeletRelay")
)
"""The services over which nodes keep their long-lived streams to the control node.

These streams are not audited. The writes sent over them are audited individually.
"""
_HEARTBEATS = ("/holdfast.api.rpc.v1.Federation/Heartbeat", "/holdfast.api.rpc.v1.Machines/Report")
"""Not audited, because the members of a federation and all machines call them all the time."""


def with_auditing(
    handlers: list[grpc.GenericRpcHandler], auditor: Auditor | None
) -> list[grpc.GenericRpcHandler]:
    """Wrap the services for auditing, or return them unchanged if `auditor` is None."""
    return handlers if auditor is None else [_Audited(handler, auditor) for handler in handlers]


class _Audited(grpc.GenericRpcHandler):
    """A gRPC service whose methods each run inside an audit context."""

    def __init__(self, inner: grpc.GenericRpcHandler, auditor: Auditor) -> None:
        self._inner = inner
        self._auditor = auditor

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        handler: Any = self._inner.service(details)
        if handler is None:
            return None
        path = str(details.method)

        def open_context(context: Context) -> AuditContext:
            user_agent = next(
                (v for k, v in context.invocation_metadata() or () if k == _USER_AGENT_HEADER), ""
            )
            call = self._auditor.open(path, address=_address(context.peer()), agent=str(user_agent))
            if path.startswith(_NODE_STREAMS) or path in _HEARTBEATS:
                call.audit_config = RequestAuditConfig()  # The default level logs nothing.
            return call

        if handler.unary_unary is not None:
            return handler._replace(unary_unary=_wrap_coroutine(handler.unary_unary, open_context))
        if handler.unary_stream is not None:
            return handler._replace(
                unary_stream=_wrap_streaming(handler.unary_stream, open_context)
            )
        return handler._replace(stream_stream=_wrap_coroutine(handler.stream_stream, open_context))


_USER_AGENT_HEADER = "user-agent"
_OpenAuditContext = Callable[[Context], AuditContext]


def _address(peer: str) -> str:
    """Return the IP address of a gRPC peer string such as "ipv4:10.0.0.1:4242"."""
    return peer.partition(":")[2].rpartition(":")[0].strip("[]")


def _wrap_coroutine(
    method: Callable[[Any, Context], Any], open_audit_context: _OpenAuditContext
) -> Callable[[Any, Context], Any]:
    """Wrap a method that is a coroutine. Bidirectional streaming methods are coroutines too."""

    async def handle(request: Any, context: Context) -> Any:
        call = open_audit_context(context)
        try:
            return await method(request, context)
        finally:
            call.end()

    return handle


def _wrap_streaming(
    method: Callable[[Any, Context], AsyncIterator[bytes]], open_audit_context: _OpenAuditContext
) -> Callable[[Any, Context], AsyncIterator[bytes]]:
    """Wrap a server-streaming method, which is an async generator."""

    async def handle(request: Any, context: Context) -> AsyncIterator[bytes]:
        call = open_audit_context(context)
        try:
            async for reply in method(request, context):
                yield reply
        finally:
            call.end()

    return handle

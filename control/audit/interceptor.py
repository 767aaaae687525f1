"""The gRPC interceptor that opens an audit context for each call and completes it at the end."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

from holdfast.api.transport.handlers import MethodFunction, MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.audit.auditor import Auditor
from holdfast.control.audit.policy import RequestAuditConfig
from holdfast.control.audit.recording import AuditContext

_NODE_STREAMS = tuple(
    f"/holdfast.api.rpc.v1.{name}/"
    for name in ("Sessions", "Policies", "Gateways", "GatewayTraffic", "KubeletRelay")
)
"""The services over which nodes keep their long-lived streams to the control node.

These streams are not audited. The writes sent over them are audited individually.
"""
_HEARTBEATS = ("/holdfast.api.rpc.v1.Federation/Heartbeat", "/holdfast.api.rpc.v1.Machines/Report")
"""Not audited, because the members of a federation and all machines call them all the time."""


def with_auditing(handlers: list[ServiceHandler], auditor: Auditor | None) -> list[ServiceHandler]:
    """Wrap the services for auditing, or return them unchanged if `auditor` is None."""
    if auditor is None:
        return handlers
    return [handler.intercepted(partial(_audited, auditor)) for handler in handlers]


def _audited(auditor: Auditor, path: str, handler: MethodHandler) -> MethodFunction:
    """Return a function that runs the method inside an audit context."""

    def open_context(context: ServerCall) -> AuditContext:
        user_agent = next(
            (v for k, v in context.invocation_metadata() if k == _USER_AGENT_HEADER), ""
        )
        call = auditor.open(path, address=_address(context.peer()), agent=str(user_agent))
        if path.startswith(_NODE_STREAMS) or path in _HEARTBEATS:
            call.audit_config = RequestAuditConfig()  # The default level logs nothing.
        return call

    if handler.response_streaming and not handler.request_streaming:
        return _wrap_streaming(handler.function, open_context)
    return _wrap_coroutine(handler.function, open_context)


_USER_AGENT_HEADER = "user-agent"
_OpenAuditContext = Callable[[ServerCall], AuditContext]


def _address(peer: str) -> str:
    """Return the IP address of a gRPC peer string such as "ipv4:10.0.0.1:4242"."""
    return peer.partition(":")[2].rpartition(":")[0].strip("[]")


def _wrap_coroutine(
    method: Callable[[Any, ServerCall], Any], open_audit_context: _OpenAuditContext
) -> Callable[[Any, ServerCall], Any]:
    """Wrap a method that is a coroutine. Bidirectional streaming methods are coroutines too."""

    async def handle(request: Any, context: ServerCall) -> Any:
        call = open_audit_context(context)
        try:
            return await method(request, context)
        finally:
            call.end()

    return handle


def _wrap_streaming(
    method: Callable[[Any, ServerCall], AsyncIterator[bytes]], open_audit_context: _OpenAuditContext
) -> Callable[[Any, ServerCall], AsyncIterator[bytes]]:
    """Wrap a server-streaming method, which is an async generator."""

    async def handle(request: Any, context: ServerCall) -> AsyncIterator[bytes]:
        call = open_audit_context(context)
        try:
            async for reply in method(request, context):
                yield reply
        finally:
            call.end()

    return handle

"""The interceptors around every gRPC method: decoding, authentication and error mapping.

`unary`, `streaming_handler` and `bidirectional_handler` build the handlers of a service's methods.
Requests arrive as bytes and are decoded here, so that a malformed one is reported like any other
bad input. Every exception becomes an ApiError and then a gRPC status. `leader_only` wraps methods
that only the leader may run, and `flow_controlled` those that are subject to flow control.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, NoReturn, TypeVar

import grpc
from google.protobuf.message import DecodeError, Message

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.tls.assertion import METADATA_KEY
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.values import traceparent
from holdfast.control.access import RequestCredentials
from holdfast.control.access.impersonation import PREFIX
from holdfast.control.access.long_running import AccessMonitor
from holdfast.control.audit import recording
from holdfast.control.trace_context import continue_trace
from holdfast.control.verbs.errors import to_api_error
from holdfast.control.verbs.flowcontrol.controller import (
    AttributesFunction,
    FlowController,
    no_resource,
)
from holdfast.control.verbs.verbs import RequireLeader

Context = grpc.aio.ServicerContext[Any, Any]
Authenticate = Callable[[Context], Awaitable[Identity]]
Reply = TypeVar("Reply")
CallerInfo = TypeVar("CallerInfo")


def credentials_from_context(context: Context) -> RequestCredentials:
    """Return the credentials that the caller presented."""
    peer_certificates = context.auth_context().get("x509_pem_cert")
    authorization = None
    impersonation: tuple[tuple[str, str], ...] = ()
    # METADATA_KEY is the authorization header, and PREFIX starts the impersonation headers.
    for key, value in context.invocation_metadata() or ():
        if key == METADATA_KEY or key.startswith(PREFIX):
            text = value if isinstance(value, str) else value.decode(errors="replace")
            if key != METADATA_KEY:
                impersonation += ((key, text),)
            elif authorization is None:
                authorization = text
    return RequestCredentials(
        next(iter(peer_certificates)) if peer_certificates else None,
        authorization,
        context.peer(),
        impersonation,
    )


def context_authenticator(
    authenticate: Callable[[RequestCredentials], Awaitable[Identity]],
) -> Authenticate:
    """Adapt a function that authenticates credentials so that it takes a gRPC context."""
    return lambda context: authenticate(credentials_from_context(context))


def unary(
    name: str,
    authenticate: Callable[[Context], Awaitable[CallerInfo]],
    request_type: type[Message],
    method: Callable[[Any, CallerInfo], Awaitable[Message]],
) -> grpc.RpcMethodHandler[Any, Any]:
    """Return a handler for `method(request, identity)`.

    `name`, like "Resources/Get", is for logs.
    """
    decode = request_decoder(request_type)

    async def handle(data: bytes, context: Context) -> bytes:
        try:
            request, identity = decode(data), await authenticate(context)
            for key, value in context.invocation_metadata() or ():
                if key == traceparent.HEADER:
                    with continue_trace(str(value)):
                        return (await method(request, identity)).SerializeToString()
            return (await method(request, identity)).SerializeToString()
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return grpc.unary_unary_rpc_method_handler(handle)


def streaming_handler(
    name: str,
    authenticate: Authenticate,
    request_type: type[Message],
    method: Callable[..., AsyncIterator[bytes]],
    *,
    sends_directly: bool = False,
) -> grpc.RpcMethodHandler[Any, Any]:
    """Return a handler for a generator `method(request, identity, reauthenticate)`.

    The generator yields serialized replies. It can call `reauthenticate()`, because a stream may
    outlive the caller's certificate. With `sends_directly`, it also gets a fourth argument: the
    call's `write_now` method, or None if the transport has none.
    """
    decode = request_decoder(request_type)

    async def handle(data: bytes, context: Context) -> AsyncIterator[bytes]:
        try:
            identity = await authenticate(context)
            arguments: list[Any] = [decode(data), identity, lambda: authenticate(context)]
            if sends_directly:
                arguments.append(getattr(context, "write_now", None))  # grpc.aio has none
            async for reply in method(*arguments):
                yield reply
                del reply  # An idle watch would keep it.
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return grpc.unary_stream_rpc_method_handler(handle)


def bidirectional_handler(
    name: str,
    authenticate: Authenticate,
    message_type: type[Message],
    method: Callable[[Identity, Context], Awaitable[None]],
) -> grpc.RpcMethodHandler[Any, Any]:
    """Return a handler for `method(identity, stream)`, which reads and writes the stream itself."""

    async def handle(_requests: Any, context: Context) -> None:
        try:
            await method(await authenticate(context), context)
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return grpc.stream_stream_rpc_method_handler(
        handle,
        request_deserializer=request_decoder(message_type),
        response_serializer=lambda message: message.SerializeToString(),
    )


async def _abort(context: Context, name: str, error: Exception) -> NoReturn:
    api_error = to_api_error(name, error)
    recording.record_error(api_error)
    try:
        await grpc_status.abort(context, api_error)
    except grpc.aio.AbortError as abort:
        raise abort from api_error  # `request_meter` reads the cause


def leader_only(
    require: RequireLeader, method: Callable[[Any, CallerInfo], Awaitable[Reply]]
) -> Callable[[Any, CallerInfo], Awaitable[Reply]]:
    """Wrap a method so that it fails with NotLeader unless this control node is the leader."""

    async def handle(request: Any, identity: CallerInfo) -> Reply:
        """Run the method after the leader check."""
        await require()
        return await method(request, identity)

    return handle


def one_seat(_request: Any) -> int:
    """Return the cost of an ordinary request in seats, flow control's unit of concurrency."""
    return 1


def flow_controlled(
    flow_control: FlowController,
    method: Callable[[Any, Identity], Awaitable[Reply]],
    seats: Callable[[Any], int] = one_seat,
    attributes: AttributesFunction = no_resource,
) -> Callable[[Any, Identity], Awaitable[Reply]]:
    """Wrap a method so that it waits for flow control. `seats` returns the cost of a request."""

    async def handle(request: Any, identity: Identity) -> Reply:
        """Run the method while holding its seats."""
        with await flow_control.acquire(identity, seats(request), attributes, request):
            return await method(request, identity)

    return handle


def request_decoder(message_type: type[Message]) -> Callable[[bytes], Any]:
    """Return a decoder for a request type. It raises ApiError BadRequest for malformed bytes."""

    def read(data: bytes) -> Message:
        try:
            return message_type.FromString(data)
        except DecodeError:
            name = message_type.DESCRIPTOR.name
            text = f"the request is malformed: its {len(data)} bytes are not a valid {name}"
            raise ApiError(Reason.BAD_REQUEST, text) from None

    return read


def with_access_monitor(
    handlers: list[grpc.GenericRpcHandler], monitor: AccessMonitor
) -> list[grpc.GenericRpcHandler]:
    """Wrap the services so that `monitor` ends the streaming calls whose access is revoked."""
    return [_Monitored(handler, monitor) for handler in handlers]


class _Monitored(grpc.GenericRpcHandler):
    def __init__(self, inner: grpc.GenericRpcHandler, monitor: AccessMonitor) -> None:
        self._inner = inner
        self._monitor = monitor

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        handler: Any = self._inner.service(details)
        if handler is None or not handler.response_streaming:
            return handler
        if handler.request_streaming:
            return handler._replace(stream_stream=partial(self._start, handler.stream_stream))
        return handler._replace(unary_stream=partial(self._start, handler.unary_stream))

    def _start(
        self, method: Callable[[object, ServerCall], object], request: object, call: ServerCall
    ) -> object:
        """Return the method's own coroutine or generator, so that no reply passes through here."""
        assert call.task is not None, "the transport calls a method in the call's task"
        monitored = self._monitor.open(lambda error: call.end(*grpc_status.from_error(error)))
        call.task.add_done_callback(lambda _: self._monitor.close(monitored))
        return method(request, call)

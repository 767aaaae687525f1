"""The interceptors around every gRPC method: decoding, authentication and error mapping.

`unary` and the functions that end in `_handler` build the handlers of a service's methods.
Requests arrive as bytes and are decoded here, so that a malformed one is reported like any other
bad input. Every exception becomes an ApiError and then a gRPC status. `leader_only` wraps methods
that only the leader may run, and `flow_controlled` those that are subject to flow control.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any, NoReturn, TypeVar

from google.protobuf.message import DecodeError, Message

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.tls.assertion import METADATA_KEY
from holdfast.api.transport.handlers import MethodFunction, MethodHandler, ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import AbortError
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

Authenticate = Callable[[ServerCall], Awaitable[Identity]]
Reply = TypeVar("Reply")
CallerInfo = TypeVar("CallerInfo")


def credentials_from_context(context: ServerCall) -> RequestCredentials:
    """Return the credentials that the caller presented."""
    peer_certificates = context.auth_context().get("x509_pem_cert")
    authorization = None
    impersonation: tuple[tuple[str, str], ...] = ()
    # METADATA_KEY is the authorization header, and PREFIX starts the impersonation headers.
    for key, value in context.invocation_metadata():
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
    authenticate: Callable[[ServerCall], Awaitable[CallerInfo]],
    request_type: type[Message],
    method: Callable[[Any, CallerInfo], Awaitable[Message]],
) -> MethodHandler:
    """Return a handler for `method(request, identity)`.

    `name`, like "Resources/Get", is for logs.
    """
    decode = request_decoder(request_type)

    async def handle(data: bytes, context: ServerCall) -> bytes:
        try:
            request, identity = decode(data), await authenticate(context)
            for key, value in context.invocation_metadata():
                if key == traceparent.HEADER:
                    with continue_trace(str(value)):
                        return (await method(request, identity)).SerializeToString()
            return (await method(request, identity)).SerializeToString()
        except AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return MethodHandler.unary_unary(handle)


def streaming_handler(
    name: str,
    authenticate: Authenticate,
    request_type: type[Message],
    method: Callable[..., AsyncIterator[bytes]],
    *,
    sends_directly: bool = False,
) -> MethodHandler:
    """Return a handler for a generator `method(request, identity, reauthenticate)`.

    The generator yields serialized replies. It can call `reauthenticate()`, because a stream may
    outlive the caller's certificate. With `sends_directly`, it also gets a fourth argument: the
    call's `write_now` method.
    """
    decode = request_decoder(request_type)

    async def handle(data: bytes, context: ServerCall) -> AsyncIterator[bytes]:
        try:
            identity = await authenticate(context)
            arguments: list[Any] = [decode(data), identity, lambda: authenticate(context)]
            if sends_directly:
                arguments.append(context.write_now)
            async for reply in method(*arguments):
                yield reply
                del reply  # An idle watch would keep it.
        except AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return MethodHandler.unary_stream(handle)


def bidirectional_handler(
    name: str,
    authenticate: Authenticate,
    message_type: type[Message],
    method: Callable[[Identity, ServerCall], Awaitable[None]],
) -> MethodHandler:
    """Return a handler for `method(identity, stream)`, which reads and writes the stream itself."""

    async def handle(_requests: Any, context: ServerCall) -> None:
        try:
            await method(await authenticate(context), context)
        except AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return MethodHandler.stream_stream(
        handle,
        decode=request_decoder(message_type),
        encode=lambda message: message.SerializeToString(),
    )


def client_streaming_handler(
    name: str,
    authenticate: Authenticate,
    request_type: type[Message],
    method: Callable[[AsyncIterator[Any], Identity], Awaitable[Message]],
) -> MethodHandler:
    """Return a handler for `method(requests, identity)`, whose request arrives in parts."""

    async def handle(requests: AsyncIterator[Message], context: ServerCall) -> bytes:
        try:
            return (await method(requests, await authenticate(context))).SerializeToString()
        except AbortError:
            raise
        except Exception as error:
            await _abort(context, name, error)

    return MethodHandler.stream_unary(handle, decode=request_decoder(request_type))


async def _abort(context: ServerCall, name: str, error: Exception) -> NoReturn:
    api_error = to_api_error(name, error)
    recording.record_error(api_error)
    try:
        await grpc_status.abort(context, api_error)
    except AbortError as abort:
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
    handlers: list[ServiceHandler], monitor: AccessMonitor
) -> list[ServiceHandler]:
    """Wrap the services so that `monitor` ends the streaming calls whose access is revoked."""
    return [handler.intercepted(partial(_monitored, monitor)) for handler in handlers]


def _monitored(monitor: AccessMonitor, _path: str, handler: MethodHandler) -> MethodFunction:
    def start(request: object, call: ServerCall) -> object:
        """Return the method's own coroutine or generator, so that no reply passes through here."""
        assert call.task is not None, "the transport calls a method in the call's task"
        monitored = monitor.open(lambda error: call.end(*grpc_status.from_error(error)))
        call.task.add_done_callback(lambda _: monitor.close(monitored))
        return handler.function(request, call)

    return start if handler.response_streaming else handler.function

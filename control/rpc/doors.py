"""What stands before every method: what is asked, who asks, and what a failure looks like.

`unary`, `streaming` and `two_way` make the handlers of a service's methods. Requests come in as
bytes and are read here, so that one that is no message gets an answer like any other bad input.
Whatever goes wrong becomes an ApiError (`verbs.refusal`), and that a status. What only the leader
may do has `led_by` before it, what users may ask for too often `in_turn`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, NoReturn, TypeVar

import grpc
from google.protobuf.message import DecodeError, Message

from holdfast.api import wire
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.tls.assertion import METADATA_KEY
from holdfast.control.access import Proof
from holdfast.control.access.impersonation import PREFIX
from holdfast.control.audit import calls
from holdfast.control.verbs.fairness.turns import About, Turns, no_resource
from holdfast.control.verbs.refusals import refusal
from holdfast.control.verbs.verbs import Require

Context = grpc.aio.ServicerContext[Any, Any]
Authenticate = Callable[[Context], Awaitable[Identity]]
Reply = TypeVar("Reply")


def proof_of(context: Context) -> Proof:
    """What the caller of a method shows."""
    peer = context.auth_context().get("x509_pem_cert")
    header = None
    acting_as: tuple[tuple[str, str], ...] = ()
    for key, value in context.invocation_metadata() or ():
        if key == METADATA_KEY or key.startswith(PREFIX):
            text = value if isinstance(value, str) else value.decode(errors="replace")
            if key != METADATA_KEY:
                acting_as += ((key, text),)
            elif header is None:
                header = text
    return Proof(next(iter(peer)) if peer else None, header, context.peer(), acting_as)


def by_proof(authenticate: Callable[[Proof], Awaitable[Identity]]) -> Authenticate:
    """How the services find out who calls."""
    return lambda context: authenticate(proof_of(context))


def unary(
    name: str,
    authenticate: Authenticate,
    request_type: type[Message],
    method: Callable[[Any, Identity], Awaitable[Message]],
) -> grpc.RpcMethodHandler[Any, Any]:
    """A handler for `method(request, identity)`. name: "Resources/Get", for the log."""
    read = reader(request_type)

    async def handle(data: bytes, context: Context) -> bytes:
        try:
            reply = await method(read(data), await authenticate(context))
            return reply.SerializeToString()
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _refuse(context, name, error)

    return grpc.unary_unary_rpc_method_handler(handle)


def streaming(
    name: str,
    authenticate: Authenticate,
    request_type: type[Message],
    method: Callable[..., AsyncIterator[bytes]],
) -> grpc.RpcMethodHandler[Any, Any]:
    """A handler for a generator `method(request, identity, again)` of serialized replies;
    `again()` authenticates once more, because a stream outlives certificates."""
    read = reader(request_type)

    async def handle(data: bytes, context: Context) -> AsyncIterator[bytes]:
        try:
            identity = await authenticate(context)
            async for reply in method(read(data), identity, lambda: authenticate(context)):
                yield reply
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _refuse(context, name, error)

    return grpc.unary_stream_rpc_method_handler(handle)


def two_way(
    name: str,
    authenticate: Authenticate,
    message_type: type[Message],
    method: Callable[[Identity, Context], Awaitable[None]],
) -> grpc.RpcMethodHandler[Any, Any]:
    """A handler for `method(identity, stream)`, which reads and writes the stream itself."""

    async def handle(_requests: Any, context: Context) -> None:
        try:
            await method(await authenticate(context), context)
        except grpc.aio.AbortError:
            raise
        except Exception as error:
            await _refuse(context, name, error)

    return grpc.stream_stream_rpc_method_handler(
        handle,
        request_deserializer=reader(message_type),
        response_serializer=lambda message: message.SerializeToString(),
    )


async def _refuse(context: Context, name: str, error: Exception) -> NoReturn:
    told = refusal(name, error)
    calls.refused(told)
    await wire.abort(context, told)


def led_by(
    require: Require, method: Callable[[Any, Identity], Awaitable[Reply]]
) -> Callable[[Any, Identity], Awaitable[Reply]]:
    """The method, refused with NotLeader where another control node leads."""

    async def led(request: Any, identity: Identity) -> Reply:
        await require()
        return await method(request, identity)

    return led


def one(_request: Any) -> int:
    """What most requests count."""
    return 1


def in_turn(
    turns: Turns, method: Callable[[Any, Identity], Awaitable[Reply]],
    seats: Callable[[Any], int] = one, about: About = no_resource,
) -> Callable[[Any, Identity], Awaitable[Reply]]:  # fmt: skip
    """The method, done when it is the caller's turn. seats: what a request counts."""

    async def done(request: Any, identity: Identity) -> Reply:
        with await turns.take(identity, seats(request), about, request):
            return await method(request, identity)

    return done


def reader(message_type: type[Message]) -> Callable[[bytes], Any]:
    """How a request is read. It raises ApiError BadRequest for bytes that are no such message."""

    def read(data: bytes) -> Message:
        try:
            return message_type.FromString(data)
        except DecodeError:
            name = message_type.DESCRIPTOR.name
            text = f"the request is malformed: its {len(data)} bytes are no {name}"
            raise ApiError(Reason.BAD_REQUEST, text) from None

    return read

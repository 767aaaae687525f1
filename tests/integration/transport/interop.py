"""The server for gRPC's interoperability tests (grpc.testing.TestService).

Its message classes are built here, with only the fields that the test cases use.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from holdfast.api.transport.handlers import MethodHandler, ServiceHandler
from holdfast.api.transport.status import StatusCode

_Field = descriptor_pb2.FieldDescriptorProto
_INT, _TEXT, _BYTES = _Field.TYPE_INT32, _Field.TYPE_STRING, _Field.TYPE_BYTES
_MESSAGES: dict[str, dict[str, tuple[int, int | str]]] = {
    "Empty": {},
    "Payload": {"body": (2, _BYTES)},
    "EchoStatus": {"code": (1, _INT), "message": (2, _TEXT)},
    "ResponseParameters": {"size": (1, _INT), "interval_us": (2, _INT)},
    "SimpleRequest": {
        "response_size": (2, _INT),
        "payload": (3, "Payload"),
        "response_status": (7, "EchoStatus"),
    },
    "Response": {"payload": (1, "Payload")},
    "InputRequest": {"payload": (1, "Payload")},
    "InputResponse": {"aggregated_payload_size": (1, _INT)},
    "OutputRequest": {
        "response_parameters": (2, "*ResponseParameters"),
        "payload": (3, "Payload"),
        "response_status": (7, "EchoStatus"),
    },
}
"""The number and type of each field, by message. A leading "*" marks a repeated field."""


def _build_messages() -> dict[str, Any]:
    file = descriptor_pb2.FileDescriptorProto(
        name="interop.proto", package="interop", syntax="proto3"
    )
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for field, (number, kind) in fields.items():
            added = message.field.add(name=field, number=number, label=_Field.LABEL_OPTIONAL)
            if isinstance(kind, int):
                added.type = kind  # type: ignore[assignment]
                continue
            added.type, added.type_name = _Field.TYPE_MESSAGE, f".interop.{kind.lstrip('*')}"
            if kind.startswith("*"):
                added.label = _Field.LABEL_REPEATED
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)  # type: ignore[no-untyped-call]
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(f"interop.{name}"))
        for name in _MESSAGES
    }


M = _build_messages()
"""The message classes, by name."""


async def _echo_metadata(context: Any) -> None:
    """Echo the client's metadata as initial and trailing metadata."""
    sent = dict(context.invocation_metadata())
    initial_key, trailing_key = "x-grpc-test-echo-initial", "x-grpc-test-echo-trailing-bin"
    if initial_key in sent:
        await context.send_initial_metadata(((initial_key, sent[initial_key]),))
    if trailing_key in sent:
        context.set_trailing_metadata(((trailing_key, sent[trailing_key]),))


async def _abort_if_requested(request: Any, context: Any) -> None:
    """Abort with the status that the request asks for, if any."""
    status = request.response_status
    if status.code:
        code = next(candidate for candidate in StatusCode if candidate.value == status.code)
        await context.abort(code, status.message)


def _response(size: int) -> Any:
    return M["Response"](payload=M["Payload"](body=bytes(size)))


async def _unary(request: Any, context: Any) -> Any:
    await _echo_metadata(context)
    await _abort_if_requested(request, context)
    return _response(request.response_size)


async def _output(request: Any, context: Any) -> AsyncIterator[Any]:
    await _abort_if_requested(request, context)
    for parameters in request.response_parameters:
        await asyncio.sleep(parameters.interval_us / 1e6)
        yield _response(parameters.size)


async def _duplex(requests: AsyncIterator[Any], context: Any) -> AsyncIterator[Any]:
    await _echo_metadata(context)
    async for request in requests:
        async for response in _output(request, context):
            yield response


async def _input(requests: AsyncIterator[Any], _context: Any) -> Any:
    total = sum([len(request.payload.body) async for request in requests])
    return M["InputResponse"](aggregated_payload_size=total)


async def _empty(_request: Any, _context: Any) -> Any:
    return M["Empty"]()


def service() -> ServiceHandler:
    """Return the handler to add to a server."""

    def method(factory: Any, behaviour: Any, request: str) -> Any:
        return factory(behaviour, M[request].FromString, lambda reply: reply.SerializeToString())

    unary, stream = MethodHandler.unary_unary, MethodHandler.stream_stream
    methods = {
        "EmptyCall": method(unary, _empty, "Empty"),
        "UnaryCall": method(unary, _unary, "SimpleRequest"),
        "StreamingInputCall": method(MethodHandler.stream_unary, _input, "InputRequest"),
        "StreamingOutputCall": method(MethodHandler.unary_stream, _output, "OutputRequest"),
        "FullDuplexCall": method(stream, _duplex, "OutputRequest"),
    }
    return ServiceHandler("grpc.testing.TestService", methods)

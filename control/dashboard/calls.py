"""Call a gRPC method for the page, as the user, and send the replies as JSON."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

from google.protobuf import json_format, message_factory

from holdfast.api.client import Client, decoding
from holdfast.api.errors import ApiError, Reason
from holdfast.api.transport.status import RpcError
from holdfast.control.dashboard.extensions import extensions
from holdfast.control.dashboard.fields import JsonFields, message_tree
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.offload import run_offloaded


async def call_method(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Call a method and send each of its replies. Raises ApiError."""
    name, methods = fields.required_text("method"), extensions().methods
    if (method := methods.get(name)) is None:
        raise ApiError(Reason.BAD_REQUEST, f"method must be one of {', '.join(sorted(methods))}")
    request = message_factory.GetMessageClass(method.input_type)()
    try:
        json_format.ParseDict(JsonFields(fields.tree.get("request", {}), "request").tree, request)
    except (json_format.ParseError, ValueError, TypeError) as error:
        raise ApiError(Reason.BAD_REQUEST, f"request: {str(error).splitlines()[0][:300]}") from None
    path = f"/{method.containing_service.full_name}/{method.name}"
    read = message_factory.GetMessageClass(method.output_type).FromString
    if method.server_streaming:
        async with aclosing(stream_replies(viewer.client, path, request, read)) as replies:
            async for reply in replies:
                await _send_message(reply, send)
    else:
        await _send_message(await viewer.client.unary(path, request, read), send)


async def stream_replies(
    client: Client, path: str, request: Any, read: Any
) -> AsyncGenerator[Any, None]:
    """Yield the replies of a streaming method of the leader. Raises ApiError."""
    await client.find_leader()
    address = client.address
    call = client.channel.unary_stream(path, decoding.serialize, read)(
        request, metadata=client.metadata()
    )
    try:
        async for reply in call:
            yield reply
    except RpcError as error:
        raise client.refusal(error, address) from None
    finally:
        call.cancel()


async def _send_message(reply: Any, send: Send) -> None:
    await send(await run_offloaded(reply.ByteSize(), message_tree, reply))

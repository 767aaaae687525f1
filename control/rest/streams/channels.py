"""The WebSocket protocols of exec and attach: channel.k8s.io and its versions v4 and v5.

The first byte of a message is its channel: 0 stdin, 1 stdout, 2 stderr, 3 the final Status, 4 the
terminal size. v5 adds 255, with which the client closes the channel named by the next byte. The
first version reports only failures, as plain text.

This module converts between those messages and frames, the gRPC messages that carry the same data
to and from the node agent.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import orjson

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.rest import statuses

V1, V4, V5 = "channel.k8s.io", "v4.channel.k8s.io", "v5.channel.k8s.io"
STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
_OUT = {wire.STDOUT: STDOUT, wire.STDERR: STDERR}


def from_client(message: bytes) -> wire.Frame | None:
    """Convert a client's message to a frame for the node, or return None to ignore it."""
    if not message:
        return None
    channel, data = message[0], message[1:]
    if channel == STDIN:
        return wire.Frame(channel=wire.STDIN, data=data) if data else None
    if channel == CLOSE:
        return wire.Frame(channel=wire.STDIN, end=True) if data == bytes((STDIN,)) else None
    if channel == RESIZE:
        return _resize(data)
    return None


def to_client(frame: wire.Frame, requested: Sequence[int]) -> bytes | None:
    """Convert a node's frame to a message, or return None unless its channel is in `requested`."""
    channel = _OUT.get(frame.channel)
    if not frame.data or channel is None or channel not in requested:
        return None
    return bytes((channel,)) + frame.data


def exit_message(code: int) -> bytes:
    """Return the final message, which carries the command's exit code."""
    status: dict[str, Any] = {"kind": "Status", "apiVersion": "v1", "metadata": {}}
    if code == 0:
        return _status_message(status | {"status": "Success"})
    cause = {"reason": "ExitCode", "message": str(code)}
    failure = {
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [cause]},
    }
    return _status_message(status | failure)


def error_message(error: ApiError) -> bytes:
    """Return the final message of a stream that failed."""
    return _status_message(statuses.failure(error))


def in_version(last: bytes, protocol: str) -> bytes | None:
    """Convert `last`, the final Status message, to the form that a protocol version uses.

    Returns None for a success in the first version, which reports only failures.
    """
    if protocol != V1:
        return last
    status = orjson.loads(last[1:])
    failure = status["status"] != "Success"
    return bytes((ERROR,)) + status["message"].encode() if failure else None


def _status_message(status: dict[str, Any]) -> bytes:
    return bytes((ERROR,)) + orjson.dumps(status)


def _resize(data: bytes) -> wire.Frame | None:
    try:
        size = orjson.loads(data)
        columns, rows = int(size["Width"]), int(size["Height"])
        return wire.Frame(resize=wire.TerminalSize(columns=columns, rows=rows))
    except (ValueError, TypeError, KeyError):
        return None

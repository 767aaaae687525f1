"""Conversion between `ApiError` and gRPC statuses.

The status has the closest gRPC code and the error's message. The trailing metadata
"holdfast-status-bin" carries the complete meta/v1 Status, with reason and causes. Servers call
`abort` or `from_error`, and clients call `from_rpc_error`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NoReturn

from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError, Reason, from_status, to_status
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.transport.servercall import ServerCall

STATUS_KEY = "holdfast-status-bin"
STATUS_BYTES_MAX = 4096
"""The size limit of a Status. Peers reject over 8 KiB of metadata, and base64 may enlarge it."""
MESSAGE_BYTES_MAX = 1024

STATUS_CODES: dict[Reason, StatusCode] = {
    Reason.BAD_REQUEST: StatusCode.INVALID_ARGUMENT,
    Reason.UNAUTHORIZED: StatusCode.UNAUTHENTICATED,
    Reason.FORBIDDEN: StatusCode.PERMISSION_DENIED,
    Reason.NOT_FOUND: StatusCode.NOT_FOUND,
    Reason.METHOD_NOT_ALLOWED: StatusCode.UNIMPLEMENTED,
    Reason.ALREADY_EXISTS: StatusCode.ALREADY_EXISTS,
    Reason.CONFLICT: StatusCode.ABORTED,
    Reason.EXPIRED: StatusCode.OUT_OF_RANGE,
    Reason.TOO_LARGE: StatusCode.RESOURCE_EXHAUSTED,
    Reason.NOT_ACCEPTABLE: StatusCode.INVALID_ARGUMENT,
    Reason.UNSUPPORTED_MEDIA_TYPE: StatusCode.INVALID_ARGUMENT,
    Reason.INVALID: StatusCode.INVALID_ARGUMENT,
    Reason.NOT_READY: StatusCode.FAILED_PRECONDITION,
    Reason.TOO_MANY_REQUESTS: StatusCode.RESOURCE_EXHAUSTED,
    Reason.INTERNAL: StatusCode.INTERNAL,
    Reason.NOT_BUILT: StatusCode.UNIMPLEMENTED,
    Reason.UNAVAILABLE: StatusCode.UNAVAILABLE,
    Reason.NOT_LEADER: StatusCode.UNAVAILABLE,
    Reason.UNKNOWN_OUTCOME: StatusCode.UNAVAILABLE,
    Reason.TIMEOUT: StatusCode.DEADLINE_EXCEEDED,
}

_BARE_CODES: dict[StatusCode, Reason] = {
    StatusCode.INVALID_ARGUMENT: Reason.BAD_REQUEST,
    StatusCode.UNAUTHENTICATED: Reason.UNAUTHORIZED,
    StatusCode.PERMISSION_DENIED: Reason.FORBIDDEN,
    StatusCode.NOT_FOUND: Reason.NOT_FOUND,
    StatusCode.RESOURCE_EXHAUSTED: Reason.TOO_LARGE,
    StatusCode.UNIMPLEMENTED: Reason.METHOD_NOT_ALLOWED,
    StatusCode.UNAVAILABLE: Reason.UNAVAILABLE,
    StatusCode.CANCELLED: Reason.UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED: Reason.TIMEOUT,
}
"""The reasons for gRPC errors that carry no Status."""


def status_bytes(error: ApiError) -> bytes:
    """Serialize an error as a Status of at most `STATUS_BYTES_MAX`, dropping causes as needed."""
    status = to_status(error)
    status.message = phrases.truncate(status.message, MESSAGE_BYTES_MAX)
    data = status.SerializeToString()
    while len(data) > STATUS_BYTES_MAX and status.details.causes:
        del status.details.causes[len(status.details.causes) // 2 :]
        data = status.SerializeToString()
    return data


def from_error(error: ApiError) -> tuple[StatusCode, str, tuple[tuple[str, bytes], ...]]:
    """Return the gRPC status code, message and trailing metadata for an error."""
    return (
        STATUS_CODES[error.reason],
        phrases.truncate(error.message, MESSAGE_BYTES_MAX),
        ((STATUS_KEY, status_bytes(error)),),
    )


async def abort(context: ServerCall, error: ApiError) -> NoReturn:
    """End a call with `error`. This raises AbortError."""
    code, message, metadata = from_error(error)
    await context.abort(code, message, metadata)


def parse_status(data: bytes) -> ApiError:
    """Parse a serialized meta/v1 Status into an error.

    Such bytes are in the result of a failed write in a batch (`BatchOutcome.refusal`), and in the
    error frame of a stream (`Frame.error`).
    """
    return from_status(meta_pb2.Status.FromString(data))


def from_rpc_error(error: RpcError) -> ApiError:
    """Return the error that the server sent, or one derived from gRPC's own status code."""
    data = _sent_status(error)
    if data:
        try:
            return parse_status(data)
        except DecodeError:
            pass
    reason = _BARE_CODES.get(error.code(), Reason.INTERNAL)
    return ApiError(reason, error.details() or error.code().name)


def has_status(error: RpcError) -> bool:
    """Return whether the server sent the error, as opposed to a connection failure."""
    return bool(_sent_status(error))


def _sent_status(error: RpcError) -> bytes:
    for key, value in error.trailing_metadata():
        if key == STATUS_KEY and isinstance(value, bytes):
            return value
    return b""

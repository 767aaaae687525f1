"""Map gRPC requests, statuses, metadata and deadlines to and from HTTP/2 header fields.

See "Requests" and "Responses" in the gRPC over HTTP/2 specification, which also define the
percent-encoding of status messages.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
import math
import re
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import quote, unquote

from holdfast.api.transport.http2 import fields
from holdfast.api.transport.http2.fields import Field, FieldBlock
from holdfast.api.transport.status import Metadata, StatusCode

_UNITS_S = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_RESERVED = (b":", b"grpc-")
_GRPC_HEADERS = frozenset((b"content-type", b"te", b"user-agent"))
"""The headers that gRPC itself sets, which are not call metadata."""
_DETAIL_SAFE = "".join(chr(code) for code in range(0x20, 0x7F) if chr(code) != "%")
DETAILS_BYTES_MAX = 8 << 10
"""The size at which a status message is truncated, in UTF-8 bytes."""
BLOCK_BYTES_MAX = 24 << 10
"""The limit on the header block of a request or status that we send. Holdfast accepts 32 KiB."""
_TIMEOUT_MAX = 99_999_999

_is_field_name = re.compile(
    rb":?[a-z0-9!#$%&'*+.^_`|~-]+"
).fullmatch  # RFC 9110 §5.1, in lower case
_has_forbidden_byte = re.compile(rb"[\0\r\n]").search  # RFC 9113 §8.2.1
_REQUEST_PSEUDO = frozenset((b":method", b":scheme", b":path", b":authority"))
_HTTP_1_HEADERS = frozenset(
    (b"connection", b"proxy-connection", b"keep-alive", b"transfer-encoding", b"upgrade")
)
"""The connection-specific HTTP/1.1 headers, which HTTP/2 forbids."""
_is_metadata_key = re.compile(r"[a-z0-9_.-]+").fullmatch  # the metadata keys that we send
_is_printable_ascii = re.compile(r"[\x20-\x7e]*").fullmatch


class GrpcRequestHeaders(NamedTuple):
    """The parsed headers of a gRPC request."""

    path: str
    metadata: Metadata
    timeout_s: float | None
    """The time left until the deadline, or None if there is no deadline."""
    reject_status: bytes
    """The HTTP status with which to reject the request, or b"" for a valid gRPC request."""


class GrpcStatus(NamedTuple):
    """The final status of a call. `code` is the numeric gRPC status code, where 0 is OK."""

    code: int
    details: str
    metadata: Metadata


def parse_request(block: FieldBlock) -> GrpcRequestHeaders:
    """Parse request headers. The result is cached in the block, which clients send repeatedly."""
    cached = block.parsed
    if isinstance(cached, GrpcRequestHeaders):
        return cached
    headers = dict(block.fields)
    reject_status = b""
    if not _well_formed(block):
        reject_status = b"400"
    elif headers.get(b":method") != b"POST":
        reject_status = b"405"
    elif not _is_grpc(headers):
        reject_status = b"415"
    path = headers.get(b":path", b"").decode(errors="replace")
    timeout_s = _timeout(headers.get(b"grpc-timeout"))
    request = GrpcRequestHeaders(path, metadata(block.fields), timeout_s, reject_status)
    block.parsed = request
    return request


class _ResponseHeaders(NamedTuple):
    """Parsed response headers. `error` is None for a valid gRPC response."""

    error: GrpcStatus | None


def check_response(block: FieldBlock) -> GrpcStatus | None:
    """Return None for valid gRPC response headers, or the equivalent error status.

    The result is cached in the block.
    """
    head = block.parsed
    if not isinstance(head, _ResponseHeaders):
        headers = dict(block.fields)
        code = headers.get(b":status", b"")
        is_ok = code.startswith(b"1") or (code == b"200" and _is_grpc(headers))
        head = block.parsed = _ResponseHeaders(None if is_ok else _http_status(code))
    return head.error


def _well_formed(block: FieldBlock) -> bool:
    """Return whether the fields are a well-formed request (RFC 9113 §8.2, §8.3)."""
    seen: set[bytes] = set()
    seen_regular_field = False
    for name, value in block.fields:
        if not _is_field_name(name) or _has_forbidden_byte(value) or name in _HTTP_1_HEADERS:
            return False
        if name.startswith(b":"):
            if seen_regular_field or name in seen or name not in _REQUEST_PSEUDO:
                return False
            seen.add(name)
        else:
            seen_regular_field = True
    return {b":method", b":scheme", b":path"} <= seen


def _is_grpc(headers: dict[bytes, bytes]) -> bool:
    content_type = headers.get(b"content-type", b"")
    return content_type[:16] == b"application/grpc" and content_type[16:17] in (b"", b"+", b";")


def request_fields(path: str, host_header: str, scheme: str) -> list[Field]:
    """Return the headers that all calls of a method share, without metadata and deadline."""
    return [
        (b":method", b"POST"),
        (b":scheme", scheme.encode()),
        (b":path", path.encode()),
        (b":authority", host_header.encode()),
        (b"te", b"trailers"),
        (b"content-type", b"application/grpc"),
        (b"user-agent", b"grpc-python-holdfast"),
    ]


def metadata(received: Iterable[Field]) -> Metadata:
    """Return the custom metadata in header fields, with binary values decoded to bytes."""
    pairs: list[tuple[str, str | bytes]] = []
    for name, value in received:
        if name.startswith(_RESERVED) or name in _GRPC_HEADERS:
            continue
        key = name.decode(errors="replace")
        if name.endswith(b"-bin"):
            pairs += [(key, _decode_binary(part.strip())) for part in value.split(b",")]
        else:
            pairs.append((key, value.decode(errors="replace")))
    return tuple(pairs)


def metadata_fields(given: Iterable[tuple[str, str | bytes]]) -> list[Field]:
    """Convert metadata to header fields, with lowercase keys.

    Raises ValueError for an invalid or reserved key, or for a value that is not printable ASCII
    unless its key ends in "-bin".
    """
    out = []
    for name, value in given:
        key = name.lower()
        if not _is_metadata_key(key) or key.startswith("grpc-"):
            raise ValueError(f'"{name}" is not a valid metadata key')
        if key.endswith("-bin"):
            raw = value.encode() if isinstance(value, str) else bytes(value)
            raw = base64.b64encode(raw).rstrip(b"=")
        else:
            text = value if isinstance(value, str) else value.decode("latin-1")
            if not _is_printable_ascii(text):
                raise ValueError(f'the value of "{name}" is not printable ASCII')
            raw = text.encode()
        out.append((key.encode(), raw))
    return out


def timeout_field(timeout_s: float) -> Field:
    """Return the grpc-timeout header.

    Whole seconds are sent as seconds, so that equal timeouts encode identically. Other values are
    rounded up to milliseconds, as long as they fit in eight digits (27 hours).
    """
    in_seconds = timeout_s >= 1 and (timeout_s > _TIMEOUT_MAX / 1000 or timeout_s == int(timeout_s))
    if in_seconds:
        return b"grpc-timeout", b"%dS" % math.ceil(min(timeout_s, _TIMEOUT_MAX))
    return b"grpc-timeout", b"%dm" % max(1, math.ceil(timeout_s * 1000))


def parse_status(block: FieldBlock) -> GrpcStatus:
    """Return the status in trailers, or the equivalent of the HTTP status if there is none."""
    cached = block.parsed
    if isinstance(cached, GrpcStatus):
        return cached
    headers = dict(block.fields)
    raw = headers.get(b"grpc-status")
    if raw is not None and raw.isdigit() and len(raw) <= 3:
        details = unquote(headers.get(b"grpc-message", b"").decode(errors="replace"))
        status = GrpcStatus(int(raw), details, metadata(block.fields))
    else:
        status = _http_status(headers.get(b":status", b""))
    block.parsed = status
    return status


def status_fields(ended: GrpcStatus) -> bytes:
    """Encode `ended`, a call's final status, as trailers. Raises ValueError for invalid metadata.

    If the block would exceed BLOCK_BYTES_MAX, the metadata is dropped, because an oversized block
    makes the peer close the connection.
    """
    out: list[Field] = [(b"grpc-status", b"%d" % ended.code)]
    if ended.details:
        details = ended.details.encode(errors="replace")[:DETAILS_BYTES_MAX]
        quoted = quote(details.decode(errors="ignore"), safe=_DETAIL_SAFE).encode()
        if len(quoted) > DETAILS_BYTES_MAX:  # percent-encoding triples the size of non-ASCII bytes
            details = details[: DETAILS_BYTES_MAX // 3]
            quoted = quote(details.decode(errors="ignore"), safe=_DETAIL_SAFE).encode()
        out.append((b"grpc-message", quoted))
    block = fields.encode(out + metadata_fields(ended.metadata))
    return block if len(block) <= BLOCK_BYTES_MAX else fields.encode(out)


_GRPC_CODE_BY_HTTP_STATUS = {
    b"400": StatusCode.INTERNAL,
    b"401": StatusCode.UNAUTHENTICATED,
    b"403": StatusCode.PERMISSION_DENIED,
    b"404": StatusCode.UNIMPLEMENTED,
    b"429": StatusCode.UNAVAILABLE,
    b"502": StatusCode.UNAVAILABLE,
    b"503": StatusCode.UNAVAILABLE,
    b"504": StatusCode.UNAVAILABLE,
}


def _http_status(code: bytes) -> GrpcStatus:
    """Apply gRPC's "HTTP to gRPC Status Code Mapping"."""
    text = f"the response is not gRPC: HTTP status {code.decode(errors='replace') or 'missing'}"
    return GrpcStatus(_GRPC_CODE_BY_HTTP_STATUS.get(code, StatusCode.UNKNOWN).value, text, ())


def _timeout(raw: bytes | None) -> float | None:
    if raw is None or not raw[:-1].isdigit() or len(raw) > 9:
        return None
    unit = _UNITS_S.get(raw[-1:])
    return int(raw[:-1]) * unit if unit else None


def _decode_binary(raw: bytes) -> bytes:
    """Decode the unpadded base64 of a binary metadata value. Return b"" if it is malformed."""
    try:
        return base64.b64decode(raw + b"=" * (-len(raw) % 4))
    except (binascii.Error, ValueError):
        return b""

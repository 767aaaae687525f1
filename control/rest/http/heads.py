"""Serialize the status line and headers of HTTP responses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from http import HTTPStatus

from holdfast.control.rest.messages import RestResponse
from holdfast.system.text import phrases

CHUNKED = b"Transfer-Encoding: chunked\r\n"
CLOSE = b"Connection: close\r\n"
GZIP = b"Content-Encoding: gzip\r\n"
LENGTH = b"Content-Length: %d\r\n"
WARNINGS_MAX = 64
"""The most warnings that are sent. Python clients reject a response with over 100 headers."""
_PHRASES = {status.value: status.phrase for status in HTTPStatus}
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")


def serialize_head(response: RestResponse, framing: bytes, date: str) -> bytes:
    """Serialize a response's status line and headers.

    `framing` holds serialized headers that say how the body is delimited and encoded, and whether
    the connection closes: any of `CHUNKED`, `LENGTH`, `GZIP` and `CLOSE`.
    """
    if response.headers or response.warnings:
        if "date" in map(str.lower, response.headers):  # a proxied response has its own
            date = ""
        lines = [_line(*header) for header in response.headers.items()]
        lines += [
            _line("Warning", f'299 - "{_escape_warning(text)}"')
            for text in phrases.list_first(response.warnings, WARNINGS_MAX)
        ]
        framing += b"".join(lines)
    return b"%s%s\r\n" % (_start(response.status, response.content_type, date), framing)


def serialize_upgrade_head(headers: Mapping[str, str]) -> bytes:
    """Serialize the head of a 101 Switching Protocols response."""
    lines = b"".join(_line(*header) for header in headers.items())
    return b"HTTP/1.1 101 Switching Protocols\r\n%s\r\n" % lines


@lru_cache(maxsize=8)  # the date, and so the key, changes every second
def _start(status: int, content_type: str, date: str) -> bytes:
    """Return the status line with the Content-Type and Date headers."""
    first = f"HTTP/1.1 {status} {_PHRASES.get(status, '')}\r\n".encode()
    return first + _line("Content-Type", content_type) + (_line("Date", date) if date else b"")


def _line(name: str, value: str) -> bytes:
    """Return one header line, with control characters replaced by spaces."""
    return _CONTROL.sub(" ", f"{name}: {value}").encode(errors="replace") + b"\r\n"


def _escape_warning(text: str) -> str:
    """Escape text for a Warning header (RFC 7234, 5.5): one line of ASCII with escaped quotes."""
    ascii_text = " ".join(text.split()).encode("ascii", "replace").decode()
    return ascii_text.replace("\\", "\\\\").replace('"', '\\"')

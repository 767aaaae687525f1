"""Blocking downloads for commands, with limits on size and time.

Programs with an event loop use `system/http/` instead. Import this module where it is first used,
because urllib is slow to load.
"""

from __future__ import annotations

import http.client
import math
import socket
import string
import time
from collections.abc import Callable
from typing import Any, BinaryIO
from urllib import request
from urllib.error import HTTPError, URLError
from urllib.parse import quote, urlsplit

ATTEMPTS_MAX = 3
PAUSE_S = 1.0
"""The delay between attempts."""
_CHUNK_BYTES = 1 << 20


class DownloadError(Exception):
    """A download has failed. The message is the cause, without the URL, which may hold a secret."""


class DownloadStatusError(DownloadError):
    """The server has responded, but not with the file."""


def download(
    url: str,
    file: BinaryIO,
    bytes_max: int,
    *,
    silence_s: float,
    total_s: float = math.inf,
    attempts_max: int = ATTEMPTS_MAX,
    connect: Callable[[], socket.socket] | None = None,
) -> None:
    """Write the first `bytes_max` bytes at a URL to an empty file. Raises DownloadError.

    The server may send nothing for `silence_s`, and all attempts together may take `total_s`. A
    failed connection or a 5xx status is tried again. Proxies come from the environment, and
    redirects are followed to http and https URLs.

    `connect` returns a socket that is ready for the request, with any tunnel and TLS set up. It
    replaces the proxies, and no redirect is followed.
    """
    opener, deadline = _opener(connect), time.monotonic() + total_s
    failure: DownloadError
    for attempts_left in reversed(range(attempts_max)):
        try:
            with opener.open(_ascii_url(url), timeout=silence_s) as response:
                return _copy(response, file, bytes_max, deadline)
        except HTTPError as error:
            error.close()
            failure = DownloadStatusError(f"the server answered {error.code} {error.reason}")
            is_transient = error.code >= http.HTTPStatus.INTERNAL_SERVER_ERROR
        except (ValueError, OverflowError, http.client.InvalidURL) as error:
            failure, is_transient = DownloadError(str(error)), False
        except (OSError, http.client.HTTPException) as error:
            failure, is_transient = _connection_failure(error)
        if not (is_transient and attempts_left) or time.monotonic() + PAUSE_S > deadline:
            break
        time.sleep(PAUSE_S)
        file.seek(0)
        file.truncate()
    raise failure


def _connection_failure(error: Exception) -> tuple[DownloadError, bool]:
    """Return the error to raise, and whether another attempt may succeed."""
    cause = error.reason if isinstance(error, URLError) else error
    is_bad_url = isinstance(cause, str)
    return DownloadError(getattr(cause, "strerror", None) or str(cause)), not is_bad_url


def _copy(
    response: http.client.HTTPResponse, file: BinaryIO, bytes_max: int, deadline: float
) -> None:
    while (room_bytes := bytes_max - file.tell()) > 0:
        if not file.write(response.read1(min(room_bytes, _CHUNK_BYTES))):
            if response.length:  # `read1` does not compare the body with Content-Length.
                raise ConnectionError("the connection closed before the end of the file")
            return
        if time.monotonic() > deadline:
            raise TimeoutError("the download took too long")


def _ascii_url(url: str) -> str:
    """Return a URL as urllib needs it: encoded, and without a user name."""
    parts = urlsplit(url)
    host, colon, port = parts.netloc.rpartition("@")[2].partition(":")
    netloc = host.encode("idna").decode() + colon + port
    return quote(parts._replace(netloc=netloc).geturl(), string.punctuation)


def _opener(connect: Callable[[], socket.socket] | None) -> request.OpenerDirector:
    """Return an opener that, unlike urllib's default one, reads no file: or ftp: URLs."""
    handlers: list[request.BaseHandler] = [
        request.UnknownHandler(),
        request.HTTPErrorProcessor(),
        request.HTTPDefaultErrorHandler(),
    ]
    if connect:
        handlers.append(_ConnectedHandler(connect))
    else:
        handlers += [request.HTTPHandler(), request.HTTPSHandler()]
        handlers += [request.ProxyHandler(), request.HTTPRedirectHandler()]
    opener = request.OpenerDirector()
    opener.addheaders = [("User-Agent", "holdfast"), ("Accept", "*/*")]
    for handler in handlers:
        opener.add_handler(handler)
    return opener


class _ConnectedHandler(request.AbstractHTTPHandler):
    """Sends a request for an https URL on the socket that a function returns."""

    https_request = request.AbstractHTTPHandler.do_request_

    def __init__(self, connect: Callable[[], socket.socket]) -> None:
        super().__init__()
        self._connect = connect

    def https_open(self, message: request.Request) -> http.client.HTTPResponse:
        return self.do_open(self._connection, message)

    def _connection(self, host: str, *_: Any, **__: Any) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(host)
        connection.sock = self._connect()
        return connection

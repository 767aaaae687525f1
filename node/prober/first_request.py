"""Send a container's first request (see `api/objects/first_request.py`).

Unlike an HTTP probe, it counts most statuses as an answer. It follows only a redirect to the same
page, to find out whether that ever ends.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from urllib.parse import urljoin, urlsplit

import h11

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import probe_failures
from holdfast.node.prober import httpget
from holdfast.system.http import client
from holdfast.system.http.connection import HttpConnection, ResponseHead, get_header
from holdfast.system.network.ip_families import host_port
from holdfast.system.process import concurrency

CONNECTS_MAX, RECONNECT_S = 5, 0.2
"""How often one attempt tries to connect while that is refused, and the pause in between."""
BODY_S, BODY_BYTES_MAX = 0.5, 1 << 20
"""How much of the body is read, so that the server does not log a broken connection."""
_NO_CERTIFICATE = "TLSV1_ALERT_INTERNAL_ERROR"
"""How a server written in Go, such as Caddy, ends a handshake until it has got its certificate."""


async def send(probe: core.Probe, ip: str) -> tuple[int, str]:
    """Make one attempt at the pod's address `ip`. `probe` is that of a `FirstRequestState`.

    Return the status of an answer and "", or else 0 and the failure. A server that waits for its
    certificate gives 0 and "": that may depend on DNS, which no other pod would change.
    """
    action = probe.handler.httpGet
    url = f"{action.scheme.lower()}://{host_port(ip, action.port.intVal)}{action.path}"
    headers = httpget.request_headers("", [(item.name, item.value) for item in action.httpHeaders])
    try:
        head = await _get_once_listening(url, headers, probe.timeoutSeconds)
        code, failure = head.status_code, probe_failures.describe_status(head.status_code)
        if await _redirects_forever(url, action, head, probe.timeoutSeconds):
            failure = probe_failures.REDIRECT_LOOP
    except TimeoutError:
        failure = f"no answer within {probe.timeoutSeconds} s"
    except ssl.SSLError as error:
        code, failure = 0, "" if error.reason == _NO_CERTIFICATE else probe_failures.NO_HANDSHAKE
    except OSError as error:
        failure = httpget.describe_error(error)
    except (ValueError, h11.ProtocolError):  # The error would quote the application's output.
        failure = "the connection ended without an HTTP answer"
    if not failure:
        return code, ""
    # The query may hold a token, and more users can read Events than pods.
    path, host = action.path.partition("?")[0], dict(headers)["Host"]
    return 0, f"GET {path} for host {host} on port {action.port.intVal}: {failure}"


async def _redirects_forever(
    url: str, action: core.HTTPGetAction, head: ResponseHead, timeout_s: float
) -> bool:
    """Return whether a browser that follows a redirect to the same page gets it again."""
    given = {item.name: item.value for item in action.httpHeaders}
    host, path = given["Host"], action.path
    if not (scheme := _redirected_scheme(head, given["X-Forwarded-Proto"], host, path)):
        return False
    # These are the gateway's further headers by which a program may recognize HTTPS.
    port = "443" if scheme == "https" else "80"
    given |= {"X-Forwarded-Proto": scheme, "X-Forwarded-Host": host, "X-Forwarded-Port": port}
    if cookies := [text.partition(b";")[0] for name, text in head.headers if name == b"set-cookie"]:
        given["Cookie"] = b"; ".join(cookies).decode("ascii", "ignore")
    again = await _get(url, httpget.request_headers("", given.items()), timeout_s)
    return _redirected_scheme(again, scheme, host, path) == scheme


def _redirected_scheme(head: ResponseHead, scheme: str, host: str, path: str) -> str:
    """Return the scheme under which a response redirects to the requested page, or ""."""
    location = get_header(head, "location")
    if head.status_code not in client.REDIRECTS or not location:
        return ""
    page = urlsplit(f"{scheme}://{host.lower()}{path}")
    with contextlib.suppress(ValueError):
        target = urlsplit(urljoin(page.geturl(), location))
        is_site = target.hostname == page.hostname and target.port in (None, 80, 443)
        if is_site and (target.path or "/", target.query) == (page.path, page.query):
            return target.scheme if target.scheme in ("http", "https") else ""
    return ""


async def _get_once_listening(
    url: str, headers: list[httpget.Header], timeout_s: float
) -> ResponseHead:
    for _ in range(CONNECTS_MAX - 1):
        with contextlib.suppress(ConnectionRefusedError):
            return await _get(url, headers, timeout_s)
        await asyncio.sleep(RECONNECT_S)
    return await _get(url, headers, timeout_s)


async def _get(url: str, headers: list[httpget.Header], timeout_s: float) -> ResponseHead:
    response = httpget.get(url, headers)
    async with concurrency.timeout(timeout_s) as limit, response as (head, connection):
        limit.reschedule(None)
        if head.status_code != 101:  # Otherwise the server has switched to another protocol.
            await _discard_body(connection)
        return head


async def _discard_body(connection: HttpConnection) -> None:
    size_bytes = 0
    with contextlib.suppress(OSError, h11.ProtocolError):  # That includes TimeoutError.
        async with concurrency.timeout(BODY_S):
            while size_bytes < BODY_BYTES_MAX and (chunk := await connection.read()):
                size_bytes += len(chunk)

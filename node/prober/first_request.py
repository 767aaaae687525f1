"""Send a container's first request (see `api/objects/first_request.py`).

Unlike an HTTP probe, it follows no redirect, and most statuses count as an answer.
"""

from __future__ import annotations

import asyncio
import contextlib

import h11

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import probe_failures
from holdfast.node.prober import httpget
from holdfast.system.http import client
from holdfast.system.http.connection import HttpConnection
from holdfast.system.network.ip_families import host_port
from holdfast.system.process import concurrency

CONNECTS_MAX, RECONNECT_S = 5, 0.2
"""How often one attempt tries to connect while that is refused, and the pause in between."""
BODY_S, BODY_BYTES_MAX = 0.5, 1 << 20
"""How much of the body is read, so that the server does not log a broken connection."""


async def send(probe: core.Probe, ip: str) -> tuple[int, str]:
    """Make one attempt at the pod's address `ip`. `probe` is that of a `FirstRequestState`.

    Return the status of an answer and "", or else 0 and the failure.
    """
    action = probe.handler.httpGet
    url = f"http://{host_port(ip, action.port.intVal)}{action.path}"
    headers = httpget.request_headers("", [(item.name, item.value) for item in action.httpHeaders])
    try:
        code = await _get_once_listening(url, headers, probe.timeoutSeconds)
        failure = probe_failures.describe_status(code)
    except TimeoutError:
        failure = f"no answer within {probe.timeoutSeconds} s"
    except OSError as error:
        failure = httpget.describe_error(error)
    except (ValueError, h11.ProtocolError):  # The error would quote the application's output.
        failure = "the connection ended without an HTTP answer"
    if not failure:
        return code, ""
    # The query may hold a token, and more users can read Events than pods.
    path, host = action.path.partition("?")[0], dict(headers)["Host"]
    return 0, f"GET {path} for host {host} on port {action.port.intVal}: {failure}"


async def _get_once_listening(url: str, headers: list[httpget.Header], timeout_s: float) -> int:
    for _ in range(CONNECTS_MAX - 1):
        with contextlib.suppress(ConnectionRefusedError):
            return await _get(url, headers, timeout_s)
        await asyncio.sleep(RECONNECT_S)
    return await _get(url, headers, timeout_s)


async def _get(url: str, headers: list[httpget.Header], timeout_s: float) -> int:
    """Return the status of the response."""
    response = client.get(url, headers, httpget.insecure_context(), race_addresses=False)
    async with concurrency.timeout(timeout_s) as limit, response as (head, connection):
        limit.reschedule(None)
        if head.status_code != 101:  # Otherwise the server has switched to another protocol.
            await _discard_body(connection)
        return head.status_code


async def _discard_body(connection: HttpConnection) -> None:
    size_bytes = 0
    with contextlib.suppress(OSError, h11.ProtocolError):  # That includes TimeoutError.
        async with concurrency.timeout(BODY_S):
            while size_bytes < BODY_BYTES_MAX and (chunk := await connection.read()):
                size_bytes += len(chunk)

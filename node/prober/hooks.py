"""Run a container's postStart or preStop hook: exec, httpGet or sleep.

As in the kubelet, any HTTP response counts as success. A tcpSocket hook, which Kubernetes accepts
but does not implement, fails.
"""

from __future__ import annotations

import asyncio
import ssl

import h11

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.prober import probes
from holdfast.node.prober.httpget import ProbeRequest
from holdfast.runtime.interface import ContainerRuntimeError, Runtime
from holdfast.system.http.client import Connector
from holdfast.system.process import concurrency

USER_AGENT = "kube-lifecycle/1.0 (holdfast)"


async def run(
    runtime: Runtime,
    container_id: str,
    container: core.Container,
    handler: core.LifecycleHandler,
    ip: str,
    limit_s: int,
    from_pod: Connector | None = None,
) -> str:
    """Run a hook against the pod at `ip`, and return its error message or "".

    `limit_s` is the timeout, where 0 means none. `from_pod` connects to a hook's `host`.
    """
    try:
        async with concurrency.timeout(limit_s or None):
            if handler.HasField("exec"):
                return await _command(runtime, container_id, tuple(handler.exec.command), limit_s)
            if handler.HasField("httpGet"):
                connector = from_pod if handler.httpGet.host else None
                return await _http(handler.httpGet, container, ip, connector)
            if handler.HasField("sleep"):
                await asyncio.sleep(handler.sleep.seconds)
                return ""
    except TimeoutError:
        return f"the hook took longer than {limit_s} s"
    return "a hook cannot be a tcpSocket: use exec, httpGet or sleep"


async def _command(
    runtime: Runtime, container_id: str, command: tuple[str, ...], limit_s: int
) -> str:
    description = f"the hook's command {' '.join(command)!r}"
    try:
        result = await runtime.exec_sync(container_id, command, limit_s)
    except ContainerRuntimeError as failure:
        return f"{description} failed: {failure.message}"
    if result.exit_code == 0:
        return ""
    output = (result.stdout + result.stderr).decode(errors="replace").strip()
    detail = f": {output[: probes.OUTPUT_CHARACTERS_MAX]}" if output else ""
    return f"{description} ended with {result.exit_code}{detail}"


async def _http(
    action: core.HTTPGetAction, container: core.Container, ip: str, connector: Connector | None
) -> str:
    url = probes.build_url(action, container, ip)
    if not url:
        return f'port "{action.port.strVal}" is not a port of the container'
    headers = [(header.name, header.value) for header in action.httpHeaders]
    failure = await _get(url, headers, connector)
    if isinstance(failure, ssl.SSLError) and failure.reason == "WRONG_VERSION_NUMBER":
        # The server speaks plain HTTP. Retry without TLS and without the Authorization header.
        url = url.replace("https:", "http:", 1)
        headers = [item for item in headers if item[0].lower() != "authorization"]
        failure = await _get(url, headers, connector)
    return f'the hook\'s Get "{url}" failed: {str(failure).lower()}' if failure is not None else ""


async def _get(
    url: str, headers: list[tuple[str, str]], connector: Connector | None
) -> Exception | None:
    """Send the request. Return None if response headers arrived, or else the error."""
    exchange = ProbeRequest(url, headers, USER_AGENT, connector=connector)
    try:
        await exchange.run()
    except (OSError, ValueError, h11.ProtocolError, ContainerRuntimeError) as error:
        return None if exchange.code else error
    return None

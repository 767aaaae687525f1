"""Run one liveness, readiness or startup probe over HTTP, gRPC or TCP, or by exec.

The result is success, failure or unknown. Only the container's own behaviour counts as a failure.
An unavailable runtime or an unresolvable port name gives an unknown result.
"""

from __future__ import annotations

import asyncio
import errno
import socket

import h11
from grpc_health.v1 import health_pb2

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.node.prober.httpget import ProbeRequest, describe_error
from holdfast.node.specs import environment
from holdfast.runtime.interface import ContainerRuntimeError, Runtime, RuntimeErrorCode
from holdfast.system.http.client import Connector
from holdfast.system.network.ip_families import host_port
from holdfast.system.process import concurrency

OUTPUT_CHARACTERS_MAX = 1000
_LOCAL_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS})
"""Errors caused by a shortage on this host, which say nothing about the container."""

ProbeResult = tuple[bool | None, str]
"""Whether the probe succeeded (None if unknown), and an error or warning message."""


async def run_probe(
    runtime: Runtime,
    container_id: str,
    container: core.Container,
    probe: core.Probe,
    ip: str,
    from_pod: Connector | None = None,
) -> ProbeResult:
    """Run the probe once. `ip` is the pod's address, and `from_pod` connects to a `host`."""
    handler, timeout_s = probe.handler, float(probe.timeoutSeconds or 1)
    if handler.HasField("exec"):
        variables = {variable.name: variable.value for variable in container.env}
        command = environment.expand_all(handler.exec.command, variables)
        return await _probe_exec(runtime, container_id, command, timeout_s)
    connector = from_pod if handler.httpGet.host or handler.tcpSocket.host else None
    try:
        if handler.HasField("httpGet"):
            return await _probe_http(handler.httpGet, container, ip, timeout_s, connector)
        if handler.HasField("tcpSocket"):
            return await _probe_tcp(handler.tcpSocket, container, ip, timeout_s, connector)
    except ContainerRuntimeError as error:
        return None, error.message
    if handler.HasField("grpc"):
        address = host_port(ip, handler.grpc.port)
        failure = await check_grpc_health(address, handler.grpc.service, timeout_s)
        return not failure, failure
    return None, "this type of probe is not supported"


async def _probe_exec(
    runtime: Runtime, container_id: str, command: tuple[str, ...], timeout_s: float
) -> ProbeResult:
    try:
        result = await runtime.exec_sync(container_id, command, timeout_s)
    except ContainerRuntimeError as failure:
        if failure.code is RuntimeErrorCode.TIMEOUT:
            return False, f"command timed out after {timeout_s:g} s"
        return None, failure.message
    if result.exit_code == 0:
        return True, ""
    output = (result.stdout + result.stderr).decode(errors="replace").strip()
    return False, output[:OUTPUT_CHARACTERS_MAX] or f"command ended with {result.exit_code}"


def resolve_port(port_field: object, container: core.Container) -> int:
    """Resolve a port number or a container port's name. Return 0 if there is no such port."""
    number = int(getattr(port_field, "intVal", 0))
    name = str(getattr(port_field, "strVal", ""))
    if name:
        matching = (port.containerPort for port in container.ports if port.name == name)
        return next(matching, int(name) if name.isdigit() else 0)
    return number


def build_url(action: core.HTTPGetAction, container: core.Container, ip: str) -> str:
    """Return the URL to request, or "" if the container has no port of that name."""
    host, port = action.host or ip, resolve_port(action.port, container)
    scheme = "https" if action.scheme == "HTTPS" else "http"
    return f"{scheme}://{host_port(host, port)}/{action.path.removeprefix('/')}" if port else ""


def _no_port(port_field: object) -> ProbeResult:
    return None, f'port "{getattr(port_field, "strVal", "")}" is not a port of the container'


async def _probe_tcp(
    action: core.TCPSocketAction,
    container: core.Container,
    ip: str,
    timeout_s: float,
    connector: Connector | None,
) -> ProbeResult:
    host, port = action.host or ip, resolve_port(action.port, container)
    if not port:
        return _no_port(action.port)
    try:
        async with concurrency.timeout(timeout_s):
            if connector is None:
                _, writer = await asyncio.open_connection(host, port)
                writer.close()
            else:
                (await connector(host, port)).close()
    except TimeoutError:
        return False, f"dial tcp {host_port(host, port)}: no answer within {timeout_s:g} s"
    except OSError as error:
        message = f"dial tcp {host_port(host, port)}: connect: {describe_error(error)}"
        return _result_for_error(error), message
    return True, ""


async def _probe_http(
    action: core.HTTPGetAction,
    container: core.Container,
    ip: str,
    timeout_s: float,
    connector: Connector | None,
) -> ProbeResult:
    url = build_url(action, container, ip)
    if not url:
        return _no_port(action.port)
    headers = [(header.name, header.value) for header in action.httpHeaders]
    exchange = ProbeRequest(url, headers, connector=connector)
    outcome: bool | None = False
    try:
        async with concurrency.timeout(timeout_s):
            await exchange.run()
    except TimeoutError:
        message = f"no answer within {timeout_s:g} s"
    except h11.RemoteProtocolError as error:
        message = f"the answer is not HTTP: {error}"
    except OSError as error:
        outcome, message = _result_for_error(error), describe_error(error)
        if isinstance(error, ConnectionRefusedError):
            message = f"dial tcp {url.split('/')[2]}: connect: {message}"
    except (ValueError, h11.LocalProtocolError) as error:
        message = str(error)
    else:
        return _result_for_status(exchange.code, exchange.body)
    # If the headers arrived but the body broke off, the result is unknown, as in the kubelet.
    return None if exchange.code else outcome, f'Get "{exchange.url}": {message}'


def _result_for_status(code: int, body: bytearray) -> ProbeResult:
    if not 200 <= code < 400:
        return False, f"HTTP probe failed with statuscode: {code}"
    if code < 300:
        return True, ""
    return True, f"Probe terminated redirects, Response body: {body.decode(errors='replace')}"


def _result_for_error(error: OSError) -> bool | None:
    return None if error.errno in _LOCAL_ERRNOS else False


async def check_grpc_health(address: str, service: str, timeout_s: float) -> str:
    """Return why the service at "host:port" is not serving, or "" if it is."""
    channel = GrpcChannel(address)
    check = channel.unary_unary(
        "/grpc.health.v1.Health/Check",
        health_pb2.HealthCheckRequest.SerializeToString,
        health_pb2.HealthCheckResponse.FromString,
    )
    request = health_pb2.HealthCheckRequest(service=service)
    try:
        reply = await check(request, timeout=timeout_s)
    except RpcError as error:
        return _describe_grpc_error(error, timeout_s)
    finally:
        await channel.close()
    if reply.status == health_pb2.HealthCheckResponse.SERVING:
        return ""
    try:
        name = health_pb2.HealthCheckResponse.ServingStatus.Name(reply.status)
    except ValueError:
        name = str(reply.status)
    return f'service unhealthy (responded with "{name}")'


def _describe_grpc_error(error: RpcError, timeout_s: float) -> str:
    if error.code() is StatusCode.UNIMPLEMENTED:
        return (
            "error: this server does not implement the grpc health protocol"
            f" (grpc.health.v1.Health): {error.details()}"
        )
    if error.code() is StatusCode.DEADLINE_EXCEEDED:
        return f"timeout: health rpc did not complete within {timeout_s:g} s"
    return f"error: health rpc probe failed: {error.code().name}: {error.details()}"


async def connect_from_pod(
    runtime: Runtime, sandbox_id: str, host: str, port: int
) -> socket.socket:
    """Return a socket to the first address that accepts. Raises OSError, ContainerRuntimeError.

    NetworkPolicies admit a pod's node, and the node reaches what listens on its loopback address. A
    pod must not borrow that position, so such a connection is the pod's own (promise I15). The name
    is resolved on the node, as the kubelet does.
    """
    loop, errors = asyncio.get_running_loop(), []
    for family, _, _, _, address in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        connection = await runtime.create_socket(sandbox_id, family)
        try:
            connection.setblocking(False)
            await loop.sock_connect(connection, address)
        except OSError as error:
            connection.close()
            errors.append(error)
        except BaseException:
            connection.close()
            raise
        else:
            return connection
    raise errors[0]

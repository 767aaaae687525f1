"""Explain a refused probe by the TCP sockets on which its pod listens."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import probe_failures
from holdfast.node.prober.probes import resolve_port
from holdfast.runtime.interface import ContainerRuntimeError, Runtime


async def explain_failure(
    runtime: Runtime,
    sandbox_id: str,
    pod: core.Pod,
    container: core.Container,
    probe: core.Probe,
    ip: str,
    message: str,
) -> str:
    """Return the message of a failure, with where the pod listens if it refused the connection.

    A pod on the host network gets no explanation, which would disclose the node's sockets.
    """
    port = _own_port(probe, container)
    if not port or pod.spec.hostNetwork or not probe_failures.is_connection_refused(message):
        return message
    try:
        sockets = await runtime.listening_sockets(sandbox_id)
    except ContainerRuntimeError:
        return message
    # A sidecar that is up already says nothing about this container.
    foreign = {
        declared.containerPort
        for other in (*pod.spec.initContainers, *pod.spec.containers)
        if other.name != container.name
        for declared in other.ports
    } - {port}
    own = (item for item in sockets if item[1] not in foreign)
    return probe_failures.add_listeners(message, own, ip, port)


def _own_port(probe: core.Probe, container: core.Container) -> int:
    """Return the port to which a probe connects at the pod's address, or 0 if it does not."""
    handler = probe.handler
    if handler.HasField("grpc"):
        return handler.grpc.port
    action = handler.httpGet if handler.HasField("httpGet") else handler.tcpSocket
    return 0 if action.host else resolve_port(action.port, container)

"""Read the sockets on which a pod listens, and explain a refused probe by them."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import listening_ports, probe_failures
from holdfast.api.objects.listening_ports import PodListeners, PortWaitKind
from holdfast.node.prober.probes import resolve_port
from holdfast.runtime.interface import ContainerRuntimeError, Runtime


async def read(runtime: Runtime, sandbox_id: str, pod: core.Pod) -> PodListeners | None:
    """Return a pod's listening sockets, or None if the runtime fails.

    Unix sockets are looked for only if they can decide the pod's wait.
    """
    wait = listening_ports.wait_of(pod)
    try:
        tcp = tuple(await runtime.listening_sockets(sandbox_id))
        needs_unix = not tcp and wait is not None and wait.kind is PortWaitKind.INITIALIZING
        return PodListeners(tcp, needs_unix and await runtime.has_unix_listener(sandbox_id))
    except ContainerRuntimeError:
        return None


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

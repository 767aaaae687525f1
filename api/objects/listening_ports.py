"""The ports on which a Compose service's pods listen, and the wait of a new pod for them.

A node reports the TCP ports of a pod in the condition `LISTENING`. A controller keeps those of the
ready pods on their ReplicaSet, which outlives them. A new pod gets a `PortWait` from that record,
and is not ready before it listens. None of this is in the pod template, so it replaces no pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import conditions, first_request
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.system.network.ip_families import host_port
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec
    from holdfast.api.objects.probe_failures import ListeningSocket

DECLARED = "holdfast.dev/declared-ports"
"""On a Deployment: the ports that its service or else its image declares, or `NO_WAIT`."""
NO_WAIT = "unchecked"
EXPECTED = "holdfast.dev/expects-port"
"""On a Deployment: "true" if even its first pod is to listen, because it is a database."""
OBSERVED = "holdfast.dev/observed-ports"
"""On a ReplicaSet: the ports on which its ready pods last listened. It is empty for none."""
AWAITED = "holdfast.dev/awaited-ports"
"""On a pod: its `PortWait`, as in `Changed:80,443`."""
LISTENING = "holdfast.dev/Listening"
"""The type of a pod's condition. If it is true, its message has the ports."""
WAITING = "WaitingForPort"
"""That condition's reason while it keeps the pod unready. The message then says why."""
PORTS_MAX = 32
"""The most ports in any of these values. The lowest are kept."""
_SHOWN_MAX = 3
_PORTS = re.compile(rf"[0-9]{{1,5}}(,[0-9]{{1,5}}){{0,{PORTS_MAX - 1}}}")

Ports = tuple[int, ...]


class PortWaitKind(StrEnum):
    """Why a pod is expected to listen."""

    CHANGED = "Changed"
    """An earlier revision did. The wait ends with the pod, which the rollout's deadline fails."""
    UNCHANGED = "Unchanged"
    """Other pods of the same revision did."""
    FIRST = "First"
    """It is the first pod of a database, which declares a port and has no health check."""
    INITIALIZING = "Initializing"
    """It declares a port, and its health check may pass against a database's temporary server.

    It waits only if it has local sockets and no others when that check first passes.
    """


_LIMITS_S = {
    PortWaitKind.CHANGED: math.inf,
    PortWaitKind.UNCHANGED: 300.0,
    PortWaitKind.FIRST: 120.0,
    PortWaitKind.INITIALIZING: 60.0,
}


class PodListeners(NamedTuple):
    """The listening sockets in a pod's network."""

    tcp: tuple[ListeningSocket, ...] = ()
    has_unix: bool = False

    @property
    def ports(self) -> set[int]:
        """The TCP ports that other pods can reach."""
        return {port for address, port in self.tcp if not address.is_loopback}

    @property
    def are_all_local(self) -> bool:
        """Whether there are some, and only the pod itself can connect to them."""
        return bool(self.tcp or self.has_unix) and not self.ports


class PortWait(NamedTuple):
    """What a pod must listen on before it is ready."""

    kind: PortWaitKind
    ports: Ports = ()
    """It needs all of these. Without any, every port will do."""

    @property
    def limit_s(self) -> float:
        """After how long the pod is ready without them."""
        return _LIMITS_S[self.kind]

    def annotation(self) -> str:
        """Return the value of `AWAITED`."""
        return f"{self.kind}:{format_ports(self.ports)}"

    def is_met_by(self, listeners: PodListeners) -> bool:
        """Return whether a pod with these sockets has waited long enough."""
        return bool(listeners.ports) and listeners.ports.issuperset(self.ports)

    def describe(self, listeners: PodListeners) -> str:
        """Return what a waiting pod lacks, as a predicate without a subject."""
        if self.kind is PortWaitKind.INITIALIZING:
            return "accepts only local connections, as a database does while it creates its files"
        missing = [str(port) for port in self.ports if port not in listeners.ports]
        where = f"port{'s' * (len(missing) > 1)} {phrases.join_first(missing, _SHOWN_MAX)}"
        when = "yet" if self.kind is PortWaitKind.FIRST else "as earlier pods did"
        text = f"does not listen on {where if missing else 'a port'} {when}"
        others = sorted({host_port(str(address), port) for address, port in listeners.tcp})
        return f"{text}, only on {phrases.join_first(others, _SHOWN_MAX)}" if others else text


def format_ports(ports: Iterable[int]) -> str:
    """Return ports as the annotations and the condition have them."""
    return ",".join(map(str, sorted(set(ports))[:PORTS_MAX]))


def parse_ports(text: str) -> Ports:
    """Return the ports in a result of `format_ports`, or none if the text is anything else."""
    return tuple(map(int, text.split(","))) if _PORTS.fullmatch(text) else ()


def is_observed(pod: Pod | PodTemplateSpec) -> bool:
    """Return whether the sockets of a service's pod matter.

    They do not if a readiness check connects to it anyway, or if they are those of the whole node.
    """
    if COMPOSE_PROJECT not in pod.metadata.labels or pod.spec.hostNetwork:
        return False
    handlers = (container.readinessProbe.handler for container in pod.spec.containers)
    connects = any(each.HasField("tcpSocket") or each.HasField("httpGet") for each in handlers)
    return not connects and first_request.FIRST_REQUEST not in pod.metadata.annotations


def wait_of(pod: Pod) -> PortWait | None:
    """Return what a pod must listen on, or None if it has no valid mark."""
    kind, _, ports = pod.metadata.annotations.get(AWAITED, "").partition(":")
    return PortWait(PortWaitKind(kind), parse_ports(ports)) if kind in _LIMITS_S else None


def reported(pod: Pod) -> Ports:
    """Return the ports on which a pod's node has seen it listen."""
    found = conditions.condition(pod.status.conditions, LISTENING)
    return parse_ports(found.message) if found is not None and found.status == "True" else ()


def obstacle(pod: Pod, container: str) -> str:
    """Return the result of `PortWait.describe` if it keeps a container unready, or else "".

    The containers share their sockets, so the first one waits for all.
    """
    found = conditions.condition(pod.status.conditions, LISTENING)
    is_waiting = found is not None and found.reason == WAITING
    return (
        found.message if found and is_waiting and container == pod.spec.containers[0].name else ""
    )

"""Build the Node object and its status, with Kubernetes' labels and condition types.

The agent creates the object once, and afterwards writes only its status.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import machine_ports, run_states
from holdfast.api.objects.network_probes import PROXY_SILENT
from holdfast.api.objects.node_network import DIVERGED, NETPROXY_DOWN
from holdfast.api.objects.pods import volume_fills
from holdfast.api.objects.readiness import AGENT_NOT_READY
from holdfast.api.objects.storage import claims, deleted

FEATURES = (
    claims.CLAIMS_FEATURE,
    deleted.FEATURE,
    volume_fills.FEATURE,
    run_states.FEATURE,
    machine_ports.FEATURE,
    "ExecOverrides",
    "RuntimeOptions",
)
"""The features that every agent declares, also a hollow one. Only a leader of 0.5.0 reads the last
two, and keeps runtime options and the overrides of `exec` from a node without them."""

_NO_PRESSURE = {
    "MemoryPressure": ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    "DiskPressure": ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    "PIDPressure": ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
}
PRESSURE_REASONS = {
    "MemoryPressure": "KubeletHasInsufficientMemory",
    "DiskPressure": "KubeletHasDiskPressure",
    "PIDPressure": "KubeletHasInsufficientPID",
}
"""The reason for each pressure condition while it is True."""
NETWORK_UNAVAILABLE = "NetworkUnavailable"
"""The type of the condition that is True if netproxy could not set up the node's network.

It is written only on nodes where netproxy runs, because other network plugins write it themselves.
In `NodeHealth.problems`, an empty message for it means that the condition is False, and the key
NETPROXY_DOWN beside it selects that reason. The key PROXY_SILENT in its place means Unknown.
"""


@dataclass(frozen=True, slots=True)
class NodeTaint:
    """A taint the node is created with."""

    key: str
    value: str
    effect: str


@dataclass(frozen=True, slots=True)
class NodeDescription:
    """The properties of a node that its Node object reports."""

    name: str
    internal_ip: str
    capacity: Mapping[str, str]
    """Quantity strings by resource name."""
    allocatable: Mapping[str, str]
    """The part of `capacity` that is available to pods, in the same format."""
    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[NodeTaint, ...] = ()
    os: str = "linux"
    architecture: str = "amd64"
    kernel_version: str = ""
    os_image: str = ""
    machine_id: str = ""
    boot_id: str = ""
    runtime_version: str = ""
    agent_version: str = ""
    features: tuple[str, ...] = ()
    """Features that this node declares in addition to FEATURES."""
    images: tuple[tuple[tuple[str, ...], int], ...] = ()
    """The names and the size in bytes of each reported image."""
    additional_ips: tuple[str, ...] = ()
    """The node's address of the other IP family, in a dual-stack cluster."""
    kubelet_port: int = 0
    """The port on which the node's metrics can be scraped, or 0 if there is none."""
    external_ips: tuple[str, ...] = ()
    """The addresses at which the node is reached from the internet."""
    is_same_machine: bool = False
    """Whether the hardware is that on which the node last ran. Only the session reports this."""

    def with_devices(self, devices: Mapping[str, tuple[int, int]]) -> NodeDescription:
        """Return a copy with device resources, each given as its total and healthy count."""
        capacity = {name: str(total) for name, (total, _) in devices.items()}
        allocatable = {name: str(healthy) for name, (_, healthy) in devices.items()}
        return replace(
            self,
            capacity={**self.capacity, **capacity},
            allocatable={**self.allocatable, **allocatable},
        )


@dataclass(frozen=True, slots=True)
class NodeHealth:
    """The state behind the node's conditions."""

    not_ready_message: str = ""
    """Why the node is not ready, or "" if it is."""
    problems: Mapping[str, str] = field(default_factory=dict)
    """The message of each active problem, by condition type. See also NETWORK_UNAVAILABLE.

    An empty message for DIVERGED means False. Without the key, the Node keeps what it has.
    """
    since: Mapping[str, tuple[str, int]] = field(default_factory=dict)
    """Each condition's status and last transition time in Unix seconds, maintained by `observe`."""

    def observe(self, trouble: str, problems: Mapping[str, str], now: float) -> NodeHealth:
        """Return the updated health, with `now` as the transition time of changed conditions.

        `trouble` is why the node is not ready, or "" if it is.
        """
        values = {
            "Ready": "False" if trouble else "True",
            **{kind: "True" if kind in problems else "False" for kind in _NO_PRESSURE},
        }
        if NETWORK_UNAVAILABLE in problems:
            values[NETWORK_UNAVAILABLE] = str(bool(problems[NETWORK_UNAVAILABLE]))
        elif PROXY_SILENT in problems:
            values[NETWORK_UNAVAILABLE] = "Unknown"
        if DIVERGED in problems:
            values[DIVERGED] = str(bool(problems[DIVERGED]))
        transitions = {}
        for kind, value in values.items():
            before = self.since.get(kind)
            transitions[kind] = before if before and before[0] == value else (value, int(now))
        return replace(self, not_ready_message=trouble, problems=problems, since=transitions)


def build_node(node_info: NodeDescription) -> core.Node:
    """Return the Node to create, without a status."""
    node = core.Node()
    node.metadata.name = node_info.name
    labels = node.metadata.labels
    labels["kubernetes.io/hostname"] = node_info.name
    labels["kubernetes.io/os"] = node_info.os
    labels["kubernetes.io/arch"] = node_info.architecture
    labels.update(node_info.labels)
    for taint in node_info.taints:
        node.spec.taints.add(key=taint.key, value=taint.value or None, effect=taint.effect)
    return node


def build_status(node_info: NodeDescription, health: NodeHealth, now: float) -> core.NodeStatus:
    """Return the NodeStatus to write."""
    node_status = core.NodeStatus()
    for name, text in node_info.capacity.items():
        node_status.capacity.get_or_create(name).string = text
    for name, text in node_info.allocatable.items():
        node_status.allocatable.get_or_create(name).string = text
    for address in (node_info.internal_ip, *node_info.additional_ips):
        node_status.addresses.add(type="InternalIP", address=address)
    for address in node_info.external_ips:
        node_status.addresses.add(type="ExternalIP", address=address)
    node_status.addresses.add(type="Hostname", address=node_info.name)
    if node_info.kubelet_port:
        node_status.daemonEndpoints.kubeletEndpoint.Port = node_info.kubelet_port
    info = node_status.nodeInfo
    info.machineID = info.systemUUID = node_info.machine_id
    info.bootID = node_info.boot_id
    info.kernelVersion = node_info.kernel_version
    info.osImage = node_info.os_image
    info.containerRuntimeVersion = node_info.runtime_version
    info.kubeletVersion = info.kubeProxyVersion = node_info.agent_version
    info.operatingSystem = node_info.os
    info.architecture = node_info.architecture
    for names, size_bytes in node_info.images:
        node_status.images.add(names=names, sizeBytes=size_bytes)
    node_status.declaredFeatures.extend(sorted((*FEATURES, *node_info.features)))
    for kind, (reason, message) in _NO_PRESSURE.items():
        if kind in health.problems:
            reason, message = PRESSURE_REASONS[kind], health.problems[kind]
        _condition(node_status, health, kind, reason, message, now)
    if (network_problem := health.problems.get(NETWORK_UNAVAILABLE)) is not None:
        reason = "NetworkSetupFailed" if network_problem else "NetproxyIsUp"
        reason = NETPROXY_DOWN if NETPROXY_DOWN in health.problems else reason
        message = network_problem or "netproxy reports no problems"
        _condition(node_status, health, NETWORK_UNAVAILABLE, reason, message, now)
    elif silence := health.problems.get(PROXY_SILENT):
        _condition(node_status, health, NETWORK_UNAVAILABLE, PROXY_SILENT, silence, now)
    _add_divergence(node_status, health, now)
    if health.not_ready_message:
        _condition(node_status, health, "Ready", AGENT_NOT_READY, health.not_ready_message, now)
    else:
        _condition(
            node_status, health, "Ready", "KubeletReady", "kubelet is posting ready status", now
        )
    return node_status


def _add_divergence(node_status: core.NodeStatus, health: NodeHealth, now: float) -> None:
    if (differences := health.problems.get(DIVERGED)) is not None:
        reason = "DifferenceLasts" if differences else "NoDifference"
        message = differences or "the node runs what the cluster has on record"
        _condition(node_status, health, DIVERGED, reason, message, now)


def _condition(
    node_status: core.NodeStatus,
    health: NodeHealth,
    kind: str,
    reason: str,
    message: str,
    now: float,
) -> None:
    value, changed_at = health.since.get(kind, ("True" if kind == "Ready" else "False", int(now)))
    condition = node_status.conditions.add(type=kind, status=value, reason=reason, message=message)
    condition.lastHeartbeatTime.seconds = int(now)
    condition.lastTransitionTime.seconds = changed_at

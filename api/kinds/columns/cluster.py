"""Printer columns of Nodes, Namespaces, ConfigMaps, Secrets, Events and the cluster's other kinds.

A `Column` takes a name, a type, a priority (0 to show it always, 1 only with `-o wide`) and the
function that returns a cell's text.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from holdfast.api.kinds import cells
from holdfast.api.kinds.kind import AGE, NAME, Column

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ROLE_PREFIX = "node-role.kubernetes.io/"


def node_status(node: core.Node, _now: float = 0.0) -> str:
    """Return "Ready", "NotReady" or "Unknown", plus ",SchedulingDisabled" for a cordoned node."""
    ready = [c.status for c in node.status.conditions if c.type == "Ready"]
    word = ("Ready" if ready[0] == "True" else "NotReady") if ready else "Unknown"
    return word + (",SchedulingDisabled" if node.spec.unschedulable else "")


def _roles(node: core.Node, _now: float) -> str:
    labels = node.metadata.labels
    roles = {key.removeprefix(ROLE_PREFIX) for key in labels if key.startswith(ROLE_PREFIX)}
    return cells.joined(sorted(filter(None, roles | {labels.get("kubernetes.io/role", "")})))


def _address(node: core.Node, address_type: str) -> str:
    from holdfast.api.values import node_addresses

    return next(iter(node_addresses.of_type(node, address_type)), cells.NONE)


def _kernel(node: core.Node, _now: float) -> str:
    info = node.status.nodeInfo
    architecture_suffix = f" ({info.architecture})" if info.architecture else ""
    return (info.kernelVersion or cells.UNKNOWN) + architecture_suffix


NODES = (
    NAME,
    Column("Status", "string", 0, node_status),
    Column("Roles", "string", 0, _roles),
    AGE,
    Column("Version", "string", 0, lambda n, _now: n.status.nodeInfo.kubeletVersion),
    Column("Internal-IP", "string", 1, lambda n, _now: _address(n, "InternalIP")),
    Column("External-IP", "string", 1, lambda n, _now: _address(n, "ExternalIP")),
    Column("OS-Image", "string", 1, lambda n, _now: n.status.nodeInfo.osImage or cells.UNKNOWN),
    Column("Kernel-Version", "string", 1, _kernel),
    Column(
        "Container-Runtime",
        "string",
        1,
        lambda n, _now: n.status.nodeInfo.containerRuntimeVersion or cells.UNKNOWN,
    ),
)


def _creation_time(message: Any, _now: float) -> str:
    when = datetime.fromtimestamp(message.metadata.creationTimestamp.seconds, UTC)
    return when.strftime("%Y-%m-%dT%H:%M:%SZ")


NAMESPACES = (NAME, Column("Status", "string", 0, lambda n, _now: n.status.phase), AGE)

CONFIG_MAPS = (
    NAME,
    Column("Data", "integer", 0, lambda c, _now: str(len(c.data) + len(c.binaryData))),
    AGE,
)

SECRETS = (
    NAME,
    Column("Type", "string", 0, lambda secret, _now: secret.type),
    Column("Data", "integer", 0, lambda secret, _now: str(len(secret.data))),
    AGE,
)

CREATED_AT = (NAME, Column("Created At", "string", 0, _creation_time))
"""The columns of LimitRanges, Roles, ClusterRoles and CRDs."""


def _usage(quota: core.ResourceQuota, *, limits: bool) -> str:
    """Format usage like "cpu: 1/2, pods: 3/10", for either the "limits.*" resources or the rest."""
    used = {name: item.string for name, item in quota.status.used.items()}
    return ", ".join(
        f"{name}: {used.get(name, '0')}/{item.string}"
        for name, item in sorted(quota.status.hard.items())
        if name.startswith("limits.") is limits
    )


QUOTAS = (
    NAME,
    Column("Request", "string", 0, lambda quota, _now: _usage(quota, limits=False)),
    Column("Limit", "string", 0, lambda quota, _now: _usage(quota, limits=True)),
    AGE,
)

LEASES = (
    NAME,
    Column("Holder", "string", 0, lambda lease, _now: lease.spec.holderIdentity),
    AGE,
)


def _first_seen(event: core.Event, now: float) -> str:
    return cells.age(event.firstTimestamp if event.firstTimestamp.seconds else event.eventTime, now)


def _last_seen(event: core.Event, now: float) -> str:
    if event.HasField("series"):
        return cells.age(event.series.lastObservedTime, now)
    if event.lastTimestamp.seconds:
        return cells.age(event.lastTimestamp, now)
    return _first_seen(event, now)


def _object(event: core.Event, _now: float) -> str:
    target = event.involvedObject
    return f"{target.kind.lower()}/{target.name}" if target.name else target.kind.lower()


def _source(event: core.Event, _now: float) -> str:
    component = event.source.component or event.reportingComponent
    return ", ".join(filter(None, (component, event.source.host or event.reportingInstance)))


def _count(event: core.Event, _now: float) -> str:
    return str(event.series.count if event.HasField("series") else event.count or 1)


EVENTS = (
    Column("Last Seen", "string", 0, _last_seen),
    Column("Type", "string", 0, lambda event, _now: event.type),
    Column("Reason", "string", 0, lambda event, _now: event.reason),
    Column("Object", "string", 0, _object),
    Column("Subobject", "string", 1, lambda event, _now: event.involvedObject.fieldPath),
    Column("Source", "string", 1, _source),
    Column("Message", "string", 0, lambda event, _now: event.message.strip()),
    Column("First Seen", "string", 1, _first_seen),
    Column("Count", "string", 1, _count),
    Column("Name", "string", 1, NAME.getter),
)


def _component_health(component: core.ComponentStatus, _now: float) -> str:
    return "Healthy" if any(c.status == "True" for c in component.conditions) else "Unhealthy"


COMPONENT_STATUSES = (
    NAME,
    Column("Status", "string", 0, _component_health),
    Column("Message", "string", 0, lambda status, _: "".join(c.message for c in status.conditions)),
    Column("Error", "string", 0, lambda status, _: "".join(c.error for c in status.conditions)),
)


PRIORITY_CLASSES = (
    NAME,
    Column("Value", "integer", 0, lambda item, _now: str(item.value)),
    Column("Global-Default", "string", 0, lambda item, _now: str(item.globalDefault).lower()),
    AGE,
    Column("PreemptionPolicy", "string", 0, lambda item, _now: item.preemptionPolicy),
)

RUNTIME_CLASSES = (NAME, Column("Handler", "string", 0, lambda item, _now: item.handler), AGE)


def _service(item: Any, _now: float) -> str:
    service = item.spec.service
    return f"{service.namespace}/{service.name}" if item.spec.HasField("service") else "Local"


def _available(item: Any, _now: float) -> str:
    for condition in item.status.conditions:
        if condition.type == "Available":
            suffix = (
                f" ({condition.reason})" if condition.reason and condition.status != "True" else ""
            )
            return f"{condition.status}{suffix}"
    return "Unknown"


API_SERVICES = (
    NAME,
    Column("Service", "string", 0, _service),
    Column("Available", "string", 0, _available),
    AGE,
)

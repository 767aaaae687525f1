"""Keeps the EndpointSlices that lead from the gateway's Services to the gateway nodes.

Each port has its own slice in each IP family, so a new port does not disturb the others. A node is
listed while it is Ready and its gateway listens on the port. HAProxy keeps serving without its
agent and without a leader, so a gateway that is not connected stays listed, but one is added only
with a current table. If no Ready node listens on a port, the connected gateways of the other nodes
are listed. Without those, as when all programs restart, the listed nodes stay until they are lost.
A connected gateway also stays while only its node agent or its runtime restarts.

A gateway that has missed a change may send requests to pods that are gone. While another one is up
to date, it is listed as terminating, so it gets only the outside traffic that reaches its own node.

The controller needs the gateways' reports, so `control.features.gateway` runs it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.features.gateway import gateway
from holdfast.api.kinds.indexes import SERVICE
from holdfast.api.objects import owners
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.rules.endpoints import ENDPOINTS_MAX
from holdfast.control.controllers.endpointslice.controller import (
    MANAGED_BY,
    SERVICE_NAME,
    ip_families_of,
)
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.updates import (
    event_about,
    remove_conditions,
    update_object,
)
from holdfast.control.features.gateway.controllers.inventory import (
    NO_GATEWAY_NODES,
    SOURCE,
    GatewayInventory,
    GatewayNode,
    is_gateway_service,
)
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Hashable, Iterable, Mapping, Sequence

    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.store.commands import Key

MANAGER = "gateway.holdfast.dev"
SERVED = "holdfast.dev/ServedByGateway"
"""The type of the condition that a Service has, as False, while no gateway serves any port."""
PENDING, NOT_CONNECTED = STARTING_REASONS = ("Pending", "GatewayNotConnected")
"""The reasons of that condition through which every new Service passes."""
EVENT_INTERVAL_S = 60.0
"""The time between two Events about the problems of one node's gateway."""
CATCH_UP_S = 2.0
"""How long a gateway stays ready after it has missed a change.

Moving a load balancer's address ends its connections, which a quick reconnection should not do.
"""


@dataclass(frozen=True, slots=True)
class GatewayState:
    """What the leader knows about one node's gateway."""

    connected: bool = False
    listening_ports: frozenset[int] | None = None
    """The node ports on which HAProxy accepts connections, or None if they were not reported."""
    problem: str = ""
    """Why the gateway cannot serve, or cannot serve everything, or ""."""
    is_stale: bool = False
    """Whether its table is from before it connected, or from before its node returned."""
    redirect_loops: frozenset[tuple[str, str]] = frozenset()
    """The items of `GatewayReport.redirect_loops`."""

    def listens_on(self, port: int, *, is_listed: bool) -> bool:
        """Return whether the node belongs in a port's slice, given whether it is in it now."""
        if self.listening_ports is None:
            return is_listed
        return port in self.listening_ports and (
            is_listed or (self.connected and not self.is_stale)
        )


@dataclass(frozen=True, slots=True)
class GatewayConnections:
    """Which gateways are connected to the leader. Its collections change during the term."""

    began_at: float
    """The start of the term, in Unix seconds."""
    connected: Container[str]
    lost_at: dict[str, float]
    """When each node's gateway last disconnected."""
    services: Iterable[Key]
    """The gateway's Services."""
    behind_since: dict[str, float] = field(default_factory=dict)
    """For each connected gateway that lacks a change, since when it has applied none."""
    diverged: dict[str, tuple[float, str]] = field(default_factory=dict)
    """For each connected gateway whose HAProxy does not have the table, since when, and why."""


_UNKNOWN = GatewayState()


class GatewayEndpointsController:
    """Writes the slices, and reports the gateways' problems. A key names a Service or a node."""

    name = "gateway-endpoints-controller"
    interval_s = 0.02

    def __init__(self, states: Mapping[str, GatewayState]) -> None:
        """`states` is by node. Whoever changes it must reconcile the keys from `state_changed`."""
        self._states = states
        self._inventory = GatewayInventory()
        self._next_event_at: dict[str, float] = {}  # by node
        self._catch_up_by: dict[str, float] = {}  # by node, for gateways that missed a change
        self.event_handlers: Mapping[str, EventHandler] = {
            "nodes": self._node_changed,
            "services": self._service_changed,
            SLICES: _slice_changed,
        }

    def connections(self) -> dict[str, bool]:
        """Return by node whether each gateway that should run is connected.

        Any thread may call this.
        """
        nodes = list(self._inventory.nodes) if self._inventory.services else []
        return {name: self._states.get(name, _UNKNOWN).connected for name in nodes}

    def state_changed(self, view: ClusterView, node: str, old: GatewayState) -> list[ReconcileKey]:
        """Return the keys to reconcile after a gateway's state has changed."""
        new, keys = self._states[node], list(self._inventory.services)
        if (old.connected, old.problem, old.is_stale) != (new.connected, new.problem, new.is_stale):
            return [*keys, ReconcileKey("", node, resource="nodes")]
        if old.listening_ports is None or new.listening_ports is None:
            return keys
        changed = old.listening_ports ^ new.listening_ports
        return [
            key
            for key in keys
            if (entry := view.get("services", key.namespace, key.name))
            and any(port.nodePort in changed for port in entry.message.spec.ports)
        ]

    def missed_change(self, node: str, now: float) -> list[ReconcileKey]:
        """Record that a gateway cannot be sent a change, and return the keys to reconcile."""
        if node in self._catch_up_by:
            return []
        self._catch_up_by[node] = now + CATCH_UP_S
        return list(self._inventory.services)

    def caught_up(self, node: str) -> list[ReconcileKey]:
        """Record that a gateway has applied a complete table, and return the keys to reconcile."""
        return [] if self._catch_up_by.pop(node, None) is None else list(self._inventory.services)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Write a Service's slices and its condition, or record the problem of a node's gateway."""
        if key.resource == "nodes":
            return self._report_problem(view, key.name, now)
        slices = view.by_index(SLICES, SERVICE, f"{key.namespace}/{key.name}")
        existing = [slice_entry for slice_entry in slices if _is_ours(slice_entry)]
        entry = view.get("services", key.namespace, key.name)
        desired = []
        actions: list[WriteAction] = []
        if entry is not None:
            service, problem = entry.message, None
            if is_gateway_service(view, service):
                desired = self._desired_slices(service, existing, now)
                has_tcp = any(port.protocol == "TCP" for port in service.spec.ports)
                if has_tcp and not any(item.endpoints for item in desired):
                    problem = self._problem()
            actions += _write_condition(entry, problem, now)
        may_create = accepts_new_objects(view, key.namespace)
        actions += slice_writes(desired, existing, _identity, may_create=may_create)
        if len(actions) > WRITES_MAX:
            return Decision(actions[:WRITES_MAX], now)
        deadlines = (at for at in self._catch_up_by.values() if at > now)
        return Decision(actions, min(deadlines, default=None))

    def _terminating_nodes(
        self, nodes: Iterable[str], existing: Sequence[CacheEntry], now: float
    ) -> set[str]:
        """Return the gateways that are too far behind, if any of `nodes` can take their traffic.

        Only the existing slices tell a new leader which gateways were behind before its term.
        """
        states = {name: self._states.get(name, _UNKNOWN) for name in nodes}
        synced = {name for name, state in states.items() if state.connected and not state.is_stale}
        behind = {
            endpoint.nodeName
            for entry in existing
            for endpoint in entry.message.endpoints
            if endpoint.conditions.terminating and endpoint.nodeName not in synced
        }
        if synced - self._catch_up_by.keys():
            behind |= {name for name, at in self._catch_up_by.items() if at <= now}
        return behind if states.keys() - behind else set()

    def _node_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if update.new is None:
            self._catch_up_by.pop(update.entry.key.name, None)
        return list(self._inventory.services) if self._inventory.update_node(update) else ()

    def _service_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        key = self._inventory.update_service(update)
        return () if key is None else (key,)

    def _desired_slices(
        self, service: core.Service, existing: Sequence[CacheEntry], now: float
    ) -> list[discovery.EndpointSlice]:
        """Return the slices that have endpoints."""
        listed = {
            (port.port, endpoint.nodeName)
            for entry in existing
            for port in entry.message.ports
            for endpoint in entry.message.endpoints
        }
        desired = []
        for port in service.spec.ports:
            listening = self._serving_nodes(port.nodePort, listed) if port.protocol == "TCP" else []
            for family in ip_families_of(service):
                addresses = {
                    name: address
                    for name, node in listening[:ENDPOINTS_MAX]
                    for address in reversed(node.internal_ips)  # so that the first one is kept
                    if ip_families.family_of(address) == family
                }
                if addresses:
                    terminating = self._terminating_nodes(addresses, existing, now)
                    desired.append(_slice(service, port, family, addresses, terminating))
        return desired

    def _serving_nodes(
        self, port: int, listed: Container[tuple[int, str]]
    ) -> list[tuple[str, GatewayNode]]:
        """Return the nodes that should get a node port's traffic, sorted by name."""
        listening = [
            (name, node)
            for name, node in sorted(self._inventory.nodes.items())
            if self._states.get(name, _UNKNOWN).listens_on(port, is_listed=(port, name) in listed)
        ]
        connected = {name for name, _ in listening if self._states.get(name, _UNKNOWN).connected}
        healthy = [
            (name, node)
            for name, node in listening
            if node.ready or (node.is_interrupted and name in connected)
        ]
        return (
            healthy
            or [(name, node) for name, node in listening if name in connected]
            or [(name, node) for name, node in listening if not node.is_lost]
        )

    def _problem(self) -> tuple[str, str]:
        """Return the reason and the message for a Service that no gateway serves."""
        nodes = self._inventory.nodes
        if not nodes:
            return "NoGatewayNodes", NO_GATEWAY_NODES
        ready = sorted(name for name, node in nodes.items() if node.ready and node.internal_ips)
        if all(node.has_loopback_ip and not node.internal_ips for node in nodes.values()):
            return "LoopbackAddress", (
                f'The node "{min(nodes)}" has only the address 127.0.0.1, to which a Service cannot'
                " forward, because its machine had no default route; connect the machine to a"
                " network and restart the node agent, or `holdfast up`"
            )
        if not ready:
            return "GatewayNodesNotReady", (
                f"No node with the label {GATEWAY_NODE_LABEL}=true is Ready and has an InternalIP;"
                f" see: holdfast why node/{min(nodes)}"
            )
        states = {name: self._states.get(name, _UNKNOWN) for name in ready}
        for name, state in states.items():
            if state.problem:
                return "GatewayProblem", f'The gateway on node "{name}" reports: {state.problem}'
        if any(state.connected for state in states.values()):
            return PENDING, "No gateway accepts connections yet"
        return NOT_CONNECTED, (
            "No gateway has connected yet; if this lasts, check that `holdfast gateway` runs on"
            f' node "{ready[0]}"'
        )

    def _report_problem(self, view: ClusterView, node: str, now: float) -> Decision:
        if now < (next_at := self._next_event_at.get(node, now)):
            return Decision(requeue_at=next_at)
        state, entry = self._states.get(node, _UNKNOWN), view.get("nodes", "", node)
        if entry is None or not state.connected or not state.problem:
            self._next_event_at.pop(node, None)
            return NOTHING
        next_at = self._next_event_at[node] = now + EVENT_INTERVAL_S
        event = event_about(SOURCE, entry, "GatewayProblem", state.problem, warning=True)
        return Decision(requeue_at=next_at, events=[event])


def _is_ours(entry: CacheEntry) -> bool:
    return bool(entry.message.metadata.labels.get(MANAGED_BY) == MANAGER)


def _slice_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    return [
        ReconcileKey(entry.key.namespace, entry.message.metadata.labels.get(SERVICE_NAME, ""))
        for entry in (update.old, update.new)
        if entry is not None and _is_ours(entry)
    ]


def _slice(
    service: core.Service,
    port: core.ServicePort,
    family: str,
    addresses: Mapping[str, str],
    terminating: Container[str],
) -> discovery.EndpointSlice:
    """Return the slice of one port and family. `addresses` is by node."""
    message = discovery.EndpointSlice(addressType=family)
    metadata, name = message.metadata, service.metadata.name
    metadata.namespace, metadata.generateName = service.metadata.namespace, f"{name}-"
    metadata.labels.update({SERVICE_NAME: name, MANAGED_BY: MANAGER})
    metadata.labels[gateway.SERVICE_LABEL] = service.metadata.labels.get(gateway.SERVICE_LABEL, "")
    metadata.ownerReferences.append(
        owners.controller_reference(kinds.by_resource("services"), service)
    )
    message.ports.add(name=port.name, protocol="TCP", port=port.nodePort)
    for node, address in addresses.items():
        conditions = message.endpoints.add(addresses=[address], nodeName=node).conditions
        conditions.serving, conditions.terminating = True, node in terminating
        conditions.ready = not conditions.terminating
    return message


def slice_writes(
    desired: Iterable[discovery.EndpointSlice],
    existing: Iterable[CacheEntry],
    identity: Callable[[discovery.EndpointSlice], Hashable],
    *,
    may_create: bool,
) -> list[WriteAction]:
    """Return the writes that turn the existing slices into the desired ones of equal `identity`."""
    missing = {identity(message): message for message in desired}
    actions: list[WriteAction] = []
    for entry in existing:
        wanted = missing.pop(identity(entry.message), None)
        if wanted is None:
            delete = Intent(IntentVerb.DELETE, *entry.key, expect_revision=entry.revision)
            actions.append(WriteAction(delete))
        else:
            actions += _update_slice(entry, wanted)
    return actions + [
        WriteAction(
            Intent(
                IntentVerb.CREATE,
                SLICES,
                message.metadata.namespace,
                message.metadata.name,
                message,
            )
        )
        for message in missing.values()
        if may_create
    ]


def _identity(message: discovery.EndpointSlice) -> tuple[str, ...]:
    """Return the owners, the family and the port names, which an update never changes."""
    uids = (owner.uid for owner in message.metadata.ownerReferences)
    return (*uids, message.addressType, *(port.name for port in message.ports))


def _update_slice(entry: CacheEntry, wanted: discovery.EndpointSlice) -> Sequence[WriteAction]:
    def change(copy: discovery.EndpointSlice) -> None:
        copy.metadata.labels.update(wanted.metadata.labels)
        copy.metadata.annotations.update(wanted.metadata.annotations)
        del copy.ports[:], copy.endpoints[:]
        copy.ports.extend(wanted.ports)
        copy.endpoints.extend(wanted.endpoints)

    return update_object(entry, change).actions


def _write_condition(
    entry: CacheEntry, problem: tuple[str, str] | None, now: float
) -> Sequence[WriteAction]:
    def change(service: core.Service) -> None:
        if problem is None:
            remove_conditions(service, [SERVED])
        else:
            set_condition(service.status.conditions, SERVED, "False", now, *problem)

    return update_object(entry, change, "status").actions

"""Gives the Services of `api.objects.machine_ports` their machines, and the ports that are free.

Clients and DNS records have a machine's address, so ports leave it only on request, or when its
Node is deleted. A port has one owner. If two Services have got it at once, the older keeps it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING

from holdfast.api.objects import (
    events,
    external_ips,
    host_ports,
    machine_ports,
    port_grants,
    readiness,
    unreachable,
)
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.machine_ports import ANY, INDEX, MOVE, PortReason
from holdfast.api.objects.node_network import REPORT, report_of
from holdfast.api.objects.references import selects
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.api.values import node_addresses
from holdfast.control.cache.indexes import NODE, SERVICE, SERVICE_LABEL
from holdfast.control.controllers import port_homes
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about, key_of, update_object
from holdfast.control.registry.addresses.services import NODE_PORTS
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node, Service
    from holdfast.api.objects.port_grants import HostPortKey
    from holdfast.control.cache import CacheEntry, CacheUpdate

RETRY_S = 1.0
"""How often a Service checks whether the owner of a port has let go of it."""
RELEASED_MAX = 1000
_SLICES = "endpointslices.discovery.k8s.io"
_SOURCE = events.EventSource("machine-port-controller")


class MachinePortController:
    """Writes the status of those Services. A key names one."""

    name = "machine-port-controller"
    interval_s = 0.05

    def __init__(self) -> None:
        # The nodes of each port of the latest Services that were deleted, by namespace. A service
        # that is renamed gets another Service, which takes over the address.
        self._released: dict[tuple[str, HostPortKey], list[str]] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            "services": self._service_changed,
            _SLICES: _slice_changed,
            "nodes": _node_changed,
            "namespaces": _namespace_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the status, and afterwards remove the request for a move that it reflects."""
        entry = view.get("services", key.namespace, key.name)
        if entry is None or not machine_ports.is_published(entry.message):
            return NOTHING
        ports = sorted(machine_ports.wanted(entry.message))
        released = (self._released.get((key.namespace, port)) for port in ports)
        claim = _PortClaim(view, entry, next(filter(None, released), []))
        nodes, before = claim.choose_nodes(), machine_ports.lasting_nodes(entry.message)
        reason, message = claim.state_on(nodes)
        update = update_object(entry, partial(claim.write, nodes, reason, message, now), "status")
        requeue_at = now + RETRY_S if reason is PortReason.UNAVAILABLE else None
        for action in update.actions:
            text = f"Its ports have moved from {', '.join(before)} to {', '.join(nodes)}"
            has_moved = before and nodes and not {*nodes} <= {*before}
            event = event_about(_SOURCE, entry, "PortsMoved", text) if has_moved else None
            return Decision([WriteAction(action.intent, event)], requeue_at)
        request = entry.message.metadata.annotations.get(MOVE)
        if request is None or (not request and not all(map(claim.is_usable, before))):
            return Decision(requeue_at=requeue_at)
        error = claim.obstacle_to_moving(request) if request else ""
        return Decision(update_object(entry, partial(_end_request, error)).actions, requeue_at)

    def _service_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the Services that ask for a port of the changed one, which may be among them."""
        service: Service = update.entry.message
        if update.new is None and (nodes := machine_ports.lasting_nodes(service)):
            for port in machine_ports.wanted(service):
                self._released[service.metadata.namespace, port] = nodes
            while len(self._released) > RELEASED_MAX:
                del self._released[next(iter(self._released))]
        if not external_ips.is_externally_accessible(service):
            return ()
        ports = machine_ports.wanted(service)
        rivals = (view.by_index("services", INDEX, str(port)) for port in ports)
        return {key_of(entry): None for found in rivals for entry in found}


def _end_request(error: str, service: Service) -> None:
    annotations = service.metadata.annotations
    del annotations[MOVE]
    annotations.pop(machine_ports.MOVE_ERROR, None)
    if error:
        annotations[machine_ports.MOVE_ERROR] = error


def _slice_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    part = update.entry
    entry = view.get("services", part.key.namespace, part.labels.get(SERVICE_LABEL, ""))
    return [key_of(entry)] if entry and machine_ports.is_published(entry.message) else ()


def _node_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    services = view.by_index("services", INDEX, ANY)
    is_same = not services or _facts_of(update.old) == _facts_of(update.new)
    return () if is_same else [*map(key_of, services)]


def _facts_of(entry: CacheEntry[Node] | None) -> object:
    if entry is None:
        return None
    node = entry.message
    state = node.spec.unschedulable, unreachable.is_down(node), _forwards(node)
    return address_of(node), state, node.metadata.annotations.get(REPORT)


def _namespace_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    services = view.by_index("services", INDEX, ANY)
    return [key_of(each) for each in services if each.key.namespace == update.entry.key.name]


def _forwards(node: Node) -> bool:
    return machine_ports.FEATURE in node.status.declaredFeatures


def address_of(node: Node) -> str:
    """Return the address under which clients know a machine, or ""."""
    texts = (*node_addresses.of_type(node, "ExternalIP"), *node_addresses.internal_ips(node))
    return next(filter(None, map(ip_families.canonical_address, texts)), "")


class _PortClaim:
    """What one Service asks for, and what is in its way."""

    def __init__(
        self, view: ClusterView, entry: CacheEntry[Service], released: Sequence[str]
    ) -> None:
        self._view, self._entry, self._released = view, entry, released
        self._service, self._namespace = entry.message, entry.key.namespace
        self._ports = sorted(machine_ports.wanted(self._service))
        self._allowed = machine_ports.allowed(self._service)
        self._is_everywhere = self._service.spec.loadBalancerClass == machine_ports.ALL_MACHINES
        self._obstacles: dict[str, dict[HostPortKey, str]] = {}

    def choose_nodes(self) -> list[str]:
        """Return the machines on which the ports are to be."""
        if self._is_everywhere:
            nodes = (each.key.name for each in self._view.list("nodes") if _forwards(each.message))
            return [*nodes][: machine_ports.MACHINES_MAX]
        request = self._service.metadata.annotations.get(MOVE)
        if request and not self.obstacle_to_moving(request):
            return [request]
        present = [*filter(self._node, self._allowed or self._inherited())]
        staying = [*filter(self.is_usable, present)] if request == "" else present
        return staying or self._beside_pods() or present

    def _inherited(self) -> Sequence[str]:
        deployments = port_homes.deployments_behind(self._view, self._service)
        recorded = [
            n for each in deployments for n in port_homes.recorded(self._view, each.message)
        ]
        return recorded or [*filter(self.is_usable, self._released)]

    def _beside_pods(self) -> list[str]:
        """Return the node that has the most pods, among those that can take the ports."""
        usable = (name for name, _ in self._pod_counts.most_common() if self.is_usable(name))
        return next(([name] for name in usable if not self.obstacle_to_moving(name)), [])

    @cached_property
    def _pod_counts(self) -> Counter[str]:
        parts = self._view.by_index(_SLICES, SERVICE, f"{self._namespace}/{self._entry.key.name}")
        endpoints = (each for part in parts for each in part.message.endpoints)
        return Counter(sorted(e.nodeName for e in endpoints if not e.conditions.terminating))

    def _node(self, name: str) -> Node | None:
        entry = self._view.get("nodes", "", name)
        return entry.message if entry else None

    def is_usable(self, name: str) -> bool:
        """Return whether a node is neither cordoned nor down."""
        node = self._node(name)
        return node is not None and not (node.spec.unschedulable or unreachable.is_down(node))

    def obstacle_to_moving(self, name: str) -> str:
        """Return why a node cannot take all of the ports, or ""."""
        if (node := self._node(name)) is None:
            return f'there is no node "{name}"'
        if unreachable.is_down(node):
            return f"{name} is down"
        return next(iter(self._obstacles_on(name).values()), "")

    def _obstacles_on(self, name: str) -> dict[HostPortKey, str]:
        if name not in self._obstacles:
            node = self._node(name)
            assert node is not None, "only nodes that exist are chosen"
            reasons = ((port, self._obstacle(node, port)) for port in self._ports)
            self._obstacles[name] = {port: reason for port, reason in reasons if reason}
        return self._obstacles[name]

    def _obstacle(self, node: Node, port: HostPortKey) -> str:
        name = node.metadata.name
        if self._policy.is_confined and port not in self._policy.granted_ports:
            command = port_grants.grant_command([port], self._namespace)
            return f"port {port} needs a grant from an administrator: `{command}`"
        if not _forwards(node):
            return f"{name} needs an upgrade in order to open port {port}"
        has_it = port in self._allowed.get(name, ())
        owner = self._rival(node, port, has_it=has_it) or ("" if has_it else self._user(name, port))
        return owner and f"port {port} of {name} is already allocated to {owner}"

    @cached_property
    def _policy(self) -> NamespacePolicy:
        entry = self._view.get("namespaces", "", self._namespace)
        return NamespacePolicy.of(entry.message) if entry else NamespacePolicy()

    def _rival(self, node: Node, port: HostPortKey, *, has_it: bool) -> str:
        """Return the Service that has a port of a node, as a message names it, or ""."""
        if self._view.get(NODE_PORTS, "", str(port.number)):
            return "a Service as its node port"
        for other in self._view.by_index("services", INDEX, str(port)):
            is_ahead = other.created < self._entry.created or not has_it
            held = machine_ports.allowed(other.message).get(node.metadata.name, ())
            if other.key != self._entry.key and is_ahead and port in held:
                return self._name_of("service", other)
        for address in node.status.addresses:
            canonical = ip_families.canonical_address(address.address)
            for other in self._view.by_index("services", external_ips.INDEX, canonical):
                if other.key != self._entry.key and port in machine_ports.wanted(other.message):
                    is_gateway = host_ports.uses_host_ports(other.message)
                    return port_grants.GATEWAY if is_gateway else self._name_of("service", other)
        return ""

    def _user(self, name: str, port: HostPortKey) -> str:
        """Return the other owner of a host port. Its own pods bind it if their mode was host."""
        for other in self._view.by_index("namespaces", port_grants.INDEX, port_grants.HAS_GRANTS):
            if other.key.name != self._namespace and port in port_grants.granted(other.message):
                return "another namespace"
        selector = dict(self._service.spec.selector)
        for pod in self._view.by_index("pods", NODE, name):
            is_own = pod.key.namespace == self._namespace and selects(selector, pod.labels)
            has_port = not is_own and port in port_grants.used_by(pod.message.spec)
            if has_port and readiness.pod_active(pod.message):
                return self._name_of("pod", pod)
        return ""

    def _name_of(self, kind: str, other: CacheEntry) -> str:
        """The team that reads the condition may not read other namespaces."""
        is_own = other.key.namespace == self._namespace
        return f"{kind}/{other.key.name}" if is_own else f"a {kind} of another namespace"

    def state_on(self, names: Sequence[str]) -> tuple[PortReason, str]:
        """Return the reason and the message of the condition, for the chosen machines."""
        for name in names or filter(self.is_usable, self._pod_counts):
            if obstacle := next(iter(self._obstacles_on(name).values()), ""):
                return PortReason.UNAVAILABLE, obstacle
        nodes = [*filter(None, map(self._node, names))]
        for node in nodes:
            busy = report_of(node.metadata.annotations).busy_ports
            for port in (port for port in self._ports if str(port) in busy):
                return PortReason.UNAVAILABLE, (
                    f"cannot publish port {port} on {node.metadata.name}: address already in use;"
                    " stop the program that listens there, or publish another port"
                )
        if not nodes:
            return PortReason.NO_PODS, "its ports open on the machine of its first pod"
        lasting = [] if self._is_everywhere else nodes
        listed = ", ".join(port_grants.format_ports(self._ports))
        for node in filter(unreachable.is_down, lasting):
            text = f"port {listed} is closed at {address_of(node)}, because {node.metadata.name} is"
            return PortReason.DOWN, f"{text} down"
        for node in (each for each in lasting if each.spec.unschedulable):
            if (name := node.metadata.name) not in self._pod_counts:
                text = f"{name} is drained, but has port {listed}, which closes when that stops"
                return PortReason.DRAINED, text
        return PortReason.OPEN, ""

    def write(
        self, names: Sequence[str], reason: PortReason, message: str, now: float, service: Service
    ) -> None:
        """Put the machines and the condition into a copy of the Service."""
        ingress = service.status.loadBalancer.ingress
        del ingress[:]
        for node in filter(None, map(self._node, names)):
            machine = ingress.add(hostname=node.metadata.name)
            if address := address_of(node):
                machine.ip, machine.ipMode = address, "Proxy"
            for port in self._ports:
                if port not in self._obstacles_on(machine.hostname):
                    machine.ports.add(port=port.number, protocol=port.protocol)
        status = str(reason in (PortReason.OPEN, PortReason.DRAINED))
        set_condition(service.status.conditions, machine_ports.OPEN, status, now, reason, message)


REGISTRATION = ControllerRegistration(create=lambda _: MachinePortController(), runs_in_plan=False)

"""Gives the gateway's Services the addresses of the gateway nodes, if the pool has none for them.

This needs an administrator's permission for each port. A Service keeps its host ports until that is
withdrawn, even if a pool appears, because DNS records point at the nodes. Free ports go to the
oldest Service that can use them. All Services are reconciled under one key, so no two get the same
port. No node answers ARP for these addresses, because they are not marked as from the pool.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.features.gateway import gateway
from holdfast.api.objects import host_ports, load_balancer_pool
from holdfast.api.objects.conditions import condition, set_condition
from holdfast.api.objects.host_ports import FROM_HOST_PORTS, uses_host_ports
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.control.controllers.endpointslice.controller import ip_families_of
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import remove_conditions, update_object
from holdfast.control.features.gateway.controllers.inventory import (
    GatewayInventory,
    is_gateway_service,
)
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheUpdate

HOST_PORTS = ReconcileKey("", "host-ports")
NODES_MAX = 100
"""The most nodes whose addresses a Service gets."""


class HostPortsController:
    """Grants and withdraws host ports. Its only key is `HOST_PORTS`."""

    name = "gateway-host-ports-controller"
    interval_s = 0.05

    def __init__(self) -> None:
        self._inventory = GatewayInventory()
        self._holders: set[ReconcileKey] = set()  # with the condition, even if they lost the label
        self.event_handlers: Mapping[str, EventHandler] = {
            "namespaces": self._namespace_changed,
            "nodes": self._node_changed,
            "services": self._service_changed,
        }

    def reconcile(self, view: ClusterView, _key: ReconcileKey, now: float) -> Decision:
        """Bring the statuses of all gateway Services in line with the permission and the nodes."""
        settings = view.get("namespaces", "", gateway.SETTINGS_NAMESPACE)
        allowed = host_ports.allowed(settings.message if settings else None)
        allowed_udp = host_ports.allowed(settings.message if settings else None, "UDP")
        keys = self._holders | self._inventory.services.keys()
        entries = [entry for key in keys if (entry := view.get("services", *key[:2]))]
        entries.sort(key=lambda entry: (not uses_host_ports(entry.message), entry.created))
        taken: set[int] = set()
        outcomes = []
        for entry in entries:
            service: core.Service = entry.message
            addresses, obstacle = [], ""
            if _wants_host_ports(view, service):
                obstacle = host_ports.obstacle(service.spec.ports, allowed, taken, allowed_udp)
                if not obstacle and not (addresses := self._addresses(service)):
                    obstacle = f"no node with the label {GATEWAY_NODE_LABEL}=true has an address"
            # Withdrawn ports become free only once that has been written.
            if addresses or uses_host_ports(service):
                taken.update(port.port for port in service.spec.ports)
            outcomes.append((entry, addresses, obstacle))
        free = host_ports.port_names(allowed - taken, allowed_udp - taken)
        actions: list[WriteAction] = []
        for entry, addresses, obstacle in outcomes:
            change = partial(_set_status, addresses, obstacle, free, now)
            actions += update_object(entry, change, "status").actions
        return Decision(actions[:WRITES_MAX], now if len(actions) > WRITES_MAX else None)

    def _addresses(self, service: core.Service) -> list[str]:
        """Return the addresses of the Ready gateway nodes, or of all if none is Ready.

        A node whose agent or runtime restarts stays, because it would refuse connections otherwise.
        """
        nodes = [node for _, node in sorted(self._inventory.nodes.items())]
        held = {each.ip for each in service.status.loadBalancer.ingress}
        serving = [
            node
            for node in nodes
            if node.ready or (node.is_interrupted and not held.isdisjoint(node.internal_ips))
        ]
        nodes = (serving or nodes)[:NODES_MAX]
        addresses = [address for node in nodes for address in node.external_ips]
        addresses += [address for node in nodes for address in node.internal_ips]
        families = ip_families_of(service)
        return [ip for ip in dict.fromkeys(addresses) if ip_families.family_of(ip) in families]

    def _namespace_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        is_settings = update.new is not None and update.new.key.name == gateway.SETTINGS_NAMESPACE
        return (HOST_PORTS,) if is_settings else ()

    def _node_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        return (HOST_PORTS,) if self._inventory.update_node(update) else ()

    def _service_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entry = update.entry
        key = ReconcileKey(entry.key.namespace, entry.key.name)
        matters = self._inventory.update_service(update) is not None or key in self._holders
        self._holders.discard(key)
        if update.new is not None and condition(entry.message.status.conditions, FROM_HOST_PORTS):
            self._holders.add(key)
        return (HOST_PORTS,) if matters or key in self._holders else ()


def _wants_host_ports(view: ClusterView, service: core.Service) -> bool:
    """Return whether a gateway Service has host ports, or has been refused by the pool."""
    if service.spec.loadBalancerIP or load_balancer_pool.assigned_address(service):
        return False
    from_pool = condition(service.status.conditions, load_balancer_pool.FROM_POOL)
    is_refused = from_pool is not None and not service.status.loadBalancer.ingress
    return (is_refused or uses_host_ports(service)) and is_gateway_service(view, service)


def _set_status(
    addresses: Sequence[str], obstacle: str, free: Sequence[str], now: float, service: core.Service
) -> None:
    status = service.status
    if uses_host_ports(service) and not load_balancer_pool.assigned_address(service):
        del status.loadBalancer.ingress[:]
    for address in addresses:
        status.loadBalancer.ingress.add(ip=address, ipMode="VIP")
    if addresses:
        # This changes the Service when a port becomes free, so that `expose` can add the port.
        message = f"Other ports that it may take: {', '.join(free) or 'none'}"
        set_condition(status.conditions, FROM_HOST_PORTS, "True", now, "Allowed", message)
    elif obstacle:
        message = f"The addresses of the gateway nodes can be used instead, but {obstacle}"
        set_condition(status.conditions, FROM_HOST_PORTS, "False", now, "Unavailable", message)
    else:
        remove_conditions(service, [FROM_HOST_PORTS])


REGISTRATION = ControllerRegistration(create=lambda _: HostPortsController(), runs_in_plan=False)

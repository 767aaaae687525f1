"""Tracks the nodes that may run a gateway, and the Services through which clients reach them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway import gateway
from holdfast.api.objects import conditions, events, readiness, taints
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL, is_leaving_for_reboot
from holdfast.api.objects.rules.endpoints import endpoint_ip
from holdfast.api.values import node_addresses
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.sessions import node_updates
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate

SOURCE = events.EventSource("gateway-controller")
NO_GATEWAY_NODES = (
    "No node may run a gateway; an administrator can choose one with:"
    f" holdfast label node NAME {GATEWAY_NODE_LABEL}=true"
)


class GatewayNode(NamedTuple):
    """What matters about a node that has the gateway's label."""

    ready: bool
    """Whether it is Ready, and not about to reboot."""
    internal_ips: tuple[str, ...]
    external_ips: tuple[str, ...]
    has_loopback_ip: bool
    """Whether it reports 127.0.0.1, as it does on a machine without a default route."""
    is_interrupted: bool = False
    """Whether only its agent or its runtime is missing, as while they restart in an upgrade."""
    is_lost: bool = False
    """Whether it is tainted as unreachable."""


class GatewayInventory:
    """The state that a controller builds from the updates of nodes and Services."""

    def __init__(self) -> None:
        self.nodes: dict[str, GatewayNode] = {}
        self.services: dict[ReconcileKey, None] = {}
        """The Services that have `SERVICE_LABEL`. Check them with `is_gateway_service`."""

    def update_node(self, update: CacheUpdate) -> bool:
        """Apply the update of a node, and return whether `nodes` has changed."""
        name, node = update.entry.key.name, update.entry.message
        old = self.nodes.pop(name, None)
        if is_gateway_node(update.new):
            self.nodes[name] = GatewayNode(
                ready=readiness.node_ready(node)
                and not is_leaving_for_reboot(node.metadata.labels),
                internal_ips=_ips(node, "InternalIP"),
                external_ips=_ips(node, "ExternalIP"),
                has_loopback_ip=any(item.address == "127.0.0.1" for item in node.status.addresses),
                is_interrupted=_is_interrupted(node),
                is_lost=taints.is_dead(node),
            )
        return self.nodes.get(name) != old

    def update_service(self, update: CacheUpdate) -> ReconcileKey | None:
        """Apply the update of a Service, and return its key if it has or had the label."""
        entry = update.entry
        key = ReconcileKey(entry.key.namespace, entry.key.name)
        if update.new is not None and gateway.SERVICE_LABEL in entry.message.metadata.labels:
            self.services[key] = None
        elif key in self.services:
            del self.services[key]
        else:
            return None
        return key


def _is_interrupted(node: core.Node) -> bool:
    ready = conditions.condition(node.status.conditions, "Ready")
    is_silent = ready is not None and ready.reason == node_updates.REASON
    is_gone = taints.is_dead(node) or is_leaving_for_reboot(node.metadata.labels)
    return (is_silent or readiness.node_is_recovering(node)) and not is_gone


def has_returned(old: core.Node, new: core.Node) -> bool:
    """Return whether a node has become Ready, or is no longer considered lost.

    These are separate writes, and either one lets its gateway receive requests again.
    """
    became_ready = readiness.node_ready(new) and not readiness.node_ready(old)
    return became_ready or (taints.is_dead(old) and not taints.is_dead(new))


def is_gateway_node(entry: CacheEntry | None) -> bool:
    """Return whether a node exists and may run a gateway."""
    return entry is not None and entry.message.metadata.labels.get(GATEWAY_NODE_LABEL) == "true"


def is_gateway_service(view: ClusterView, service: core.Service) -> bool:
    """Return whether a Service is the Ingress Service, or is owned by an existing Gateway."""
    metadata = service.metadata
    kind = metadata.labels.get(gateway.SERVICE_LABEL)
    if service.spec.type != "LoadBalancer" or service.spec.selector:
        return False
    if kind == "Ingress":
        ingress_service = gateway.SETTINGS_NAMESPACE, gateway.INGRESS_SERVICE
        return (metadata.namespace, metadata.name) == ingress_service
    return kind == "Gateway" and any(
        (entry := view.get(gateway.GATEWAYS, metadata.namespace, owner.name)) is not None
        and entry.message.metadata.uid == owner.uid
        for owner in metadata.ownerReferences
    )


def _ips(node: core.Node, kind: str) -> tuple[str, ...]:
    """Return a node's addresses of one type, without those that cannot be endpoints."""
    addresses = node_addresses.of_type(node, kind)
    return tuple(ip_families.canonical(text) for text in addresses if not endpoint_ip(text))

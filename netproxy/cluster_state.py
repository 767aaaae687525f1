"""The proxy's cache of the objects that it watches, and the state derived from them.

A change recomputes only the affected Service: its forwarded ports and its DNS records. The state
stays valid while the control plane is unreachable. Objects are kept in their wire format, because
parsed messages take several times the memory. Only Nodes are kept parsed as well.

Nothing here does I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from functools import cache
from itertools import chain
from typing import Any

from google.protobuf.message import Message

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import (
    connection_holds,
    load_balancer_pool,
    machine_ports,
    network_access,
    stable_addresses,
    topology,
    unreachable,
)
from holdfast.api.objects.address_holder import holder_rank
from holdfast.api.objects.network_probes import NetworkProbeKind
from holdfast.api.objects.node_network import report_of
from holdfast.api.objects.port_grants import HostPortKey
from holdfast.netproxy.dns.zone import DnsZone
from holdfast.netproxy.extensions import PeerSource, proxy_hooks
from holdfast.netproxy.filters import PortChanges
from holdfast.netproxy.forwarding import (
    IPV4_ONLY,
    ServicePort,
    canonical_ipv4,
    endpoints_per_node,
    has_local_traffic_policy,
    ports_in,
    ports_of,
    service_of,
)
from holdfast.netproxy.health import HealthCheckPort
from holdfast.netproxy.holds import HoldTimers
from holdfast.netproxy.routes.desired import host_route, internal_ip, pod_cidrs, routed_node
from holdfast.netproxy.routes.peers import PeerRoutes
from holdfast.netproxy.sources import addresses_of, unicast_addresses
from holdfast.netproxy.wireguard.peers import MeshNode, encryption_of
from holdfast.system.network import ip_families

SERVICES = "services"
ENDPOINT_SLICES = "endpointslices.discovery.k8s.io"
NODES = "nodes"

Key = tuple[str, str]
"""The namespace and name of an object."""
_PROBE_SERVICE = "", "probe"
_API_SERVICE = "default", "kubernetes"


ServicePorts = Mapping[Key, tuple[ServicePort, ...]]
"""The forwarded ports of some Services. A Service that was deleted has none."""


@cache
def watched_resources() -> dict[str, type[Message]]:
    """Return the message class of each resource that the proxy watches."""
    return {
        SERVICES: core.Service,
        ENDPOINT_SLICES: discovery.EndpointSlice,
        NODES: core.Node,
        network_access.NETWORKS: ClusterNetwork,
        **{resource: source.message for resource, source in proxy_hooks().peer_sources.items()},
    }


class ProxyState:
    """The cluster state of one proxy.

    It keeps `zone` up to date. `node` is this host's node, or "". Ports and networks are
    derived only for the IP `families`.

    `nodes_version` grows when a Node or a peer changes in a way that the proxy depends on,
    `load_balancers_version` when `pooled` or `checks` change, and `sources_version` when `network`
    or `machine_addresses` do. They let the caller skip the work that depends on all nodes or all
    load balancers.
    """

    def __init__(
        self, zone: DnsZone, node: str = "", families: Collection[str] = IPV4_ONLY
    ) -> None:
        self.zone = zone
        self.nodes_version = 0
        self.load_balancers_version = 0
        self.sources_version = 0
        self.network: ClusterNetwork | None = None
        """None if the control nodes do not serve it, as early in an upgrade."""
        self.encryption: dict[str, MeshNode] = {}
        """By the names that the Nodes and the routed peers have as a `RoutedNode`."""
        self._node = node
        self._families = families
        self._topology_zone = ""
        self._objects: dict[str, dict[Key, bytes]] = {
            resource: {} for resource in watched_resources()
        }
        self._nodes: dict[str, core.Node] = {}
        self._node_addresses: dict[str, tuple[str, ...]] = {}
        self._peers: dict[tuple[str, str], PeerRoutes] = {}
        # The EndpointSlices of each Service.
        self._slices: dict[Key, dict[Key, bytes]] = {}
        # Each Service's desired ports, those in the kernel, and the Services where the two differ.
        self._ports: dict[Key, tuple[ServicePort, ...]] = {}
        self._applied: dict[Key, tuple[ServicePort, ...]] = {}
        self._unapplied: set[Key] = set()
        # The Services that were in use before they got a stable address, until its rules are in the
        # kernel. Their names lead to their pods meanwhile, so that no connection is refused.
        self._awaiting_rules: set[Key] = set()
        # Each Service's address from the load balancer pool, and the nodes that can serve it.
        self._pooled: dict[Key, tuple[str, frozenset[str]]] = {}
        self._checks: dict[Key, HealthCheckPort] = {}
        self._holds = HoldTimers()
        # The ports of this host that each Service is allowed, and those that a program has.
        self._machine_ports: dict[Key, frozenset[HostPortKey]] = {}
        self.busy_ports: frozenset[HostPortKey] = frozenset()

    def put(self, resource: str, message: Any) -> bool:
        """Add or update an object, and return whether a sync is needed."""
        return self.put_encoded(resource, message.SerializeToString())

    def put_encoded(self, resource: str, data: bytes) -> bool:
        """Like `put`, for an object in its wire format."""
        message = _parse(resource, data)
        key = _key(message)
        before = _parse(resource, self._objects[resource].get(key))
        self._objects[resource][key] = data
        return self._changed(resource, before, message)

    def drop(self, resource: str, message: Any) -> bool:
        """Remove an object, and return whether a sync is needed."""
        return self._remove(resource, _key(message))

    def retain(self, resource: str, keys: Collection[Key]) -> bool:
        """Remove a resource's objects that are not in `keys`. Return whether a sync is needed."""
        gone = [key for key in self._objects[resource] if key not in keys]
        return True in [self._remove(resource, key) for key in gone]

    def _remove(self, resource: str, key: Key) -> bool:
        before = _parse(resource, self._objects[resource].pop(key, None))
        return before is not None and self._changed(resource, before, None)

    @property
    def ports(self) -> tuple[ServicePort, ...]:
        """The forwarded ports of all Services."""
        return tuple(chain.from_iterable(self._ports.values()))

    @property
    def api_ports(self) -> tuple[ServicePort, ...]:
        """The ports of the Service `kubernetes`."""
        return self._ports.get(_API_SERVICE, ())

    def machine_addresses(self) -> set[str]:
        """Return the addresses of the nodes, the control nodes and the federated nodes."""
        control = (target.address for port in self.api_ports for target in port.targets)
        peers = (peer.addresses for peer in self._peers.values())
        return set(chain(unicast_addresses(*control), *self._node_addresses.values(), *peers))

    def local_policy_ports(self) -> Iterator[ServicePort]:
        """Yield the ports of the load balancers with externalTrafficPolicy Local."""
        for key in self._checks:
            yield from self._ports[key]

    def set_probe_port(self, port: ServicePort) -> bool:
        """Forward a port that belongs to no Service, and return whether a sync is needed."""
        if self._ports.get(_PROBE_SERVICE) == (port,):
            return False
        self._ports[_PROBE_SERVICE] = (port,)
        self._unapplied.add(_PROBE_SERVICE)
        return True

    def has_lost_address(self, name: str) -> bool:
        """Return whether a node reports that its machine no longer has its InternalIP."""
        node = self.node(name)
        failed = report_of(node.metadata.annotations).failed if node else ()
        return any(probe.kind is NetworkProbeKind.ADDRESS for probe in failed)

    def expire_holds(self, now: float) -> None:
        """Time the new holds of connections, and end those that are over. Call it in each sync."""
        for key in self._holds.expire(now):
            self._refresh(key)

    def hold_remaining_s(self, now: float) -> float | None:
        """Return the time until a sync must end a hold, or None if there is none."""
        return self._holds.remaining_s(now)

    @property
    def machine_ports(self) -> frozenset[HostPortKey]:
        """The ports of this host that Services are allowed to have."""
        return frozenset(chain.from_iterable(self._machine_ports.values()))

    def set_busy_ports(self, busy: frozenset[HostPortKey]) -> bool:
        """Leave some of `machine_ports` to other programs, and return whether that is a change."""
        changed, self.busy_ports = busy ^ self.busy_ports, busy
        for key in [key for key, ports in self._machine_ports.items() if ports & changed]:
            self._refresh(key)
        return bool(changed)

    def unapplied(self) -> ServicePorts:
        """Return the Services whose ports changed since they were passed to `mark_applied`."""
        return {key: self._ports.get(key, ()) for key in self._unapplied}

    def port_changes(self, services: ServicePorts) -> PortChanges:
        """Return the difference between these Services' applied ports and the given ones."""
        removed = chain.from_iterable(self._applied.get(key, ()) for key in services)
        return PortChanges(tuple(removed), tuple(chain.from_iterable(services.values())))

    def mark_applied(self, services: ServicePorts) -> None:
        """Record that these ports are in the kernel. Later changes stay unapplied."""
        for key, ports in services.items():
            if ports:
                self._applied[key] = ports
            else:
                self._applied.pop(key, None)
            if ports and key in self._awaiting_rules:
                self._awaiting_rules.remove(key)
                self._refresh(key)
        self._unapplied = {
            key
            for key in (*self._unapplied, *services)
            if self._ports.get(key) != self._applied.get(key)
        }

    @property
    def pooled(self) -> dict[str, frozenset[str]]:
        """The addresses that Services were allocated from the cluster's load balancer address pool.

        Each maps to the nodes that can serve it. An empty set means all nodes.
        """
        return dict(self._pooled.values())

    @property
    def checks(self) -> frozenset[HealthCheckPort]:
        """The health check ports to serve."""
        return frozenset(self._checks.values())

    @property
    def nodes(self) -> list[core.Node]:
        """All nodes, in no particular order."""
        return list(self._nodes.values())

    @property
    def peers(self) -> Collection[PeerRoutes]:
        """The nodes of other federated clusters."""
        return list(self._peers.values())

    def node(self, name: str) -> core.Node | None:
        """Return the node with this name, or None."""
        return self._nodes.get(name)

    @property
    def dead_networks(self) -> frozenset[str]:
        """The pod ranges and addresses of the nodes that are considered down."""
        dead = [node for node in self._nodes.values() if unreachable.is_down(node)]
        return frozenset(
            cidr for node in dead for family in self._families for cidr in _networks(node, family)
        )

    def objects(self) -> Iterator[tuple[str, Message]]:
        """Yield every object as (resource, message)."""
        for resource, objects in self._objects.items():
            for data in objects.values():
                yield resource, _parse(resource, data)

    def encoded(self) -> dict[str, list[bytes]]:
        """Return the objects for a snapshot in their wire format, by resource."""
        encoded = {resource: list(objects.values()) for resource, objects in self._objects.items()}
        # An upgrade that is rolled back needs a snapshot without kinds that it did not have.
        if self.network is None or not network_access.is_closed(self.network):
            del encoded[network_access.NETWORKS]
        return encoded

    def _changed(self, resource: str, before: Any, after: Any) -> bool:
        """Update the derived state after an object changed, and return whether a sync is needed."""
        if resource == NODES:
            if after is None:
                del self._nodes[before.metadata.name], self.encryption[before.metadata.name]
            else:
                self._nodes[after.metadata.name] = after
                self.encryption[after.metadata.name] = encryption_of(after)
            changed = _node_facts(before) != _node_facts(after)
            self.nodes_version += changed
            has_moved = self._update_addresses((after or before).metadata.name)
            return self._update_topology_zone() | changed | has_moved
        if resource == network_access.NETWORKS:
            self.network = after
            changed = before is None or after is None or before.spec != after.spec
            self.sources_version += changed
            return changed
        if source := proxy_hooks().peer_sources.get(resource):
            self._update_peer(resource, source, before, after)
            changed = before is None or after is None or before.spec != after.spec
            self.nodes_version += changed
            return changed
        if resource == SERVICES:
            key = _key(after if before is None else before)
            if after is None or not stable_addresses.allocated(after):
                self._awaiting_rules.discard(key)
            elif before and key not in self._applied and not stable_addresses.allocated(before):
                self._awaiting_rules.add(key)
            return self._refresh(key)
        return True in [self._refresh(service) for service in self._index_slice(before, after)]

    def _update_addresses(self, name: str) -> bool:
        """Record the addresses of a node, and return whether they have changed."""
        before = self._node_addresses.pop(name, ())
        if (node := self.node(name)) is not None:
            self._node_addresses[name] = addresses_of(node)
        changed = before != self._node_addresses.get(name, ())
        self.sources_version += changed
        return changed

    def _update_peer(self, resource: str, source: PeerSource, before: Any, after: Any) -> None:
        if before is not None and (node := self._peers.pop((resource, before.metadata.name)).node):
            self.encryption.pop(node.name, None)
        if after is not None:
            routes = self._peers[resource, after.metadata.name] = source.routes(after)
            if routes.node and source.encryption:
                self.encryption[routes.node.name] = source.encryption(after)

    def _update_topology_zone(self) -> bool:
        """Recompute the Services if this node's zone changed. Return whether a sync is needed."""
        node = self.node(self._node)
        zone = topology.zone_of(node) if node else ""
        if zone == self._topology_zone:
            return False
        self._topology_zone = zone
        return True in [self._refresh(service) for service in self._slices]

    def _index_slice(self, before: Any, after: Any) -> list[Key]:
        """Index a slice under its Service, and return the affected Services."""
        touched = []
        for message in (before, after):
            if message is None or not service_of(message)[1]:
                continue
            service = service_of(message)
            slices = self._slices.setdefault(service, {})
            if message is after:
                slices[_key(message)] = self._objects[ENDPOINT_SLICES][_key(message)]
            else:
                slices.pop(_key(message), None)
            if not slices:
                del self._slices[service]
            touched.append(service)
        return list(dict.fromkeys(touched))

    def _refresh(self, key: Key) -> bool:
        """Recompute a Service. Return whether its ports, load balancer or DNS zone changed."""
        service = _parse(SERVICES, self._objects[SERVICES].get(key))
        slices = [_parse(ENDPOINT_SLICES, data) for data in self._slices.get(key, {}).values()]
        version, before = self.zone.version, self._derived(key)
        had = self._machine_ports.get(key)
        for part in (self._ports, self._pooled, self._checks, self._machine_ports):
            part.pop(key, None)
        if allowed := machine_ports.allowed(service).get(self._node) if service else None:
            self._machine_ports[key] = allowed
        is_held = self._holds.observe(key, connection_holds.since_ms(slices))
        if service and (
            ports := ports_of(
                service,
                slices,
                self._node,
                self._topology_zone,
                self._families,
                is_held=is_held,
                opened=(allowed or frozenset()) - self.busy_ports,
            )
        ):
            # Keep an equal value, which the packet filter holds too, instead of a second copy.
            self._ports[key] = self._applied[key] if self._applied.get(key) == ports else ports
            self._record_load_balancer(key, service, slices)
        usable = () if key in self._awaiting_rules else self._ports.get(key, ())
        stable = tuple(port.address for port in usable if port.protocol is None)
        self.zone.put(key, service, slices, stable)
        if self._ports.get(key) == self._applied.get(key):
            self._unapplied.discard(key)
        else:
            self._unapplied.add(key)
        after = self._derived(key)
        self.load_balancers_version += after[1:] != before[1:]
        self.sources_version += key == _API_SERVICE and after != before
        return (
            after != before or self.zone.version != version or had != self._machine_ports.get(key)
        )

    def _derived(self, key: Key) -> tuple[object, ...]:
        """Return a Service's ports, followed by its load balancer state."""
        return self._ports.get(key), self._pooled.get(key), self._checks.get(key)

    def _record_load_balancer(
        self, key: Key, service: core.Service, slices: list[discovery.EndpointSlice]
    ) -> None:
        """Record a load balancer's pool address and health check port."""
        local_endpoints = (
            endpoints_per_node(service, slices) if has_local_traffic_policy(service) else {}
        )
        address = canonical_ipv4(load_balancer_pool.assigned_address(service))
        if address and ports_in(ip_families.IPV4, self._ports[key]):
            self._pooled[key] = address, frozenset(local_endpoints)
        if self._node and service.spec.healthCheckNodePort:
            count = local_endpoints.get(self._node, 0)
            self._checks[key] = HealthCheckPort(service.spec.healthCheckNodePort, *key, count)


def _parse(resource: str, data: bytes | None) -> Any:
    return None if data is None else watched_resources()[resource].FromString(data)


def _key(message: Any) -> Key:
    return message.metadata.namespace, message.metadata.name


def _networks(node: core.Node, family: str) -> list[str]:
    address = internal_ip(node, family)
    return [*pod_cidrs(node, family), *([host_route(address)] if address else [])]


def _node_facts(node: core.Node | None) -> tuple[object, ...] | None:
    """Return the parts of a Node that the proxy depends on, so that other updates cause no sync."""
    if node is None:
        return None
    addresses = [(entry.type, entry.address) for entry in node.status.addresses]
    state = unreachable.is_down(node), holder_rank(node)
    return addresses, state, routed_node(node), encryption_of(node)

"""Translate Service ports into the set elements and chains of the table that `layout` describes.

Everything is computed for one frontend at a time, so the cost of a change does not depend on the
other Services. Only addresses and numbers appear in elements, never names.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, NamedTuple

from holdfast.netproxy.forwarding import (
    ConnectionHold,
    PortProtocol,
    ProxySite,
    ServiceEndpoint,
    ServicePort,
)
from holdfast.netproxy.nftables.layout import (
    ALL_PORTS,
    ALL_PORTS_DROP,
    ALL_PORTS_ENDPOINTS,
    ALL_PORTS_HELD,
    EXTRA_CLUSTER_IPS,
    GATEWAY_FOR,
    HAIRPIN,
    MACHINES,
    PEER_RANGES,
    POOLED,
    PRIVATE_NODE_PORTS,
    RESOLVERS,
    RESTRICTED,
    TUNNEL_PEERS,
    TUNNEL_PORTS,
    TUNNEL_RANGES,
    EndpointDispatcher,
    FrontendKind,
    NftChain,
    TableLayout,
    family_of,
)
from holdfast.netproxy.routes.paths import TUNNEL_PORT

ElementKey = tuple[str, str]
"""The name of a set or map, and the key of an element in it."""


class ServiceFrontend(NamedTuple):
    """What clients connect to: an address with a protocol and port, or a node port."""

    address: str
    """A cluster IP, load balancer address or external IP, or "" for a node port."""
    protocol: PortProtocol | None
    """None for a stable address, which has all protocols and ports."""
    port: int

    @property
    def kind(self) -> FrontendKind:
        """How the frontend is matched."""
        return FrontendKind.ADDRESS if self.address else FrontendKind.NODE_PORT

    @property
    def key(self) -> str:
        """The frontend as the key of an element."""
        if self.protocol is None:
            return self.address
        port = f"{self.protocol} . {self.port}"
        return f"{self.address} . {port}" if self.address else port


@dataclass(slots=True)
class TableEntries:
    """What one frontend, or the host's settings, contribute to the table."""

    elements: dict[ElementKey, str] = field(default_factory=dict)
    """The elements that nothing else contributes, with their values. A set's element has ""."""
    shared: set[ElementKey] = field(default_factory=set)
    """The set elements that other frontends may need too."""
    chains: set[NftChain] = field(default_factory=set)
    """The chains that the elements jump to, which other frontends may need too."""


def frontends_of(port: ServicePort, layout: TableLayout) -> list[ServiceFrontend]:
    """Return a port's frontends in the layout's address family."""
    if family_of(port.address) is not layout.family:
        return []
    addresses = dict.fromkeys((port.address, *port.load_balancer_ips, *port.external_ips))
    frontends = [
        ServiceFrontend(address, port.protocol, port.port)
        for address in addresses
        if family_of(address) is layout.family
    ]
    if port.node_port:
        frontends.append(ServiceFrontend("", port.protocol, port.node_port))
    return frontends


def owner_of(frontend: ServiceFrontend, claimants: list[ServicePort]) -> ServicePort | None:
    """Return the port that gets a frontend's traffic, whatever the order of the claimants.

    `claimants` are the Service ports that list the frontend. A cluster IP takes precedence over a
    load balancer address, and that over an external IP, which any Service can name.
    """
    return min(
        claimants,
        key=lambda port: (
            frontend.address != port.address,
            frontend.address not in port.load_balancer_ips,
            not port.targets,
            port.name,
        ),
        default=None,
    )


def sticky_key(
    dispatcher: EndpointDispatcher, frontend: ServiceFrontend, endpoint: ServiceEndpoint
) -> ElementKey:
    """Return the element that lets a frontend's clients return to an endpoint."""
    return dispatcher.sticky_map, f"{frontend.key} . {endpoint.address} . {endpoint.port}"


def site_entries(site: ProxySite) -> TableEntries:
    """Return the elements for the host's settings that are not part of the layout."""
    family = family_of(site.cluster_cidr)
    sets = {
        GATEWAY_FOR: site.gateway_for,
        POOLED: site.pooled,
        TUNNEL_PEERS: site.tunnel_peers,
        RESOLVERS: site.resolvers,
        MACHINES: site.allowed.machines if site.allowed else (),
    }
    elements = [
        (name, address)
        for name, addresses in sets.items()
        for address in addresses
        if family_of(address) is family
    ]
    elements += [(PEER_RANGES, cidr) for cidr in site.peer_ranges]
    if site.tunnel_peers:
        elements.append((TUNNEL_PORTS, str(TUNNEL_PORT)))
        elements += [(TUNNEL_RANGES, cidr) for cidr in (site.cluster_cidr, *site.peer_ranges)]
    return TableEntries(dict.fromkeys(elements, ""))


def frontend_entries(
    frontend: ServiceFrontend, port: ServicePort | None, layout: TableLayout
) -> TableEntries:
    """Return the entries of a frontend that belongs to `port`, or none if it has no owner."""
    entries = TableEntries()
    if port is None:
        return entries
    entries.elements.update(dict.fromkeys(_hold_elements(frontend, port), ""))
    if frontend.address == port.address:
        targets = port.targets if port.internal_targets is None else port.internal_targets
        if port.targets and not targets:
            entries.elements["address-drop", frontend.key] = ""
        if not _contains(layout.service_cidr, port.address):
            entries.shared.add((EXTRA_CLUSTER_IPS, port.address))
        targets_by_locality = {False: targets}
    else:
        entries.elements.update(dict.fromkeys(_external_elements(frontend, port, layout), ""))
        if port.has_private_node_port and frontend.kind is FrontendKind.NODE_PORT:
            entries.elements[PRIVATE_NODE_PORTS, frontend.key] = ""
        targets_by_locality = {False: port.targets, True: port.local_targets or ()}
    for local, targets in targets_by_locality.items():
        if targets:
            dispatcher = EndpointDispatcher(frontend.kind, local)
            _add_endpoints(entries, frontend, dispatcher, targets, layout)
            if port.affinity_s:
                chain = layout.remember_chain(dispatcher, port.affinity_s)
                entries.chains.add(chain)
                entries.elements[f"{frontend.kind}-affinity", frontend.key] = ""
                for target in targets:
                    entries.elements[sticky_key(dispatcher, frontend, target)] = (
                        f"jump {chain.name}"
                    )
    return entries


def _hold_elements(frontend: ServiceFrontend, port: ServicePort) -> list[ElementKey]:
    """Return the set elements with which new connections to a cluster IP or a node port wait."""
    if port.hold is ConnectionHold.OFF or frontend.address not in ("", port.address):
        return []
    if frontend.protocol is not None:
        return [(f"{frontend.kind}-drop", frontend.key)]
    held = [(ALL_PORTS_HELD, frontend.key)] if port.hold is ConnectionHold.HOLDING else []
    return [(ALL_PORTS_DROP, frontend.key), *held]


def _external_elements(
    frontend: ServiceFrontend, port: ServicePort, layout: TableLayout
) -> list[ElementKey]:
    """Return the set elements that admit, masquerade or refuse a frontend's external clients."""
    kind, key = frontend.kind, frontend.key
    if not port.targets:
        return [(f"{kind}-reject", key)]
    policy = "masquerade" if port.local_targets is None else "policy-local"
    elements = [(f"{kind}-{policy}", key)]
    restricted = frontend.address in port.load_balancer_ips and not any(
        network.endswith("/0") for network in port.source_ranges
    )
    if restricted:
        elements.append((RESTRICTED, key))
        elements += [
            (f"allowed-{port.protocol}", f"{frontend.address} . {frontend.port} . {network}")
            for network in _disjoint(port.source_ranges, layout)
        ]
    if port.local_targets == ():
        # Drop silently, because a retry may be routed to a node that has an endpoint.
        elements.append((f"{kind}-drop", key))
    elif restricted:
        elements.append((f"{kind}-reject", key))
    return elements


def _disjoint(ranges: tuple[str, ...], layout: TableLayout) -> list[str]:
    """Merge the ranges of the layout's family, because an interval set refuses overlaps."""
    networks: list[Any] = [
        ipaddress.ip_network(text) for text in ranges if family_of(text) is layout.family
    ]
    return [str(network) for network in ipaddress.collapse_addresses(networks)]


def _add_endpoints(
    entries: TableEntries,
    frontend: ServiceFrontend,
    dispatcher: EndpointDispatcher,
    targets: tuple[ServiceEndpoint, ...],
    layout: TableLayout,
) -> None:
    if frontend.protocol is None:
        chain = layout.all_ports_chain(len(targets))
        chain_map, endpoint_map, prefix = ALL_PORTS, ALL_PORTS_ENDPOINTS, frontend.address
    else:
        chain = layout.pick_chain(dispatcher, frontend.protocol, len(targets))
        chain_map, endpoint_map = dispatcher.name, f"{dispatcher.name}-{frontend.protocol}"
        prefix = f"{frontend.address} . {frontend.port}" if frontend.address else str(frontend.port)
    entries.chains.add(chain)
    entries.elements[chain_map, frontend.key] = f"jump {chain.name}"
    for slot, (address, number) in enumerate(targets):
        value = f"{address} . {number}" if frontend.protocol else address
        entries.elements[endpoint_map, f"{prefix} . {slot}"] = value
        # Only this host's pods need the hairpin set, which masquerades a pod that reaches itself.
        if layout.pod_cidr and _contains(layout.pod_cidr, address):
            entries.shared.add((HAIRPIN, f"{address} . {address}"))


def _contains(cidr: str, address: str) -> bool:
    """Return whether an address is in a range of its family."""
    first, last = _bounds(cidr)
    if ":" in address:
        return first <= ipaddress.IPv6Address(address).packed <= last
    # A full load tests every endpoint, and `ipaddress` would take several times as long.
    return first <= bytes(map(int, address.split("."))) <= last


@lru_cache(maxsize=16)
def _bounds(cidr: str) -> tuple[bytes, bytes]:
    network = ipaddress.ip_network(cidr)
    return network[0].packed, network[-1].packed

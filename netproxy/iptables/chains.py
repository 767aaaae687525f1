"""Build the desired iptables chains for a `Forwarding`: this host's Service ports and settings.

Every chain's name starts with "HOLDFAST-". The closest kube-proxy chain is given in brackets.

The nat table translates Service addresses to endpoints:

    HOLDFAST-SERVICES     Traffic to a cluster IP. Jumps to a NET- chain. (KUBE-SERVICES)
    HOLDFAST-NET-…        One per subrange of the Service range. Jumps to a SVC- or HERE- chain.
    HOLDFAST-NODEPORTS    Traffic to a NodePort on one of this host's addresses (127.0.0.0/8 for
                          local processes only, and never ::1). Jumps to a SVC- or NEAR- chain.
                          (KUBE-NODEPORTS)
    HOLDFAST-OUTSIDE      Traffic to an address outside the Service range. A load balancer IP or
                          external IP jumps to a SVC- or NEAR- chain, and a cluster IP from an
                          additional ServiceCIDR to HOLDFAST-SERVICES. It accepts the queries for
                          this host's DNS servers before they reach the rules of host ports.
    HOLDFAST-SVC-…        One per Service port with endpoints. Picks a TO- chain. (KUBE-SVC-…)
    HOLDFAST-NEAR-…       One per such port with externalTrafficPolicy Local. Sends external
                          clients only to endpoints on this node. (KUBE-SVL-…)
    HOLDFAST-HERE-…       One per such port with internalTrafficPolicy Local and an endpoint on
                          this node. Picks among those endpoints. (KUBE-SVL-…)
    HOLDFAST-TO-…         One per endpoint. Performs the DNAT. (KUBE-SEP-…)
    HOLDFAST-MARK         Marks a packet for masquerading. (KUBE-MARK-MASQ)
    HOLDFAST-POSTROUTING  Masquerades marked packets, and sends the other packets of local pods
                          to HOLDFAST-EGRESS. (KUBE-POSTROUTING)
    HOLDFAST-EGRESS       Masquerades traffic that leaves the cluster.

The filter table accepts cluster traffic, and rejects Service traffic that was not translated:

    HOLDFAST-INPUT        Entered from INPUT. Jumps to the chains below, and accepts cluster DNS
                          and health checks.
    HOLDFAST-OUTPUT       Entered from OUTPUT. Jumps to the chains below.
    HOLDFAST-FORWARD      Entered from FORWARD. Jumps to the chains below, and accepts pod
                          traffic. (KUBE-FORWARD)
    HOLDFAST-UNSERVED     Rejects or drops traffic to a cluster IP that has no usable endpoint.
    HOLDFAST-CLOSED       Rejects or drops connections to a NodePort that has no usable endpoint.
    HOLDFAST-OUTSIDE      Rejects or drops untranslated connections to a load balancer IP, an
                          external IP, or a cluster IP from an additional ServiceCIDR.
    HOLDFAST-LOOPBACK     Drops external packets to 127.0.0.0/8. (KUBE-FIREWALL)
    HOLDFAST-VXLAN…       Accepts the tunnel's port only from other nodes. See `tunnel_rules`.

In a closed network, both tables also have the chains of `source_rules`.

The Service range is split into about as many subranges as each has addresses. A new connection
therefore passes a few hundred rules at most for any number of Services, and adding a Service
rewrites one short chain. Only the first packet of a connection traverses the nat table.

The stable address of a headless Service has the chains of a Service port, whose rules match no
protocol and translate only the address.

In this module, a port's `targets` are its endpoints, and `site` holds this host's network settings.
All addresses are of one IP family, and ip6tables gets the same chains as iptables.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256

from holdfast.netproxy.forwarding import (
    ANY_SOURCE,
    ConnectionHold,
    Forwarding,
    PortProtocol,
    ProxySite,
    ServiceEndpoint,
    ServicePort,
    addresses_outside,
)
from holdfast.netproxy.iptables import source_rules, tunnel_rules
from holdfast.netproxy.iptables.rules import (
    FILTER,
    NAT,
    IptablesRule,
    IptablesTable,
    Lines,
    RuleAction,
    Tables,
)
from holdfast.netproxy.iptables.text import format_rule
from holdfast.netproxy.routes.desired import host_route, is_ipv6
from holdfast.system.network import ip_families

SERVICES = "HOLDFAST-SERVICES"
NODE_PORTS = "HOLDFAST-NODEPORTS"
POSTROUTING = "HOLDFAST-POSTROUTING"
EGRESS = "HOLDFAST-EGRESS"
MARK = "HOLDFAST-MARK"
INPUT = "HOLDFAST-INPUT"
OUTPUT = "HOLDFAST-OUTPUT"
FORWARD = "HOLDFAST-FORWARD"
UNSERVED = "HOLDFAST-UNSERVED"
CLOSED = "HOLDFAST-CLOSED"
OUTSIDE = "HOLDFAST-OUTSIDE"
LOOPBACK_GUARD = "HOLDFAST-LOOPBACK"

LOOPBACK = "127.0.0.0/8"
MULTICAST = "224.0.0.0/4"
_LOOPBACK = {ip_families.IPV4: LOOPBACK, ip_families.IPV6: "::1/128"}
_MULTICAST = {ip_families.IPV4: MULTICAST, ip_families.IPV6: "ff00::/8"}
COMMENT_MAX = 255
"""The longest comment that iptables accepts on a rule, in characters."""
DNS_PORT = 53


def build_tables(forwarding: Forwarding) -> Tables:
    """Return the complete nat and filter tables."""
    site, ports = forwarding.site, _distinct(forwarding.ports)
    return {NAT: _nat(site, ports), FILTER: _filter(site, ports)}


def _lines(*rules: IptablesRule) -> Lines:
    """Format rules as iptables-save prints them."""
    return tuple(map(format_rule, rules))


def _distinct(ports: Iterable[ServicePort]) -> list[ServicePort]:
    """Return the ports sorted by name, keeping the first if two claim one address and port."""
    first: dict[tuple[str, str | None, int], ServicePort] = {}
    for port in sorted(ports, key=lambda port: port.name):
        first.setdefault((port.address, port.protocol, port.port), port)
    return list(first.values())


# --- nat ------------------------------------------------------------------------------------------


def _nat(site: ProxySite, ports: list[ServicePort]) -> IptablesTable:
    """Return the chains of the nat table, and the jumps to them from the built-in chains."""
    to_services = IptablesRule(
        RuleAction.JUMP, SERVICES, destination=site.service_cidr, comment="holdfast: services"
    )
    to_node_ports = IptablesRule(
        RuleAction.JUMP, NODE_PORTS, comment="holdfast: node ports", local=True
    )
    leaving = IptablesRule(RuleAction.JUMP, POSTROUTING, comment="holdfast: leaving")
    chains: dict[str, Lines] = {
        MARK: _lines(IptablesRule(RuleAction.MARK)),
        POSTROUTING: _lines(*_postrouting(site)),
        EGRESS: _lines(*_egress(site)),
        **_dispatch(site, ports),
        **source_rules.chains(NAT, site, ports),
    }
    for port in ports:
        if port.targets:
            chains.update(_service_chains(port))
            if port.local_targets is not None:
                chains[_local_chain(port)] = _local_rules(port, site.pod_cidr)
            if port.internal_targets:
                chains[_internal_chain(port)] = _internal_rules(port)
    outside = IptablesRule(RuleAction.JUMP, OUTSIDE, comment="holdfast: load balancers")
    # External clients must not reach NodePorts through this host's loopback addresses.
    not_loopback = replace(to_node_ports, destination=f"!{_LOOPBACK[site.family]}")
    # IPv6 has no route_localnet, so a connection from ::1 could not leave this host.
    from_host = to_node_ports if site.family == ip_families.IPV4 else not_loopback
    jumps = {
        "PREROUTING": _lines(to_services, not_loopback, outside),
        "OUTPUT": _lines(to_services, from_host, outside),
        "POSTROUTING": _lines(leaving),
    }
    return IptablesTable(chains, jumps)


def _dispatch(site: ProxySite, ports: list[ServicePort]) -> dict[str, Lines]:
    """Return the chains that dispatch Service addresses and NodePorts to their Service chains."""
    rules_by_subrange: dict[str, list[str]] = {}
    node_ports = [*_lines(*source_rules.entry_rules(site))]
    for port in ports:
        if _has_endpoint(port, port.internal_targets):
            rules_by_subrange.setdefault(_subrange(port.address, site.service_cidr), []).append(
                _by_address(port)
            )
        if port.targets:
            node_ports += _by_node_port(port)
    dns = (
        [IptablesRule(RuleAction.RETURN, destination=host_route(site.dns_address))]
        if site.dns_address
        else []
    )
    # Masquerade clients that are not pods, so that replies return through this host.
    masquerade = IptablesRule(RuleAction.JUMP, MARK, source=f"!{site.cluster_cidr}")
    services = [*_lines(*dns, *source_rules.entry_rules(site), masquerade)]
    services += [
        format_rule(IptablesRule(RuleAction.JUMP, _subrange_chain(subrange), destination=subrange))
        for subrange in sorted(rules_by_subrange)
    ]
    outside = [
        format_rule(
            IptablesRule(RuleAction.ACCEPT, destination=server, protocol=name, port=DNS_PORT)
        )
        for server in map(host_route, site.resolvers)
        for name in ("udp", "tcp")
    ]
    outside += _lines(*source_rules.loopback_rules(site, _LOOPBACK[site.family]))
    outside += [entry for port in ports if port.targets for entry in _by_load_balancer_ip(port)]
    outside += _lines(*_out_of_range_jumps(site, ports, SERVICES))
    # External IPs come last, so that they cannot take traffic from an address that was allocated.
    outside += [
        entry
        for port in ports
        if port.external_ips and port.targets
        for entry in _by_external_ip(port)
    ]
    chains = {SERVICES: tuple(services), NODE_PORTS: tuple(node_ports), OUTSIDE: tuple(outside)}
    chains |= {
        _subrange_chain(subrange): tuple(lines) for subrange, lines in rules_by_subrange.items()
    }
    return chains


def _has_endpoint(port: ServicePort, local: tuple[ServiceEndpoint, ...] | None) -> bool:
    """Return whether traffic has an endpoint to go to.

    `local` holds this node's endpoints if the traffic's policy is Local, and is None otherwise.
    """
    return bool(port.targets) and local != ()


def _out_of_range_jumps(
    site: ProxySite, ports: list[ServicePort], chain: str
) -> list[IptablesRule]:
    """Return jumps to `chain` for the cluster IPs outside the configured Service range."""
    addresses = addresses_outside(site.service_cidr, ports)
    return [
        IptablesRule(RuleAction.JUMP, chain, destination=host_route(address))
        for address in addresses
    ]


@lru_cache(maxsize=65536)
def _by_address(port: ServicePort) -> str:
    """Return the jump from a port's cluster IP to its Service chain."""
    return format_rule(
        IptablesRule(
            RuleAction.JUMP,
            _service_chain(port) if port.internal_targets is None else _internal_chain(port),
            destination=host_route(port.address),
            protocol=port.protocol or "",
            comment=port.name[:COMMENT_MAX],
            port=port.port,
        )
    )


@lru_cache(maxsize=65536)
def _by_node_port(port: ServicePort) -> Lines:
    """Return the jumps from a port's NodePort, if it has one."""
    if not port.node_port:
        return ()
    comment = port.name[:COMMENT_MAX]
    return _lines(
        *(
            IptablesRule(
                RuleAction.JUMP,
                chain,
                protocol=port.protocol or "",
                comment=comment,
                port=port.node_port,
            )
            for chain in _from_outside(port)
        )
    )


@lru_cache(maxsize=65536)
def _by_load_balancer_ip(port: ServicePort) -> Lines:
    """Return the jumps from a port's load balancer addresses, for the allowed source ranges."""
    return _external_jumps(port, port.load_balancer_ips, port.source_ranges)


@lru_cache(maxsize=65536)
def _by_external_ip(port: ServicePort) -> Lines:
    """Return the jumps from a port's external IPs."""
    return _external_jumps(port, port.external_ips, (ANY_SOURCE,))


def _external_jumps(port: ServicePort, addresses: Iterable[str], sources: tuple[str, ...]) -> Lines:
    return _lines(
        *(
            IptablesRule(
                RuleAction.JUMP,
                chain,
                source="" if network == ANY_SOURCE else network,
                destination=host_route(address),
                protocol=port.protocol or "",
                comment=port.name[:COMMENT_MAX],
                port=port.port,
            )
            for address in addresses
            for network in sources
            for chain in _from_outside(port)
        )
    )


def _from_outside(port: ServicePort) -> tuple[str, ...]:
    """Return the chains that traffic to a NodePort or an external address jumps to, in order.

    The traffic is marked for masquerading if the endpoint may be on another host, whose replies
    must return through this host.
    """
    return (MARK, _service_chain(port)) if port.local_targets is None else (_local_chain(port),)


@lru_cache(maxsize=65536)
def _local_rules(port: ServicePort, pod_cidr: str) -> Lines:
    """Return the rules of a port's HOLDFAST-NEAR- chain, for externalTrafficPolicy Local.

    External clients go to local endpoints and keep their source address. This host's pods and
    processes can use any endpoint.
    """
    from_pods = (
        [IptablesRule(RuleAction.JUMP, _service_chain(port), source=pod_cidr)] if pod_cidr else []
    )
    from_host = [
        IptablesRule(RuleAction.JUMP, chain, from_here=True)
        for chain in (MARK, _service_chain(port))
    ]
    return _lines(
        *from_pods, *from_host, *_endpoint_selection_rules(port, port.local_targets or ())
    )


@lru_cache(maxsize=65536)
def _internal_rules(port: ServicePort) -> Lines:
    """Return the rules of a port's HOLDFAST-HERE- chain, for internalTrafficPolicy Local."""
    return _lines(*_endpoint_selection_rules(port, port.internal_targets or ()))


@lru_cache(maxsize=65536)
def _service_chains(port: ServicePort) -> dict[str, Lines]:
    """Return the Service chain, which picks an endpoint uniformly, and one chain per endpoint."""
    rules = _endpoint_selection_rules(port, port.targets)
    if port.hold is ConnectionHold.HOLDING:
        rules.insert(0, IptablesRule(RuleAction.RETURN, protocol="tcp"))
    chains = {_service_chain(port): _lines(*rules)}
    local = (*(port.local_targets or ()), *(port.internal_targets or ()))
    for target in dict.fromkeys((*port.targets, *local)):
        destination = ip_families.host_port(*target) if port.protocol else target.address
        chain = _target_chain(port, target)
        chains[chain] = _lines(
            # Masquerade hairpin traffic, where a pod reaches itself through its Service.
            IptablesRule(RuleAction.JUMP, MARK, source=host_route(target.address)),
            IptablesRule(
                RuleAction.DNAT,
                destination,
                protocol=port.protocol or "",
                recent=chain if port.affinity_s else "",
                ipv6=is_ipv6(port.address),
            ),
        )
    return chains


def _endpoint_selection_rules(
    port: ServicePort, targets: tuple[ServiceEndpoint, ...]
) -> list[IptablesRule]:
    """Return the rules that pick an endpoint uniformly, preceded by those for session affinity."""
    chains = [_target_chain(port, target) for target in targets] if port.affinity_s else []
    return [
        *(
            IptablesRule(
                RuleAction.JUMP,
                chain,
                recent=chain,
                within_s=port.affinity_s,
                ipv6=is_ipv6(port.address),
            )
            for chain in chains
        ),
        *(
            IptablesRule(
                RuleAction.JUMP, _target_chain(port, target), one_in=len(targets) - position
            )
            for position, target in enumerate(targets)
        ),
    ]


def _postrouting(site: ProxySite) -> list[IptablesRule]:
    """Return the rules of HOLDFAST-POSTROUTING.

    `gateway_for` lists the nodes that run in network namespaces on this host. Their outgoing
    traffic is treated like that of local pods.
    """
    sources = [site.pod_cidr] if site.pod_cidr else []
    sources += [host_route(address) for address in site.gateway_for]
    return [
        *(IptablesRule(RuleAction.JUMP, EGRESS, source=source, marked=False) for source in sources),
        IptablesRule(RuleAction.RETURN, marked=False),
        # Clear the mark first, so that a tunnelled packet is not masqueraded twice.
        IptablesRule(RuleAction.UNMARK),
        IptablesRule(RuleAction.MASQUERADE),
    ]


def _egress(site: ProxySite) -> list[IptablesRule]:
    """Masquerade traffic that leaves the cluster. Inside it, pods keep their source address."""
    inside = [site.cluster_cidr, _MULTICAST[site.family], *map(host_route, site.gateway_for)]
    inside += site.peer_ranges
    return [
        *(IptablesRule(RuleAction.RETURN, destination=network) for network in inside),
        IptablesRule(RuleAction.MASQUERADE),
    ]


# --- filter ---------------------------------------------------------------------------------------


def _filter(site: ProxySite, ports: list[ServicePort]) -> IptablesTable:
    """Return the chains of the filter table, and the jumps to them from the built-in chains."""
    unserved = IptablesRule(RuleAction.JUMP, UNSERVED, destination=site.service_cidr)
    closed = IptablesRule(RuleAction.JUMP, CLOSED, local=True, states=("NEW",))
    outside = IptablesRule(RuleAction.JUMP, OUTSIDE, states=("NEW",))
    guard = IptablesRule(
        RuleAction.JUMP, LOOPBACK_GUARD, destination=_LOOPBACK[site.family], over_link=True
    )
    dns = host_route(site.dns_address) if site.dns_address else ""
    ports_without_endpoint = [
        port
        for port in ports
        # A stable address needs both of the final rules of HOLDFAST-UNSERVED.
        if port.protocol and not _has_endpoint(port, port.internal_targets)
    ]
    holding = [port for port in ports if port.hold is not ConnectionHold.OFF]
    chains = {
        **tunnel_rules.chains(site),
        **source_rules.chains(FILTER, site, ports),
        INPUT: _lines(
            guard,
            *tunnel_rules.input_rules(site),
            outside,
            closed,
            *_dns_accept(site, dns),
            *_health_check_accept(site),
        ),
        OUTPUT: _lines(unserved, closed, outside),
        FORWARD: _lines(outside, unserved, *tunnel_rules.forward_rules(site), *_forward(site)),
        UNSERVED: _lines(
            *([IptablesRule(RuleAction.RETURN, destination=dns)] if dns else []),
            *(_hold_rule(port, host_route(port.address), port.port) for port in holding),
            *(
                _reject_rule(port, host_route(port.address), port.port, port.internal_targets)
                for port in ports_without_endpoint
            ),
            # Unserved traffic must not leave by the default route or loop.
            IptablesRule(RuleAction.REJECT, protocol="tcp"),
            IptablesRule(RuleAction.REJECT, ipv6=is_ipv6(site.service_cidr)),
        ),
        CLOSED: _lines(
            *(_hold_rule(port, "", port.node_port) for port in holding if port.node_port),
            *(
                _reject_rule(port, "", port.node_port, port.local_targets)
                for port in ports
                if port.node_port and not _has_endpoint(port, port.local_targets)
            ),
        ),
        OUTSIDE: _lines(*source_rules.entry_rules(site), *_outside_rejections(site, ports)),
        LOOPBACK_GUARD: _lines(
            # Allow replies, and traffic that another program's rule sends there on purpose.
            IptablesRule(RuleAction.RETURN, states=("RELATED", "ESTABLISHED", "DNAT")),
            IptablesRule(RuleAction.DROP),
        ),
    }
    # The rule comment "what nobody serves, what is ours" names the two jobs of these chains: they
    # reject traffic to Service addresses that no endpoint serves, and they accept the cluster's own
    # traffic. Its wording must stay, because it is part of the rules installed on existing hosts:
    # rules are compared as text, so a change would replace them.
    jumps = {
        hook: _lines(
            IptablesRule(
                RuleAction.JUMP, chain, comment="holdfast: what nobody serves, what is ours"
            )
        )
        for hook, chain in (("INPUT", INPUT), ("OUTPUT", OUTPUT), ("FORWARD", FORWARD))
    }
    return IptablesTable(chains, jumps)


def _outside_rejections(site: ProxySite, ports: list[ServicePort]) -> list[IptablesRule]:
    """Return the rules that refuse untranslated traffic to addresses outside the Service range."""
    rules = _out_of_range_jumps(site, ports, UNSERVED)
    for port in ports:
        # Allowed traffic to a load balancer has already been translated to another destination.
        addresses = port.load_balancer_ips
        # An external IP may be the endpoint's own address, so it is refused only without endpoints.
        if not _has_endpoint(port, port.local_targets):
            addresses += port.external_ips
        rules += [
            _reject_rule(port, host_route(address), port.port, port.local_targets)
            for address in addresses
        ]
    return rules + [
        IptablesRule(RuleAction.REJECT, destination=host_route(address), protocol=protocol)
        for address in site.pooled
        for protocol in PortProtocol
    ]


def _forward(site: ProxySite) -> list[IptablesRule]:
    """Accept forwarded cluster traffic whatever the FORWARD policy is (Docker sets DROP)."""
    networks = [site.cluster_cidr, *map(host_route, site.gateway_for)]
    return [
        # A late packet that conntrack cannot match would reach the client from the endpoint's own
        # address, and the client would respond with a reset.
        *(
            IptablesRule(RuleAction.DROP, source=pods, states=("INVALID",))
            for pods in (site.cluster_cidr, *site.peer_ranges)
        ),
        IptablesRule(RuleAction.ACCEPT, marked=True),
        *(IptablesRule(RuleAction.ACCEPT, source=network) for network in networks),
        *(IptablesRule(RuleAction.ACCEPT, destination=network) for network in networks),
        IptablesRule(RuleAction.ACCEPT, states=("RELATED", "ESTABLISHED")),
    ]


def _dns_accept(site: ProxySite, dns: str) -> list[IptablesRule]:
    """Accept queries from the cluster to this host's DNS server, whatever the INPUT policy is."""
    if not dns:
        return []
    sources = [site.cluster_cidr, *map(host_route, site.gateway_for)]
    return [
        IptablesRule(
            RuleAction.ACCEPT, source=source, destination=dns, protocol=protocol, port=DNS_PORT
        )
        for source in sources
        for protocol in ("udp", "tcp")
    ]


def _health_check_accept(site: ProxySite) -> list[IptablesRule]:
    """Accept load balancers' health checks, whatever the INPUT policy is."""
    return [
        IptablesRule(RuleAction.ACCEPT, protocol="tcp", port=port)
        for port in site.health_check_ports
    ]


def _hold_rule(port: ServicePort, destination: str, number: int) -> IptablesRule:
    """Return the rule that drops untranslated TCP connections to a port, or with 0 to any."""
    comment = f"{port.name} waits for a ready endpoint"[:COMMENT_MAX]
    return IptablesRule(
        RuleAction.DROP,
        destination=destination,
        protocol="tcp",
        comment=comment,
        port=number,
        states=("NEW",),
    )


def _reject_rule(
    port: ServicePort, destination: str, number: int, local: tuple[ServiceEndpoint, ...] | None
) -> IptablesRule:
    """Return the rule that refuses untranslated traffic to port `number`.

    The rule's comment gives the reason. `local` is as in `_has_endpoint`.
    """
    reason = "does not serve this client" if port.targets else "has no ready endpoints"
    verb = RuleAction.REJECT
    if port.targets and local == ():
        # Drop silently, because a retry may be routed to a node that has an endpoint.
        reason, verb = "has no endpoint on this machine", RuleAction.DROP
    comment = f"{port.name} {reason}"[:COMMENT_MAX]
    return IptablesRule(
        verb,
        destination=destination,
        protocol=port.protocol or "",
        comment=comment,
        port=number,
        ipv6=is_ipv6(port.address),
    )


# --- names ----------------------------------------------------------------------------------------


@lru_cache(maxsize=65536)
def _subrange(address: str, service_cidr: str) -> str:
    """Return the subrange that contains an address. Half of the range's host bits select it.

    An IPv6 range has at most 256 subranges, because each Service could otherwise have its own.
    """
    services = ipaddress.ip_network(service_cidr)
    prefix = (services.prefixlen + services.max_prefixlen + 1) // 2
    if services.version == 6:
        prefix = min(prefix, services.prefixlen + 8)
    return str(ipaddress.ip_network(f"{address}/{prefix}", strict=False))


def _subrange_chain(subrange: str) -> str:
    # An IPv6 address is too long for the name of a chain.
    name = _digest(subrange) if is_ipv6(subrange) else subrange.partition("/")[0]
    return f"HOLDFAST-NET-{name}"


def _service_chain(port: ServicePort) -> str:
    return f"HOLDFAST-SVC-{_digest(port.name, port.protocol, port.address, port.port)}"


def _local_chain(port: ServicePort) -> str:
    """Return the name of the chain that picks among a port's endpoints on this node."""
    return f"HOLDFAST-NEAR-{_digest(_service_chain(port))}"


def _internal_chain(port: ServicePort) -> str:
    """Return the name of the chain that keeps traffic to a port's cluster IP on this node."""
    return f"HOLDFAST-HERE-{_digest(_service_chain(port))}"


def _target_chain(port: ServicePort, target: ServiceEndpoint) -> str:
    """Return the name of the chain that performs the DNAT to one endpoint."""
    return f"HOLDFAST-TO-{_digest(_service_chain(port), target.address, target.port)}"


def _digest(*parts: object) -> str:
    """Return a 48-bit hash in hex. With 100,000 chains, one in 50,000 clusters has a collision."""
    return sha256("\0".join(map(str, parts)).encode()).hexdigest()[:12]

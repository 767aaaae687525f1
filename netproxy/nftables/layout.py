"""The sets, maps and chains of the nftables table for Services, for one address family.

The rules do not depend on the Services. A Service is a few elements in shared sets and maps, so a
new connection costs the same few hash lookups for any number of Services.

A *frontend* is what clients connect to: an address with a protocol and port, or a node port. Both
kinds have the same sets, whose names start with "address" or "node-port":

    KIND-masquerade        Frontends whose external traffic may go to any node.
    KIND-policy-local      Frontends with externalTrafficPolicy Local.
    KIND-affinity          Frontends with session affinity.
    KIND-reject, -drop     Frontends that refuse the connections that were not translated.

Each kind has two *dispatchers*, which choose an endpoint. "KIND-local" serves the external clients
of externalTrafficPolicy Local, and "KIND-any" serves all other traffic:

    DISPATCHER             Maps a frontend with N endpoints to the chain DISPATCHER-PROTOCOL-pick-N.
    DISPATCHER-PROTOCOL    Maps a frontend and a slot from 0 to N-1 to an endpoint.
    DISPATCHER-affinity-*  Map a client and a frontend to an endpoint's address and port. The kernel
                           fills them.
    DISPATCHER-sticky      Maps a frontend with session affinity and one of its endpoints to the
                           chain DISPATCHER-remember-SECONDS, which records the client.

The stable address of a headless Service is a frontend without a protocol and a port:

    all-ports              Maps an address with N endpoints to the chain all-ports-pick-N.
    all-ports-endpoints    Maps an address and a slot from 0 to N-1 to an endpoint's address.
    all-ports-held         Addresses whose TCP connections are not translated.
    all-ports-drop         Addresses that drop the TCP connections that were not translated.

The pick and remember chains exist while an element refers to them. The conntrack mark is not used,
and the packet mark only for the masquerade bit.

Two choices work around libnftables 1.0.6. There is one endpoint map for each protocol, because it
cannot add a rule for an existing map keyed by `th dport`. And it aborts on a rule that stores a key
or a value of more than 16 bytes, so affinity takes two maps, whose keys hold IPv6 addresses as
32-bit hashes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from holdfast.netproxy.forwarding import PortProtocol, ProxySite

MASQUERADE_BIT = 0x2000
"""The same bit as with iptables, whose FORWARD rule accepts the packets that carry it."""

POD_CIDR = "pod-cidr"
"""The range of this host's pods."""
GATEWAY_FOR = "gateway-for"
"""The addresses of the nodes that use this host as their gateway."""
POOLED = "pooled"
"""The addresses from the load balancer pool."""
EXTRA_CLUSTER_IPS = "extra-cluster-ips"
"""The cluster IPs from additional ServiceCIDRs."""
ALL_PORTS = "all-ports"
"""The verdict map of the stable addresses that have endpoints."""
ALL_PORTS_ENDPOINTS = "all-ports-endpoints"
"""The endpoints of the stable addresses."""
ALL_PORTS_HELD = "all-ports-held"
"""The stable addresses whose new TCP connections wait."""
ALL_PORTS_DROP = "all-ports-drop"
"""The stable addresses whose new TCP connections wait, or may have to."""
HAIRPIN = "hairpin"
"""Each endpoint among this host's pods, as both source and destination."""
RESTRICTED = "restricted"
"""The frontends with loadBalancerSourceRanges."""
TUNNEL_PEERS = "tunnel-peers"
"""The addresses of the nodes that may send through the vxlan tunnel."""
TUNNEL_PORTS = "tunnel-ports"
"""The tunnel's UDP port. It is empty on a host without a tunnel, which disables the rules."""
TUNNEL_RANGES = "tunnel-ranges"
"""The pod ranges of all clusters. It is empty on a host without a tunnel, too."""
PEER_RANGES = "peer-ranges"
"""The pod ranges of other federated clusters."""
RESOLVERS = "resolvers"
"""The addresses of this host's DNS servers."""
MACHINES = "machines"
"""The addresses of the nodes and control nodes. It is empty while the network is open."""
ALLOWED_SOURCES = "allowed-sources"
"""The other ranges that may connect to what is not published. All, while the network is open."""
PRIVATE_NODE_PORTS = "private-node-ports"
"""The node ports that are not published."""
REVISION = "revision"
"""A number that changes with every transaction, which shows that the table is the expected one."""

HASH_SEED = 1
HASH_MODULUS = (1 << 32) - 1
"""The parameters of the hash that stands for an IPv6 address in an affinity map."""

_MARK = f"meta mark set meta mark | {MASQUERADE_BIT:#x}"


class NftFamily(NamedTuple):
    """The words and ranges that differ between IPv4 and IPv6."""

    name: str
    """The table's family, which is also the name of the header in rules."""
    address_type: str
    loopback: str
    multicast: str
    everything: str


IPV4 = NftFamily("ip", "ipv4_addr", "127.0.0.0/8", "224.0.0.0/4", "0.0.0.0/0")
IPV6 = NftFamily("ip6", "ipv6_addr", "::1", "ff00::/8", "::/0")


def family_of(address: str) -> NftFamily:
    """Return the family of an address or range."""
    return IPV6 if ":" in address else IPV4


class FrontendKind(StrEnum):
    """How a frontend is matched."""

    ADDRESS = "address"
    NODE_PORT = "node-port"


class EndpointDispatcher(NamedTuple):
    """The maps that choose an endpoint for one kind of frontend and one class of clients."""

    kind: FrontendKind
    local: bool
    """Whether it serves the external clients of externalTrafficPolicy Local."""

    @property
    def name(self) -> str:
        """The name of its verdict map, and the prefix of its other maps and chains."""
        return f"{self.kind}-{'local' if self.local else 'any'}"

    @property
    def sticky_map(self) -> str:
        """The map of the endpoints that clients with session affinity may return to."""
        return f"{self.name}-sticky"

    @property
    def affinity_maps(self) -> tuple[str, str]:
        """The maps that hold the address and the port of each client's endpoint."""
        return f"{self.name}-affinity-address", f"{self.name}-affinity-port"


DISPATCHERS = tuple(
    EndpointDispatcher(kind, local) for kind in FrontendKind for local in (False, True)
)


class NftChain(NamedTuple):
    """A chain with its rules."""

    name: str
    rules: tuple[str, ...]
    hook: str = ""
    """The type, hook and priority of a base chain, or "" for a regular chain."""

    def commands(self, table: str) -> list[str]:
        """Return the commands that create the chain in a table, given as "FAMILY NAME"."""
        hook = f" {{ {self.hook}; }}" if self.hook else ""
        rules = [f"add rule {table} {self.name} {rule}" for rule in self.rules]
        return [f"add chain {table} {self.name}{hook}", *rules]


@dataclass(frozen=True, slots=True)
class TableLayout:
    """The parts of the table that follow from the cluster's address ranges."""

    cluster_cidr: str
    service_cidr: str
    dns_address: str
    pod_cidr: str
    allowed_ranges: tuple[str, ...] | None = None
    """None while the network is open."""

    @classmethod
    def of(cls, site: ProxySite) -> TableLayout:
        """Return the layout for a host."""
        ranges = site.allowed.ranges if site.allowed else None
        return cls(site.cluster_cidr, site.service_cidr, site.dns_address, site.pod_cidr, ranges)

    @property
    def family(self) -> NftFamily:
        """The table's address family."""
        return family_of(self.cluster_cidr)

    def declarations(self, table: str) -> list[str]:
        """Return the commands that create a table with its sets and regular chains.

        The table sees no packets until `base_chains` are added.
        """
        commands = [f"create table {table}"]
        commands += [
            f"add {kind} {table} {name} {{ {spec}; }}" for kind, name, spec in self._sets()
        ]
        if self.pod_cidr:
            commands.append(f"add element {table} {POD_CIDR} {{ {self.pod_cidr} }}")
        allowed = (self.family.everything,) if self.allowed_ranges is None else self.allowed_ranges
        if allowed:
            commands.append(f"add element {table} {ALLOWED_SOURCES} {{ {', '.join(allowed)} }}")
        return commands + [
            line for chain in self.regular_chains() for line in chain.commands(table)
        ]

    def _sets(self) -> list[tuple[str, str, str]]:
        """Return "set" or "map", the name and the specification of each set."""
        ip, address = self.family.name, self.family.address_type
        endpoint = f"{address} . inet_service"
        keys = {
            FrontendKind.ADDRESS: f"{address} . inet_proto . inet_service",
            FrontendKind.NODE_PORT: "inet_proto . inet_service",
        }
        sets = [
            ("set", REVISION, "type mark"),
            ("set", POD_CIDR, f"type {address}; flags interval"),
            ("set", GATEWAY_FOR, f"type {address}"),
            ("set", RESOLVERS, f"type {address}"),
            ("set", POOLED, f"type {address}"),
            ("set", EXTRA_CLUSTER_IPS, f"type {address}"),
            ("set", TUNNEL_PEERS, f"type {address}"),
            ("set", TUNNEL_PORTS, "type inet_service"),
            ("set", TUNNEL_RANGES, f"type {address}; flags interval"),
            ("set", PEER_RANGES, f"type {address}; flags interval"),
            ("set", MACHINES, f"type {address}"),
            ("set", ALLOWED_SOURCES, f"type {address}; flags interval"),
            ("set", PRIVATE_NODE_PORTS, f"type {keys[FrontendKind.NODE_PORT]}"),
            ("set", HAIRPIN, f"type {address} . {address}"),
            ("set", RESTRICTED, f"type {keys[FrontendKind.ADDRESS]}"),
            ("set", ALL_PORTS_HELD, f"type {address}"),
            ("set", ALL_PORTS_DROP, f"type {address}"),
            ("map", ALL_PORTS, f"type {address} : verdict"),
            ("map", ALL_PORTS_ENDPOINTS, f"typeof {ip} daddr . numgen random mod 1 : {ip} daddr"),
        ]
        # One set for each protocol, because an interval set cannot be keyed by `meta l4proto`.
        sets += [
            ("set", f"allowed-{protocol}", f"type {endpoint} . {address}; flags interval")
            for protocol in PortProtocol
        ]
        sets += [
            ("set", f"{kind}-{purpose}", f"type {key}")
            for kind, key in keys.items()
            for purpose in ("masquerade", "policy-local", "affinity", "reject", "drop")
        ]
        for dispatcher in DISPATCHERS:
            name, key = dispatcher.name, keys[dispatcher.kind]
            addresses, ports = dispatcher.affinity_maps
            client = self._affinity_key(dispatcher.kind, f"{ip} daddr", "tcp dport")
            sets += [
                ("map", name, f"type {key} : verdict"),
                ("map", dispatcher.sticky_map, f"type {key} . {endpoint} : verdict"),
                ("map", addresses, f"typeof {client} : {ip} daddr; flags dynamic, timeout"),
                ("map", ports, f"typeof {client} : tcp dport; flags dynamic, timeout"),
            ]
            for protocol in PortProtocol:
                slot = self._slot(dispatcher, protocol, 1)
                spec = f"typeof {slot} : {ip} daddr . {protocol} dport"
                sets.append(("map", f"{name}-{protocol}", spec))
        return sets

    def regular_chains(self) -> list[NftChain]:
        """Return the regular chains that always exist, each after the chains that it jumps to."""
        chains = [NftChain("refuse", ("meta l4proto tcp reject with tcp reset", "reject"))]
        for kind in FrontendKind:
            chains += [self._policy_local(kind), self._translate(kind)]
        chains += [self._remember(), self._egress(), self._unserved(), self._closed()]
        return [*chains, self._private()]

    def base_chains(self) -> list[NftChain]:
        """Return the chains that attach the table to the netfilter hooks.

        Their priorities put them just before iptables' built-in chains. That matches iptables mode,
        whose rules are inserted at the head of those chains.
        """
        ip, loopback = self.family.name, self.family.loopback
        to_node_port = "fib daddr type local jump node-port"
        # External clients must not reach node ports through this host's loopback addresses.
        not_loopback = f"{ip} daddr != {loopback} {to_node_port}"
        # IPv6 has no route_localnet, so a connection from ::1 could not leave this host.
        from_host = to_node_port if self.family is IPV4 else not_loopback
        remember, closed = "ct status dnat jump remember", "ct state new jump closed"
        unserved = f"{ip} daddr {self.service_cidr} jump unserved"
        postrouting = (
            remember,
            f"ct status dnat {ip} saddr . {ip} daddr @{HAIRPIN} {_MARK}",
            # Clear the mark first, so that a tunnelled packet is not masqueraded twice.
            f"meta mark & {MASQUERADE_BIT:#x} != 0 meta mark set meta mark ^ {MASQUERADE_BIT:#x}"
            " masquerade fully-random",
            f"{ip} saddr @{POD_CIDR} goto egress",
            f"{ip} saddr @{GATEWAY_FOR} goto egress",
        )
        filter_input = (
            # vxlan is not authenticated, so whoever reaches its port can send as any pod.
            f"udp dport @{TUNNEL_PORTS} {ip} saddr != @{TUNNEL_PEERS} drop",
            closed,
            # route_localnet would expose this host's loopback servers to its neighbours. Replies
            # pass, and so does traffic that a rule sends there on purpose.
            f"{ip} daddr != {loopback} accept",
            'iifname "lo" accept',
            "ct state established,related accept",
            "ct status dnat accept",
            "drop",
        )
        # A late packet that conntrack cannot match would reach the client from the endpoint's own
        # address, and the client would respond with a reset.
        invalid = (
            f"{ip} saddr {self.cluster_cidr} ct state invalid drop",
            f"ct state invalid {ip} saddr @{PEER_RANGES} drop",
        )
        return [
            _base_chain("nat", "prerouting", -110, ("jump private", "jump address", not_loopback)),
            _base_chain("nat", "output", -110, ("jump address", from_host)),
            _base_chain("nat", "input", 90, (remember,)),
            _base_chain("nat", "postrouting", 90, postrouting),
            _base_chain("filter", "input", -10, filter_input),
            _base_chain("filter", "output", -10, (closed, unserved)),
            _base_chain("filter", "forward", -10, (closed, unserved, *invalid, *self._tunnel())),
        ]

    def _tunnel(self) -> tuple[str, ...]:
        """Return the tunnel's rules for forwarded packets."""
        ip = self.family.name
        return (
            # Such a packet would be masqueraded, and so seem to come from this node.
            f"udp dport @{TUNNEL_PORTS} {ip} daddr != {self.cluster_cidr} drop",
            # TCP fits the tunnel from its first segment, even if a client's firewall drops ICMP.
            f"tcp flags & (syn | rst) == syn {ip} daddr @{TUNNEL_RANGES}"
            " tcp option maxseg size set rt mtu",
        )

    def pick_chain(
        self, dispatcher: EndpointDispatcher, protocol: PortProtocol, count: int
    ) -> NftChain:
        """Return the chain that translates to one of `count` endpoints, chosen uniformly."""
        name = f"{dispatcher.name}-{protocol}-pick-{count}"
        return NftChain(name, (self._dnat(dispatcher, protocol, count),))

    def all_ports_chain(self, count: int) -> NftChain:
        """Return the chain that translates only the address, to one of `count` endpoints."""
        ip = self.family.name
        # As in `_dispatch`, the first slot stands in for one that a transaction has just removed.
        rules = tuple(
            f"dnat {ip} to {ip} daddr . numgen random mod {slots} map @{ALL_PORTS_ENDPOINTS}"
            for slots in dict.fromkeys((count, 1))
        )
        return NftChain(f"{ALL_PORTS}-pick-{count}", rules)

    def remember_chain(self, dispatcher: EndpointDispatcher, timeout_s: int) -> NftChain:
        """Return the chain that records the endpoint of a translated connection for its client."""
        ip = self.family.name
        key = self._affinity_key(
            dispatcher.kind, f"ct original {ip} daddr", "ct original proto-dst"
        )
        key += f" timeout {timeout_s}s"
        addresses, ports = dispatcher.affinity_maps
        rules = tuple(
            f"meta l4proto {protocol} update @{addresses} {{ {key} : {ip} daddr }}"
            f" update @{ports} {{ {key} : {protocol} dport }}"
            for protocol in PortProtocol
        )
        return NftChain(f"{dispatcher.name}-remember-{timeout_s}", rules)

    def _translate(self, kind: FrontendKind) -> NftChain:
        """Return the chain that translates the connections to one kind of frontend."""
        ip, frontend = self.family.name, self._frontend(kind)
        rules = []
        if kind is FrontendKind.ADDRESS:
            # Masquerade clients that are not pods, so that replies return through this host.
            not_a_pod = f"{ip} saddr != {self.cluster_cidr} {_MARK}"
            rules += [
                # Only a translation keeps later tables, which have the host ports, from making one.
                *(
                    f"{protocol} dport 53 {ip} daddr @{RESOLVERS} dnat {ip} to {ip} daddr"
                    for protocol in (PortProtocol.UDP, PortProtocol.TCP)
                ),
                *self._except_dns(),
                f"{ip} daddr {self.service_cidr} {not_a_pod}",
                f"{ip} daddr @{EXTRA_CLUSTER_IPS} {not_a_pod}",
            ]
            rules += [
                f"{frontend} @{RESTRICTED}"
                f" {ip} daddr . {protocol} dport . {ip} saddr != @allowed-{protocol} return"
                for protocol in PortProtocol
            ]
        rules += [
            f"{frontend} @{kind}-policy-local jump {kind}-policy-local",
            f"{frontend} @{kind}-masquerade {_MARK}",
            *self._dispatch(EndpointDispatcher(kind, local=False)),
        ]
        if kind is FrontendKind.ADDRESS:
            rules.append(f"meta l4proto tcp {ip} daddr @{ALL_PORTS_HELD} return")
            rules.append(f"{ip} daddr vmap @{ALL_PORTS}")
        return NftChain(kind.value, tuple(rules))

    def _policy_local(self, kind: FrontendKind) -> NftChain:
        """Return the chain for externalTrafficPolicy Local.

        External clients go to local endpoints and keep their address. This host's pods and
        processes return to the calling chain, and can use any endpoint.
        """
        rules = (
            f"{self.family.name} saddr @{POD_CIDR} return",
            f"fib saddr type local {_MARK} return",
            *self._dispatch(EndpointDispatcher(kind, local=True)),
            "accept",
        )
        return NftChain(f"{kind}-policy-local", rules)

    def _dispatch(self, dispatcher: EndpointDispatcher) -> list[str]:
        """Return the rules that translate to the client's previous endpoint, or to a random one."""
        ip, frontend = self.family.name, self._frontend(dispatcher.kind)
        key = self._affinity_key(dispatcher.kind, f"{ip} daddr", "th dport")
        address, port = (f"{key} map @{name}" for name in dispatcher.affinity_maps)
        return [
            *(
                f"{frontend} @{dispatcher.kind}-affinity"
                f" meta l4proto {protocol} dnat {ip} to {address} : {port}"
                for protocol in PortProtocol
            ),
            f"{frontend} vmap @{dispatcher.name}",
            # A transaction can commit between a packet's two lookups and remove the slot that it
            # drew. The first slot exists as long as any does.
            *(self._dnat(dispatcher, protocol, 1) for protocol in PortProtocol),
        ]

    def _remember(self) -> NftChain:
        ip = self.family.name
        rules = tuple(
            f"meta l4proto {protocol} {self._original_frontend(dispatcher.kind)}"
            f" . {ip} daddr . {protocol} dport vmap @{dispatcher.sticky_map}"
            for dispatcher in DISPATCHERS
            for protocol in PortProtocol
        )
        return NftChain("remember", rules)

    def _egress(self) -> NftChain:
        """Masquerade traffic that leaves the cluster. Inside it, pods keep their source address."""
        inside = (self.cluster_cidr, self.family.multicast, f"@{GATEWAY_FOR}", f"@{PEER_RANGES}")
        rules = [f"{self.family.name} daddr {network} return" for network in inside]
        return NftChain("egress", (*rules, "masquerade fully-random"))

    def _private(self) -> NftChain:
        """Return the chain that drops outsiders' connections to what is not published.

        As part of a nat chain, it sees only a connection's first packet, and sees it before any
        translation. A node that has just joined is known by the time that it repeats the packet.
        """
        ip = self.family.name
        sources = self.cluster_cidr, f"@{MACHINES}", f"@{PEER_RANGES}", f"@{ALLOWED_SOURCES}"
        # A host port on loopback would be translated before the kernel rejects its address.
        ranges = self.cluster_cidr, self.service_cidr, self.family.loopback
        destinations = *ranges, f"@{EXTRA_CLUSTER_IPS}"
        node_port = self._frontend(FrontendKind.NODE_PORT)
        rules = (
            *(f"{ip} saddr {source} return" for source in sources),
            *(f"{ip} daddr {destination} drop" for destination in destinations),
            f"{node_port} @{PRIVATE_NODE_PORTS} fib daddr type local drop",
        )
        return NftChain("private", rules)

    def _unserved(self) -> NftChain:
        """Reject untranslated traffic to the Service range, so that it does not leave or loop."""
        return NftChain("unserved", (*self._except_dns(), "goto refuse"))

    def _closed(self) -> NftChain:
        """Return the chain that refuses new connections to frontends that were not translated."""
        ip = self.family.name
        address, node_port = map(self._frontend, FrontendKind)
        rules = (
            f"meta l4proto tcp {ip} daddr @{ALL_PORTS_DROP} drop",
            f"{address} @address-drop drop",
            f"{address} @address-reject goto refuse",
            f"{node_port} @node-port-drop fib daddr type local drop",
            f"{node_port} @node-port-reject fib daddr type local goto refuse",
            f"{ip} daddr @{EXTRA_CLUSTER_IPS} goto refuse",
            *(
                f"{ip} daddr @{POOLED} meta l4proto {protocol} goto refuse"
                for protocol in PortProtocol
            ),
        )
        return NftChain("closed", rules)

    def _except_dns(self) -> list[str]:
        return [f"{self.family.name} daddr {self.dns_address} return"] if self.dns_address else []

    def _dnat(self, dispatcher: EndpointDispatcher, protocol: PortProtocol, count: int) -> str:
        slot, endpoints = self._slot(dispatcher, protocol, count), f"{dispatcher.name}-{protocol}"
        return f"meta l4proto {protocol} dnat {self.family.name} to {slot} map @{endpoints}"

    def _slot(self, dispatcher: EndpointDispatcher, protocol: PortProtocol, count: int) -> str:
        """Return the expression for a packet's frontend and a random one of `count` slots."""
        address = f"{self.family.name} daddr . " if dispatcher.kind is FrontendKind.ADDRESS else ""
        return f"{address}{protocol} dport . numgen random mod {count}"

    def _affinity_key(self, kind: FrontendKind, address: str, port: str) -> str:
        """Return the expression for a client and a frontend, given those for address and port."""
        addresses = [f"{self.family.name} saddr"]
        if kind is FrontendKind.ADDRESS:
            addresses.append(address)
        if self.family is IPV6:
            addresses = [f"jhash {part} mod {HASH_MODULUS} seed {HASH_SEED}" for part in addresses]
        return " . ".join([*addresses, "meta l4proto", port])

    def _frontend(self, kind: FrontendKind) -> str:
        """Return the expression for a packet's frontend before DNAT."""
        address = f"{self.family.name} daddr . " if kind is FrontendKind.ADDRESS else ""
        return f"{address}meta l4proto . th dport"

    def _original_frontend(self, kind: FrontendKind) -> str:
        """Return the expression that recovers a packet's frontend from conntrack, after DNAT."""
        address = f"ct original {self.family.name} daddr . " if kind is FrontendKind.ADDRESS else ""
        return f"{address}meta l4proto . ct original proto-dst"


def _base_chain(kind: str, hook: str, priority: int, rules: tuple[str, ...]) -> NftChain:
    return NftChain(f"{kind}-{hook}", rules, f"type {kind} hook {hook} priority {priority}")

"""Decide how each WireGuard peer is reached: at which endpoint, with which key, or through a relay.

Nodes send each other *hellos* between their link addresses. A link comes up when the peer's proxy
answers one, and stays up while at least its kernel answers. A link that is down tries the peer's
endpoints in turn. As both ends do that, they open their NATs for each other. WireGuard itself
follows a peer whose packets come from a new endpoint.

WireGuard accepts a range from only one peer, so both ends must choose the same path, also without
the control plane. They do so because they see the same facts: a hello needs both directions, and a
relay's answer says which other nodes it reaches. Both take the first relay that reaches both.

A node that rotates its key waits until the answers show that every linked peer has the next key.
Its first hello with that key then makes the peer move the pod ranges over.

A relay is an ordinary peer that routes, so its kernel sees the packets. Hiding them from it would
need a second tunnel inside the first, or a relay in user space.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
import math
import struct
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from holdfast.api.objects.node_network import (
    EncryptionStage,
    canonical_endpoint,
)
from holdfast.netproxy.routes.desired import host_route
from holdfast.netproxy.wireguard.peers import MeshPeer
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import is_public

HELLO_INTERVAL_S = 5.0
HELLO_TIMEOUT_S = 2.0
"""Also the interval between the hellos of a link that has just failed."""
HELLOS_PER_TICK_MAX = 64
MISSES_MAX = 4
QUICK_MISSES_MAX = 30
ENDPOINT_ATTEMPT_S = 6.0
"""How long an endpoint is tried. WireGuard repeats a handshake after a little over 5 s."""
RECEIVED_S = 40.0
"""Long enough for a peer to have tried all of this node's endpoints."""
KEEPALIVE_S = 20
"""Keeps a NAT's mapping while the proxy is stopped. Linux forgets it after 30 s at the earliest."""
RELAYS_MAX = 8
"""The number of nodes in each cluster that may relay."""
RELAYED_MAX = 250
"""The most peers that a node reaches through relays. Their IDs fit into one hello."""


class DevicePeer(NamedTuple):
    """A peer as the device has it, or should have it."""

    allowed: frozenset[str]
    endpoint: str = ""
    """In a change, "" leaves the endpoint as it is."""
    keepalive_s: int = 0
    received_bytes: int = 0


class Hello(NamedTuple):
    """A request to send."""

    peer: str
    address: str
    body: bytes


@dataclass(slots=True)
class WireGuardLink:
    """What this node knows about the direct link to one peer."""

    key: str = ""
    """The one of its public keys that the peer uses."""
    endpoint: str = ""
    """Where the link last worked."""
    proven_address: str = ""
    """An InternalIP at which the link has worked, and which is therefore really the peer's."""
    is_up: bool = False
    is_unattended: bool = False
    """Whether the peer's proxy has stopped with the link up, so the peer cannot move to a relay."""
    reaches: list[int] = field(default_factory=list)
    """The link IDs that this node has asked about, and to which the peer has a link."""
    seen_as: str = ""
    """This node's endpoint, as the peer sees it."""
    known_key: str = ""
    """The newest key of this node, according to the peer's last answer."""
    misses: int = 0
    hello_at: float = -math.inf
    """When the next hello is due."""
    received_at: float = -math.inf
    """When packets last arrived, since the link went down if it is down."""
    attempts: int = 0
    attempted_at: float = -math.inf


_SAVED_FIELDS = (
    "key",
    "endpoint",
    "proven_address",
    "is_up",
    "is_unattended",
    "reaches",
    "seen_as",
)


class MeshLinks:
    """The links of one node. `saved` is the result of `save` in an earlier process."""

    def __init__(self, saved: Mapping[str, Mapping[str, Any]]) -> None:
        self._saved = {name: WireGuardLink(**values) for name, values in saved.items()}
        self.links: dict[str, WireGuardLink] = {}
        self.peers: Mapping[str, MeshPeer] = {}
        self.has_changed = False
        """Set when a hello may have changed a path or made another due. The caller clears it."""
        self._by_address: dict[str, tuple[str, str]] = {}  # The name and key of a link address.
        self._by_id: dict[int, str] = {}
        self._relays: list[str] = []
        self._device: Mapping[str, DevicePeer] = {}

    def save(self) -> dict[str, dict[str, Any]]:
        """Return what a new process needs in order to keep all paths as they are."""
        return {
            name: {key: getattr(link, key) for key in _SAVED_FIELDS}
            for name, link in self.links.items()
        }

    def set_peers(self, peers: Mapping[str, MeshPeer]) -> None:
        """Take over the peers of a new plan."""
        before, self.peers = self.peers, peers
        known, self._saved = self._saved | self.links, {}
        self.links = {name: known.get(name) or WireGuardLink() for name in peers}
        for name, peer in peers.items():
            link = self.links[name]
            if link.key not in peer.keys:
                link.key, link.hello_at = next(iter(peer.keys), ""), -math.inf
            if link.proven_address not in peer.node.addresses:
                link.proven_address = ""
            if not link.key:
                link.is_up, link.reaches = False, []
            elif name in before and before[name].endpoints != peer.endpoints:
                link.attempts = 0
        self._by_id = {peer.link_id: name for name, peer in peers.items()}
        self._by_address = {
            address: (name, key)
            for name, peer in peers.items()
            for key, address in peer.keys.items()
        }
        counts: Counter[str] = Counter()
        self._relays = []
        for peer in sorted(peers.values(), key=lambda peer: (not peer.is_public, peer.link_id)):
            if peer.keys and counts[peer.node.member] < RELAYS_MAX:
                counts[peer.node.member] += 1
                self._relays.append(peer.node.name)

    # --- hellos -----------------------------------------------------------------------------------

    def greet(self, names: Iterable[str]) -> None:
        """Make the next hello to these peers due at once."""
        for name in names:
            self.links[name].hello_at, self.has_changed = -math.inf, True

    def due_hellos(self, now: float) -> list[Hello]:
        """Return the hellos to send now. Pass each outcome to `record`."""
        due = [(link.hello_at, name) for name, link in self.links.items() if link.key]
        down = [self.peers[name] for _, name in due if not self.links[name].is_up]
        down.sort(key=lambda peer: not peer.node.serving)
        question = _pack_ids(peer.link_id for peer in down[:RELAYED_MAX])
        hellos = []
        for due_at, name in heapq.nsmallest(HELLOS_PER_TICK_MAX, due):
            if due_at > now:
                break
            link, keys = self.links[name], self.peers[name].keys
            link.hello_at = now + HELLO_INTERVAL_S
            # If both ends have changed their keys at once, only the peer's next key answers.
            in_doubt = link.misses or due_at == -math.inf
            tried = dict.fromkeys([link.key, *(list(keys)[-1:] if in_doubt else [])])
            body = question if name in self._relays else b""
            hellos += [Hello(name, keys[key], body) for key in tried]
        return hellos

    def answer(self, sender: str, question: bytes) -> bytes | None:
        """Return the answer to a hello, or None if it does not come from a link address."""
        if sender not in self._by_address:
            return None
        name, key = self._by_address[sender]
        link = self._adopt_key(name, key)
        if not link.is_up:
            self.greet([name])  # Both ends then leave the relay within one round trip.
        asked = (number for number in _unpack_ids(question) if number in self._by_id)
        reached = _pack_ids(number for number in asked if self.links[self._by_id[number]].is_up)
        endpoint = self._device[link.key].endpoint if link.key in self._device else ""
        return f"{endpoint}\n{list(self.peers[name].keys)[-1]}\n".encode() + reached

    def record(self, hello: Hello, answer: bytes | None, *, kernel_answered: bool = False) -> None:
        """Record the answer to a hello, or None if there was none within `HELLO_TIMEOUT_S`."""
        name, key = self._by_address.get(hello.address, ("", ""))
        if name != hello.peer:
            return
        link = self.links[name]
        if answer is not None:
            self._adopt_key(name, key)
            seen_as, known_key, reached = (*answer.split(b"\n", 2), b"", b"")[:3]
            self.has_changed |= not link.is_up or link.reaches != _unpack_ids(reached)
            link.is_up, link.is_unattended, link.misses, link.attempts = True, False, 0, 0
            link.seen_as = canonical_endpoint(seen_as.decode(errors="replace")) or link.seen_as
            if not link.seen_as:  # The peer has yet to read its device, so ask at the next tick.
                link.hello_at = 0.0
            link.known_key = known_key.decode(errors="replace")
            link.reaches = _unpack_ids(reached)
        elif key == link.key and kernel_answered and (link.is_up or link.is_unattended):
            link.is_up, link.is_unattended, link.misses, link.known_key = True, True, 0, ""
        elif key == link.key:
            link.misses, link.known_key = link.misses + 1, ""
            if link.is_up and link.misses >= MISSES_MAX:
                link.is_up, link.reaches, link.received_at = False, [], -math.inf
            if 0 < link.misses < QUICK_MISSES_MAX:
                relays = [] if self.is_reached(name) else self._relays
                self.greet([name, *(relay for relay in relays if self.links[relay].is_up)])

    def _adopt_key(self, name: str, key: str) -> WireGuardLink:
        """Record that a packet came with a key. A late one does not bring the old key back."""
        link = self.links[name]
        if link.key != key == list(self.peers[name].keys)[-1]:
            link.key, self.has_changed = key, True
        return link

    # --- paths ------------------------------------------------------------------------------------

    def relay_to(self, name: str) -> str:
        """Return the node that relays the traffic to a peer, or "" if none does."""
        peer, link = self.peers[name], self.links[name]
        if link.is_up or not link.key:
            return ""
        for relay in self._relays:
            # A relay can read the traffic, so it must belong to one of the two ends' clusters.
            is_trusted = self.peers[relay].node.member in ("", peer.node.member)
            if is_trusted and peer.link_id in self.links[relay].reaches:
                return relay
        return ""

    def is_reached(self, name: str) -> bool:
        """Return whether there is a path to a peer, direct or relayed."""
        return self.links[name].is_up or bool(self.relay_to(name))

    def paths(self) -> dict[str, tuple[str, bool, str]]:
        """Return each peer's key, whether its link is up, and its relay."""
        return {name: (it.key, it.is_up, self.relay_to(name)) for name, it in self.links.items()}

    def host_addresses(self, name: str) -> tuple[str, ...]:
        """Return the InternalIPs of a peer that are reached through WireGuard.

        A node may publish any address. It does not thereby get the traffic for one on the internet
        or on this host's own networks, and a node of another cluster gets none without proof.
        """
        peer, proven = self.peers[name], self.links[name].proven_address
        if peer.node.member:
            return tuple(address for address in peer.addresses if address == proven)
        return peer.addresses if proven else peer.private_addresses

    def is_remote(self, name: str) -> bool:
        """Return whether this host's own programs need WireGuard to reach a peer's InternalIPs."""
        peer, link = self.peers[name], self.links[name]
        is_near = link.is_up and ip_families.host_of(link.endpoint) in peer.node.addresses
        return peer.is_elsewhere and not is_near and self.is_reached(name)

    def public_endpoint(self) -> str:
        """Return where nodes beyond this node's NAT see it, or "" if none has said so."""
        seen = (self.links[name].seen_as for name in self._relays if self.links[name].is_up)
        return next((endpoint for endpoint in seen if is_public(ip_families.host_of(endpoint))), "")

    def unprepared(self) -> list[str]:
        """Return the Ready peers that would be cut off if pod traffic moved to WireGuard."""
        return [
            name
            for name, peer in self.peers.items()
            if peer.stage is EncryptionStage.PREPARING and peer.node.serving
            if not (self.links[name].seen_as if self.links[name].is_up else self.relay_to(name))
        ]

    def unaware_of(self, key: str) -> list[str]:
        """Return the peers whose links would break if this node used that key."""
        return [name for name, link in self.links.items() if link.is_up and link.known_key != key]

    # --- the device -------------------------------------------------------------------------------

    def changes(self, device: Mapping[str, DevicePeer], now: float) -> dict[str, DevicePeer | None]:
        """Take note of the device's peers, and return those to change. None removes a peer.

        Peers that gain a range come first. That moves the range, so it is never without a peer.
        """
        self._observe(device, now)
        allowed: dict[str, set[str]] = {}
        settings: dict[str, tuple[str, int]] = {}
        # If a node publishes another's key, the one whose link works decides the endpoint.
        for name, link in sorted(self.links.items(), key=lambda item: item[1].is_up):
            if not link.key:
                continue
            peer, endpoint = self.peers[name], self._endpoint_to_try(name, now)
            for key, address in peer.keys.items():
                allowed.setdefault(key, set()).add(host_route(address))
                settings[key] = endpoint or ("" if key in device else link.endpoint), 0
            settings[link.key] = endpoint, KEEPALIVE_S if peer.is_elsewhere else 0
            allowed.setdefault(self.links[self.relay_to(name) or name].key, set()).update(
                peer.node.pod_ranges,
                map(host_route, self.host_addresses(name) + peer.shadowed_addresses),
            )
        gaining: dict[str, DevicePeer | None] = {}
        others: dict[str, DevicePeer | None] = {}
        for key, (endpoint, keepalive_s) in settings.items():
            wanted = DevicePeer(frozenset(allowed[key]), endpoint, keepalive_s)
            if key not in device or wanted.allowed - device[key].allowed:
                gaining[key] = wanted
            elif wanted._replace(endpoint=endpoint or device[key].endpoint)[:3] != device[key][:3]:
                others[key] = wanted
        return gaining | others | dict.fromkeys(device.keys() - settings.keys())

    def _observe(self, device: Mapping[str, DevicePeer], now: float) -> None:
        before, self._device = self._device, device
        for name, link in self.links.items():
            current = device.get(link.key)
            if current is None:
                continue
            if link.key in before and current.received_bytes > before[link.key].received_bytes:
                link.received_at = now
            if link.is_up and not link.misses and current.received_bytes:
                link.endpoint = current.endpoint
                if ip_families.host_of(link.endpoint) in self.peers[name].node.addresses:
                    link.proven_address = ip_families.host_of(link.endpoint)

    def _endpoint_to_try(self, name: str, now: float) -> str:
        """Return the endpoint to give the device now, or "" to leave it alone."""
        peer, link = self.peers[name], self.links[name]
        has_endpoint = link.key in self._device and self._device[link.key].endpoint
        is_recent = now < max(link.attempted_at, link.received_at) + ENDPOINT_ATTEMPT_S
        if has_endpoint and (link.is_up or is_recent):
            return ""
        endpoints = list(dict.fromkeys(filter(None, (link.endpoint, *peer.endpoints))))
        if link.proven_address and not (peer.is_elsewhere or peer.is_behind_nat):
            # A peer that reboots must not move from the private network to the metered one.
            private = [e for e in peer.endpoints if ip_families.host_of(e) == link.proven_address]
            endpoints = private or endpoints
        link.attempts, link.attempted_at = link.attempts + 1 if has_endpoint else 1, now
        return endpoints[(link.attempts - 1) % len(endpoints)] if endpoints else ""


def _pack_ids(numbers: Iterable[int]) -> bytes:
    return b"".join(number.to_bytes(4) for number in numbers)


def _unpack_ids(data: bytes) -> list[int]:
    return list(struct.unpack_from(f">{min(len(data) // 4, RELAYED_MAX)}I", data))

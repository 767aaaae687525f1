"""Assigns Services to HAProxy's backends, and endpoints to its servers.

HAProxy cannot add a backend at run time, so the configuration has a pool of empty ones, called
slots: "h0", "h1", … for HTTP and "t0", "t1", … for TCP. HAProxy also cannot turn compression on
for single requests, so each HTTP slot has a twin with the same servers that compresses: "z0", ….

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.rpc.v1.gateways_pb2 import BackendReference
from holdfast.gateway.haproxy import trust
from holdfast.gateway.haproxy.targets import digest

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import BackendEndpoint

HTTP, TCP, COMPRESSING = "h", "t", "z"
HTTP1_REUSE, HTTP2_REUSE = "HTTP1_REUSE", "HTTP2_REUSE"
"""The variables of haproxy.cfg with the options of servers that depend on its version."""
REUSE_OPTIONS = {name: f'"${{{name}[*]}}"' for name in (HTTP1_REUSE, HTTP2_REUSE)}
VERIFIER = "verifier"
"""The backend of the second stage that backend_names.py describes."""
_INITIAL_SIZES = {HTTP: 64, TCP: 16}
_GROWTH_MAX = 1024
"""A slot and its twin take about 40 KB, so a large pool grows in steps instead of quadrupling."""
_SPARE_SLOTS_MAX = 48

_SERVER_OPTIONS = {
    BackendReference.HTTP1: f" {REUSE_OPTIONS[HTTP1_REUSE]}",
    BackendReference.H2C: f" proto h2 {REUSE_OPTIONS[HTTP2_REUSE]}",
    BackendReference.HTTPS: f" ssl verify none alpn http/1.1 {REUSE_OPTIONS[HTTP1_REUSE]}",
    BackendReference.H2_TLS: f" ssl verify none alpn h2 {REUSE_OPTIONS[HTTP2_REUSE]}",
}
_ALPN = {
    BackendReference.HTTP1: f" alpn http/1.1 {REUSE_OPTIONS[HTTP1_REUSE]}",
    BackendReference.HTTPS: f" alpn http/1.1 {REUSE_OPTIONS[HTTP1_REUSE]}",
    BackendReference.H2C: f" alpn h2 {REUSE_OPTIONS[HTTP2_REUSE]}",
    BackendReference.H2_TLS: f" alpn h2 {REUSE_OPTIONS[HTTP2_REUSE]}",
}


class PoolServer(NamedTuple):
    """A server of HAProxy."""

    slot: str
    name: str
    address: str
    options: str

    @property
    def path(self) -> str:
        """Return the name by which admin commands refer to the server."""
        return f"{self.slot}/{self.name}"


class ServerGroup(NamedTuple):
    """Servers of one backend that have a slot, and so retry only among themselves."""

    key: str
    """The owner of the slot. For a backend's first group, this is the backend's key."""
    slot: str
    weight: int


def slot_kind(reference: BackendReference) -> str:
    """Return the kind of slot that a backend needs."""
    return TCP if reference.protocol == BackendReference.TCP else HTTP


def pool_server(
    slot: str,
    key: str,
    reference: BackendReference,
    endpoint: BackendEndpoint,
    bridge_addresses: Iterable[str] = (),
) -> PoolServer:
    """Return the server for an endpoint. Raises ValueError if its address is invalid.

    The name is also the value of affinity cookies, and is the same on all gateways.
    """
    address = ipaddress.ip_address(endpoint.address)
    if "%" in endpoint.address or address.is_unspecified or not 0 < endpoint.port < 65536:
        raise ValueError(f"{endpoint.address!r} with port {endpoint.port} is not an endpoint")
    text = f"ipv{address.version}@{address}:{endpoint.port}"
    identity = [key, text, endpoint.pod, endpoint.controller]
    options = _SERVER_OPTIONS.get(reference.protocol, "")
    if reference.HasField("tls"):
        options = trust.server_options(reference.tls) + _ALPN.get(reference.protocol, "")
    elif reference.server_name:
        options += trust.name_option(reference.server_name)
    if endpoint.from_bridge:
        for source in map(ipaddress.ip_address, bridge_addresses):
            if source.version == address.version:
                # HAProxy cannot change the source of an existing server.
                identity.append("bridge")
                suffix = ":" if source.version == 6 else ""
                options += f" source ipv{source.version}@{source}{suffix}"
    return PoolServer(slot, "s" + digest(*identity), text, options)


def server_stages(server: PoolServer, reference: BackendReference) -> list[PoolServer]:
    """Return the servers that a connection to an endpoint passes, in the order of their creation.

    The only thing that an added server can tell the next stage is a server name, so it uses TLS.
    """
    if not trust.has_other_names(reference.tls):
        return [server]
    options = f" ssl verify none sni str({server.name}){_ALPN.get(reference.protocol, '')}"
    return [
        server._replace(slot=VERIFIER, options=f"{server.options} weight 0"),
        server._replace(address=f"unix@{VERIFIER}.sock", options=options),
    ]


def with_twins(servers: Collection[PoolServer]) -> list[PoolServer]:
    """Return servers, followed by their copies in the slots that compress."""
    http = (server for server in servers if server.slot.startswith(HTTP))
    return [*servers, *(server._replace(slot=COMPRESSING + server.slot[1:]) for server in http)]


class BackendPool:
    """The slots and who has them."""

    def __init__(
        self, sizes: Mapping[str, int], slots: Mapping[str, str], draining: Collection[str] = ()
    ) -> None:
        """Continue with the sizes, the slots by key and the draining slots of a running HAProxy."""
        self.sizes = _INITIAL_SIZES | dict(sizes)
        """The number of slots of each kind that the configuration must have."""
        self._slots = dict(slots)
        self._released = dict.fromkeys(sorted(set(draining) - set(slots.values())), False)
        """The slots that requests may still point at, and whether `sweep` has seen them idle."""
        taken = {*slots.values(), *self._released}
        self._free = {
            kind: deque(slot for number in range(size) if (slot := f"{kind}{number}") not in taken)
            for kind, size in self.sizes.items()
        }

    def acquire(self, key: str, kind: str) -> str:
        """Return a backend's slot. This increases `sizes` if none is free."""
        if not self._slots.get(key, "").startswith(kind):
            self.release(key)
            if not self._free[kind]:
                self._grow(kind)
            self._slots[key] = self._free[kind].popleft()
        return self._slots[key]

    def release(self, key: str) -> None:
        """Take a backend's slot away. Until it is free, no other Service gets its requests."""
        if slot := self._slots.pop(key, None):
            self._released[slot] = False

    def sweep(self, draining: Collection[str]) -> None:
        """Free the released slots that have had no servers in this call and the previous one."""
        for slot, was_idle in list(self._released.items()):
            self._released[slot] = slot not in draining
            if was_idle and slot not in draining:
                del self._released[slot]
                self._free[slot[0]].append(slot)

    def grow_ahead(self) -> None:
        """Increase `sizes` if few slots are free."""
        for kind, size in self.sizes.items():
            if len(self._free[kind]) < min(size // 4, _SPARE_SLOTS_MAX):
                self._grow(kind)

    def _grow(self, kind: str) -> None:
        size = self.sizes[kind]
        self.sizes[kind] += min(3 * size, _GROWTH_MAX)
        new_slots = (f"{kind}{number}" for number in range(size, self.sizes[kind]))
        self._free[kind] = deque([*new_slots, *self._free[kind]])

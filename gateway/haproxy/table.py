"""The routing table as the agent keeps it, and what each update changes in HAProxy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY, validation_id
from holdfast.api.rpc.v1.gateways_pb2 import EndpointGroup, RoutingItem
from holdfast.gateway.dataplane import RequestTarget
from holdfast.gateway.haproxy import records, trust
from holdfast.gateway.haproxy.certificates import CertificateIndex
from holdfast.gateway.haproxy.config import FrontendPort, ProxyFeatures
from holdfast.gateway.haproxy.pool import (
    ServerGroup,
    pool_server,
    server_stages,
    slot_kind,
    with_twins,
)
from holdfast.gateway.haproxy.targets import TokenRegistry, item_targets

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingUpdate, ServiceBackend
    from holdfast.gateway.haproxy.pool import BackendPool, PoolServer


@dataclass
class ProxyChange:
    """What to send to a running HAProxy, in this order."""

    added_servers: list[PoolServer] = field(default_factory=list)
    records: list[str] = field(default_factory=list)
    outdates_shortcuts: bool = False
    """Whether a request may now go to another slot. A mere change of endpoints keeps them."""
    removed_servers: list[PoolServer] = field(default_factory=list)


class ProxyTable:
    """The items, and everything that is derived from them."""

    def __init__(self, pool: BackendPool) -> None:
        self.pool = pool
        self.items: dict[str, bytes] = {}
        """Serialized, because a parsed item keeps the memory of its whole update."""
        self.records: dict[str, str] = {}
        self.servers: dict[str, tuple[PoolServer, ...]] = {}
        """By backend key."""
        self._groups: dict[str, list[ServerGroup]] = {}  # by backend key
        self.frontends: dict[str, FrontendPort] = {}
        self._header_bytes: dict[str, int] = {}  # by item key
        self._tcp_ports: dict[str, int] = {}  # by frontend key
        self._gateway_api_frontends: set[str] = set()
        # The frontend, by the key of a TLS host that is not served as HTTP, or has no hostname.
        self._forwarded_hosts: dict[str, str] = {}
        self._default_hosts: dict[str, str] = {}
        self._trust_files: dict[str, list[trust.TrustFile]] = {}  # by item key
        # The frontend, the validation's ID and the bind options, by the key of a TLS host.
        self._validations: dict[str, tuple[str, str, str]] = {}
        self._features = ProxyFeatures()  # Only the part that the settings determine.
        self.certificates = CertificateIndex()
        self.targets = TokenRegistry[RequestTarget]()
        self.endpoints = TokenRegistry[RequestTarget]()
        """By server name. These targets have no owner."""
        self.problems: dict[str, str] = {}
        """Why an item is not served, or not all of it, by key."""

    @property
    def header_bytes(self) -> int:
        """The largest `header_bytes` of any item, or 0."""
        return max(self._header_bytes.values(), default=0)

    @property
    def features(self) -> ProxyFeatures:
        """What the configuration must provide for the items."""
        terminators = {
            (trust.terminator(frontend.port, validation), options)
            for key, validation, options in self._validations.values()
            if (frontend := self.frontends.get(key)) and frontend.tls
        }
        files = {file for files in self._trust_files.values() for file in files}
        return replace(
            self._features,
            tcp_ports=sorted(self._tcp_ports.values()),
            terminators=sorted(terminators),
            files=sorted(files),
            inspected_ports=self._tls_ports(self._forwarded_hosts.values()),
            strict_ports=self._tls_ports(
                self._gateway_api_frontends.difference(self._default_hosts.values())
            ),
        )

    def _tls_ports(self, frontend_keys: Iterable[str]) -> list[int]:
        frontends = map(self.frontends.get, frontend_keys)
        return sorted({frontend.port for frontend in frontends if frontend and frontend.tls})

    def difference(self, update: RoutingUpdate) -> dict[str, bytes | None]:
        """Return the items that an update changes, with None for the removed ones."""
        changes: dict[str, bytes | None] = dict.fromkeys(
            self.items if update.complete else update.removed
        )
        changes.update(
            (item.key, item.SerializeToString(deterministic=True)) for item in update.items
        )
        return {key: data for key, data in changes.items() if data != self.items.get(key)}

    def apply(
        self, changes: Mapping[str, bytes | None], rejected_files: Mapping[str, str] | None = None
    ) -> ProxyChange:
        """Change the items. An invalid one is left out, and noted in `problems`.

        `rejected_files` is the result of `TrustStore.check`.
        """
        change = ProxyChange()
        for key, data in changes.items():
            item = RoutingItem.FromString(data or b"")
            self.problems.pop(key, None)
            self._assign_files(key, item, rejected_files or {})
            servers = self._assign_servers(key, item, change)
            try:
                record = self._record(item, servers)
            except ValueError as error:
                self.problems[key] = str(error)
                item, record = RoutingItem(), None
            self._note_configuration(key, item)
            self._note_handshakes(key, item)
            self.certificates.replace(key, item)
            self.targets.replace(key, item_targets(item))
            change.records.append(record or records.removal_record(key))
            if data is None:
                del self.items[key]
            else:
                self.items[key] = data
            if record is None:
                self.records.pop(key, None)
            else:
                self.records[key] = record
        return change

    def all_servers(self) -> Iterable[PoolServer]:
        """Return the servers of all backends."""
        return (server for servers in self.servers.values() for server in servers)

    def _record(self, item: RoutingItem, servers: list[PoolServer]) -> str | None:
        if item.WhichOneof("value") is None:
            return None
        if item.HasField("frontend") and not 0 < item.frontend.port < 65536:
            raise ValueError(f"{item.frontend.port} is not a port")
        if not item.HasField("backend"):
            return records.item_record(item)
        return records.backend_record(
            item.key, self._groups[item.key], servers, holds_requests=item.backend.holds_requests
        )

    def _note_configuration(self, key: str, item: RoutingItem) -> None:
        self.frontends.pop(key, None)
        if item.HasField("frontend"):
            frontend = item.frontend
            self.frontends[key] = FrontendPort(frontend.port, frontend.public_port, frontend.tls)
        self._header_bytes.pop(key, None)
        if header_bytes := item.route.header_bytes or item.settings.header_bytes:
            self._header_bytes[key] = header_bytes
        if key == SETTINGS_KEY:
            self._features = ProxyFeatures(
                trusts_proxies=bool(item.settings.trusted_sources),
                accepts_proxy_protocol=bool(item.settings.proxy_protocol_sources),
                closed_family=item.settings.closed_family,
            )
        self._tcp_ports.pop(key, None)
        if item.frontend.tcp:
            self._tcp_ports[key] = item.frontend.port

    def _note_handshakes(self, key: str, item: RoutingItem) -> None:
        self._gateway_api_frontends.discard(key)
        self._forwarded_hosts.pop(key, None)
        self._default_hosts.pop(key, None)
        if item.HasField("frontend") and not item.frontend.ingress:
            self._gateway_api_frontends.add(key)
        elif item.HasField("tls_host"):
            host = item.tls_host
            if host.forwards_tcp or not host.certificates:
                self._forwarded_hosts[key] = host.frontend
            if not host.hostname:
                self._default_hosts[key] = host.frontend

    def _assign_files(self, key: str, item: RoutingItem, rejected: Mapping[str, str]) -> None:
        """Note an item's files. If one is rejected, change the item so that it fails closed."""
        self._trust_files.pop(key, None)
        self._validations.pop(key, None)
        files, host = trust.item_files(item), item.tls_host
        if key in rejected:
            if item.HasField("backend"):
                item.backend.ClearField("endpoints")
                item.backend.holds_requests = False
            else:
                host.ClearField("certificates")
            # An empty bundle is not this gateway's problem: the leader has reported it.
            if any(file.content or file == trust.SYSTEM_CAS for file in files):
                self.problems[key] = rejected[key]
        elif files:
            self._trust_files[key] = files
            if item.HasField("tls_host"):
                validation = host.client_validation
                options = trust.bind_options(validation)
                self._validations[key] = host.frontend, validation_id(validation), options

    def _assign_servers(self, key: str, item: RoutingItem, change: ProxyChange) -> list[PoolServer]:
        old_groups = self._groups.pop(key, [])
        servers = self._backend_servers(key, item.backend) if item.HasField("backend") else {}
        groups = self._groups.get(key, [])
        for unused in sorted({group.key for group in old_groups} - {group.key for group in groups}):
            self.pool.release(unused)
        if len(groups) > 1 and len(old_groups) == 1:
            change.outdates_shortcuts = True
        old = set(self.servers.pop(key, ()))
        reference = item.backend.reference
        stages = with_twins(
            [stage for server in servers for stage in server_stages(server, reference)]
        )
        slots = {server.slot for server in stages}
        if not item.HasField("backend") or any(server.slot not in slots for server in old):
            change.outdates_shortcuts = True
        if servers:
            self.servers[key] = tuple(stages)
        change.added_servers += (server for server in stages if server not in old)
        change.removed_servers += old.difference(stages)
        self.endpoints.replace(key, {server.name: target for server, target in servers.items()})
        return list(servers)

    def _backend_servers(
        self, key: str, backend: ServiceBackend
    ) -> dict[PoolServer, RequestTarget]:
        # The first group keeps the backend's slot. A canary's servers are therefore never in a slot
        # to which a shortcut leads.
        kind = slot_kind(backend.reference)
        groups: list[ServerGroup] = []
        for group in backend.groups or [EndpointGroup()]:
            group_key = f"{key}#{group.name}" if groups else key
            groups.append(ServerGroup(group_key, self.pool.acquire(group_key, kind), group.weight))
        self._groups[key] = groups
        servers = {}
        for endpoint in backend.endpoints:
            slot = groups[endpoint.group if 0 <= endpoint.group < len(groups) else 0].slot
            try:
                server = pool_server(
                    slot, key, backend.reference, endpoint, backend.bridge.addresses
                )
            except ValueError as error:
                self.problems[key] = str(error)
            else:
                servers[server] = RequestTarget(None, backend.reference, endpoint)
        return servers

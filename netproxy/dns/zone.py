"""The in-memory cluster DNS zone, which finds the Service that a name or an address belongs to.

`put` replaces one Service, so the cost of a change does not depend on the others. A name that has
no records but has names below it, such as "svc.cluster.local", gets an empty answer rather than
NXDOMAIN, on which resolvers give up.

Cached responses are valid while `version` stays the same. The endpoints of Services with a cluster
IP change often and are rarely asked for, so they do not count towards the version, and lookups that
depend on them are not cacheable.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import dns_service, task_templates
from holdfast.netproxy.dns.records import (
    DnsRecord,
    Names,
    RecordType,
    ServiceNames,
    address_of,
    address_of_label,
    address_record,
    names_of,
    reverse_name,
)
from holdfast.netproxy.extensions import ServiceDomain, proxy_hooks
from holdfast.system.structures import multimaps

TTL_S = 5
"""The TTL of all records and negative answers, which is CoreDNS's for cluster names."""

_NAMESPACE = re.compile(r"[a-z0-9-]+")

Key = tuple[str, str]
"""The namespace and name of a Service."""


@dataclass(frozen=True, slots=True)
class ZoneLookup:
    """The result of a lookup. If `exists` is False, the response is NXDOMAIN."""

    exists: bool
    records: tuple[DnsRecord, ...] = ()
    cacheable: bool = True
    """Whether the result stays valid until the zone's version changes."""


class DnsZone:
    """All names of the cluster.

    `origin` is a domain such as "cluster.local". The zone also owns the reverse names of `ranges`,
    and those of all cluster IPs and ready endpoints. `forwarding` is the text of the annotation on
    the Service "kube-dns" that sends other domains to chosen servers.
    """

    def __init__(self, origin: str, ranges: Sequence[str], dns_address: str) -> None:
        self.origin = origin.strip(".").lower()
        self.dns_address = dns_address
        self.version = 1
        self.forwarding = ""
        self._ranges = tuple(ipaddress.ip_network(text) for text in ranges)
        self._builtin = _builtin_records(self.origin, dns_address)
        self._services: dict[Key, ServiceNames] = {}
        self._domains = [create() for create in proxy_hooks().domains]
        self._services_per_namespace: Counter[str] = Counter()
        self._aliases: dict[Key, tuple[str, ...]] = {}  # Only of the Services that have any.
        self._by_alias: dict[Key, set[str]] = {}  # The Services of each namespace and alias.
        self._with_hostnames: dict[str, set[str]] = {}  # By namespace. See `HOSTNAMES_ANNOTATION`.
        # The Services that have an address in each block of up to 256 addresses (see `_block`). An
        # index by address would be ten times as large.
        self._by_block: dict[str, list[Key]] = {}

    def put(
        self,
        key: Key,
        service: core.Service | None,
        slices: Iterable[discovery.EndpointSlice],
        stable: tuple[str, ...] = (),
    ) -> None:
        """Replace a Service and its EndpointSlices, or remove it if `service` is None.

        A headless Service resolves to the addresses `stable`, or without any to its endpoints.
        """
        if key == dns_service.KEY:
            annotations = service.metadata.annotations if service else {}
            forwarding = annotations.get(dns_service.FORWARD_ANNOTATION, "")
            if forwarding != self.forwarding:
                self.forwarding = forwarding
                self.version += 1
        self._set_aliases(key, dns_service.aliases(service) if service else ())
        has_hostnames = self._set_hostnames(key, service)
        for domain in self._domains:
            claimed = service if service and domain.claims(service) else None
            self.version += domain.put(key, claimed, slices)
            if claimed:  # Another name for each endpoint would change the reverse lookups of pods.
                slices = ()
        old = self._services.get(key)
        new = names_of(service, slices, self.origin, stable) if service else None
        if old == new:
            return
        if new:
            self._services[key] = new
        else:
            del self._services[key]
        self._index(key, old, new)
        if (
            has_hostnames
            or not (old and new and new.cluster_ips)
            or (old.cluster_ips, old.ports) != (new.cluster_ips, new.ports)
        ):
            self.version += 1

    def __len__(self) -> int:
        return len(self._services)

    def owns(self, name: str) -> bool:
        """Return whether this zone is authoritative for the name."""
        if name == self.origin or name.endswith(f".{self.origin}"):
            return True
        if self._domain_of(name):
            return True
        address = address_of(name)
        if not address:
            return False
        parsed = ipaddress.ip_address(address)
        return any(parsed in network for network in self._ranges) or bool(self._hosts(address))

    def find(self, name: str) -> ZoneLookup:
        """Look up all records of a name in this zone."""
        if address := address_of(name):
            pointers = [DnsRecord(RecordType.PTR, f"{host}.") for host in self._hosts(address)]
            records = tuple(pointers or self._builtin.get(name, ()))
            return ZoneLookup(bool(records), records, cacheable=False)
        if name in self._builtin:
            return ZoneLookup(True, tuple(self._builtin[name]))
        if (domain := self._domain_of(name)) and domain.origin != self.origin:
            found = domain.records(name)
            return ZoneLookup(found is not None, tuple(found or ()))
        match name.removesuffix(f".{self.origin}").split("."):
            case [namespace, "svc"]:
                return ZoneLookup(namespace in self._services_per_namespace)
            case [*labels, service, namespace, "svc"]:
                lookup = self._find_below((namespace, service), labels)
                if lookup.exists or not (self._by_alias or self._with_hostnames):
                    return lookup
                return self._find_other_name(namespace, ".".join([*labels, service])) or lookup
            case [namespace, "pod"]:
                return ZoneLookup(bool(_NAMESPACE.fullmatch(namespace)))
            # Like CoreDNS's "pods insecure", this does not check that there is such a pod.
            case [label, _, "pod"] if address := address_of_label(label):
                return ZoneLookup(True, (address_record(address),))
        return ZoneLookup(False)

    def origin_of(self, name: str) -> str:
        """Return the domain whose SOA record covers a name that this zone owns."""
        return domain.origin if (domain := self._domain_of(name)) else self.origin

    def _domain_of(self, name: str) -> ServiceDomain | None:
        for domain in self._domains:
            if domain.owns(name):
                return domain
        return None

    @property
    def soa(self) -> DnsRecord:
        """The zone's SOA record. Its last field is the TTL of negative answers."""
        origin = self.origin
        data = f"ns.dns.{origin}. hostmaster.{origin}. {self.version} 7200 1800 86400 {TTL_S}"
        return DnsRecord(RecordType.SOA, data)

    def _find_below(self, key: Key, labels: list[str]) -> ZoneLookup:
        """Look up a Service's own name, or the name that has `labels` before it."""
        service = self._services.get(key)
        if service is None:
            return ZoneLookup(False)
        records = service.records(labels)
        cacheable = not (service.cluster_ips and len(labels) == 1)
        return ZoneLookup(records is not None, tuple(records or ()), cacheable)

    def _find_other_name(self, namespace: str, name: str) -> ZoneLookup | None:
        """Look up an alias, the tasks of an alias, or the host name of a pod."""
        if owners := self._by_alias.get((namespace, name)):
            return self._find_below((namespace, min(owners)), [])
        first, _, rest = name.partition(".")
        if first == dns_service.TASKS_LABEL and (owners := self._by_alias.get((namespace, rest))):
            return self._find_below((namespace, min(owners)), [first])
        label = task_templates.dns_label(name)
        for owner in sorted(self._with_hostnames.get(namespace, ())):
            lookup = self._find_below((namespace, owner), [label])
            if lookup.exists and label != dns_service.TASKS_LABEL:
                return lookup
        return None

    def _set_hostnames(self, key: Key, service: core.Service | None) -> bool:
        """Note and return whether the host names of a Service's endpoints resolve."""
        annotations = service.metadata.annotations if service else {}
        namespace, name = key
        is_wanted = annotations.get(dns_service.HOSTNAMES_ANNOTATION) == "true"
        self.version += is_wanted != (name in self._with_hostnames.get(namespace, ()))
        if is_wanted:
            self._with_hostnames.setdefault(namespace, set()).add(name)
        else:
            multimaps.discard(self._with_hostnames, namespace, name)
        return is_wanted

    def _set_aliases(self, key: Key, aliases: tuple[str, ...]) -> None:
        if aliases == self._aliases.get(key, ()):
            return
        namespace, name = key
        for alias in self._aliases.pop(key, ()):
            multimaps.discard(self._by_alias, (namespace, alias), name)
        for alias in aliases:
            self._by_alias.setdefault((namespace, alias), set()).add(name)
        if aliases:
            self._aliases[key] = aliases
        self.version += 1

    def _hosts(self, address: str) -> list[str]:
        """Return the name of the Service with this cluster IP, or else of the endpoints with it."""
        services = [self._services[key] for key in self._by_block.get(_block(address), ())]
        return [service.name for service in services if address in service.cluster_ips] or sorted(
            {name for service in services for name in service.endpoint_names(address)}
        )

    def _index(self, key: Key, old: ServiceNames | None, new: ServiceNames | None) -> None:
        namespace = key[0]
        self._services_per_namespace[namespace] += bool(new) - bool(old)
        if not self._services_per_namespace[namespace]:
            del self._services_per_namespace[namespace]
        old_blocks, new_blocks = _blocks(old), _blocks(new)
        for block in new_blocks - old_blocks:
            self._by_block.setdefault(block, []).append(key)
        for block in old_blocks - new_blocks:
            multimaps.discard(self._by_block, block, key)


def _block(address: str) -> str:
    """Return a text prefix that groups an address with its neighbors: its /24 for IPv4."""
    return address[:-2] if ":" in address else address.rpartition(".")[0]


def _blocks(service: ServiceNames | None) -> set[str]:
    return set(map(_block, service.addresses())) if service else set()


def _builtin_records(origin: str, dns_address: str) -> Names:
    server = f"ns.dns.{origin}"
    names: Names = {f"{label}.{origin}": [] for label in ("dns", "pod", "svc")}
    names[origin] = [DnsRecord(RecordType.NS, f"{server}.")]
    names[f"dns-version.{origin}"] = [DnsRecord(RecordType.TXT, '"1.1.0"')]
    if dns_address:
        names[server] = [address_record(dns_address)]
        names[reverse_name(dns_address)] = [DnsRecord(RecordType.PTR, f"{server}.")]
    return names

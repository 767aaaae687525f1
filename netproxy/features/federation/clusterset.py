"""The names of multi-cluster Services, in the domain clusterset.local.

They come from the Services that the leader derives from ServiceImports. `DnsZone` passes each
changed Service, and asks for the names that it does not have itself.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.features.federation.multicluster import DOMAIN, derived_name, import_name
from holdfast.netproxy.dns.records import (
    DNS_LABEL,
    DnsRecord,
    RecordType,
    ServiceNames,
    names_of,
    slice_hosts,
)
from holdfast.netproxy.forwarding import HEADLESS, source_cluster
from holdfast.system.structures import multimaps

_SUFFIX = f".{DOMAIN}"


class ClusterSetNames:
    """The DNS data of all imported Services.

    It owns its domain only while a Service is imported, so that a cluster in no federation can
    forward that domain to another implementation.
    """

    origin = DOMAIN

    def __init__(self) -> None:
        # By namespace, and then by the name of the derived Service.
        self._imports: dict[str, dict[str, ServiceNames]] = {}

    def claims(self, service: core.Service) -> bool:
        """Return whether a Service is derived from a ServiceImport."""
        return bool(import_name(service))

    def put(
        self,
        key: tuple[str, str],
        derived: core.Service | None,
        slices: Iterable[discovery.EndpointSlice],
    ) -> bool:
        """Replace a derived Service, or remove it if None. Return whether any record changed."""
        namespace, name = key
        names = imported_names_of(derived, slices) if derived else None
        if names == self._imports.get(namespace, {}).get(name):
            return False
        if names:
            self._imports.setdefault(namespace, {})[name] = names
        else:
            multimaps.discard(self._imports, namespace, name)
        return True

    def owns(self, name: str) -> bool:
        """Return whether a name is in the domain, and any Service is imported."""
        return bool(self._imports) and (name == DOMAIN or name.endswith(_SUFFIX))

    def records(self, name: str) -> list[DnsRecord] | None:
        """Return the records of a name in the domain, or None if the name does not exist."""
        match name.split(".")[:-2]:
            case [] | ["svc"]:
                return []
            case ["dns-version"]:
                return [DnsRecord(RecordType.TXT, '"1.0.0"')]
            case [namespace, "svc"] if namespace in self._imports:
                return []
            case [*labels, service, namespace, "svc"]:
                names = self._imports.get(namespace, {}).get(derived_name(service))
                return names.records(labels) if names else None
        return None


def imported_names_of(
    service: core.Service, slices: Iterable[discovery.EndpointSlice]
) -> ServiceNames | None:
    """Return the DNS data in clusterset.local of a Service that is derived from a ServiceImport.

    See "DNS-Based Multicluster Service Discovery" 1.0.0. Endpoints have names only if the Service
    is headless.
    """
    own_names = names_of(service, (), DOMAIN)
    if own_names is None:
        return None
    name = f"{import_name(service)}.{service.metadata.namespace}.svc.{DOMAIN}"
    if service.spec.clusterIP != HEADLESS:
        return replace(own_names, name=name, slices=())
    hosts = (
        slice_hosts(service, endpoint_slice, f".{cluster}")
        for endpoint_slice in slices
        if DNS_LABEL.fullmatch(cluster := source_cluster(endpoint_slice))
    )
    return replace(own_names, name=name, slices=tuple(filter(None, hosts)))

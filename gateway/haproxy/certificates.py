"""Decides which certificates HAProxy needs on each port, and for which server names.

The router selects a TlsHost, but HAProxy selects the certificate, by the name filters of a
crt-list. A wildcard filter matches one label only, and no filter matches every name. So a host with
a wildcard or without a hostname also gets a filter for each name of its certificates that selects
it, and the first certificate of a host without a hostname becomes the port's default.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from cryptography import x509

from holdfast.api.features.gateway.routing.keys import validation_id
from holdfast.api.features.gateway.routing.matching import matching_hostnames
from holdfast.gateway.haproxy import trust
from holdfast.gateway.haproxy.targets import digest
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.gateways_pb2 import Frontend, RoutingItem, ServingCertificate

_FILTERS_MAX = 100
_FILTER = re.compile(r"(\*\.)?[a-z0-9_][a-z0-9._-]{0,252}")
_PEM_BLOCK = re.compile(
    rb"-----BEGIN [A-Z ]+-----\r?\n(?:[A-Za-z0-9+/=]+\r?\n)+-----END [A-Z ]+-----"
)


class CertificateEntry(NamedTuple):
    """A certificate on one port."""

    port: int
    """The terminator, as trust.py defines it."""
    filters: tuple[str, ...]
    """The server names. With none, this is the port's default certificate."""
    pem: str
    """The chain and the key, without blank lines, which would end an admin command."""
    item_key: str

    @property
    def path(self) -> str:
        """Return the name of the file, which is also HAProxy's name for the certificate."""
        port = trust.port_of(self.port)  # A host keeps its file when its clients' CAs change.
        return f"certificates/{port}-{digest(self.item_key, self.pem, *self.filters)}.pem"


class _Host(NamedTuple):
    precedence: str
    key: str
    pems: tuple[str, ...]
    validation_id: str


HostGroup = tuple[str, str]
"""The key of a frontend, and a hostname."""


class CertificateIndex:
    """The TLS hosts, and which of their certificates may have changed."""

    def __init__(self) -> None:
        self.changed: set[HostGroup] = set()
        """The groups whose entries may have changed. The caller removes those it has handled."""
        self._frontends: dict[str, Frontend] = {}
        self._hosts: dict[str, dict[str, dict[str, _Host]]] = {}
        """By frontend key, hostname and key."""
        self._groups: dict[str, HostGroup] = {}

    def replace(self, key: str, item: RoutingItem) -> None:
        """Note a changed item. A removed item is empty."""
        if self._frontends.pop(key, None) is not None or item.HasField("frontend"):
            self.changed.update((key, hostname) for hostname in self._hosts.get(key, ()))
        if item.frontend.tls:
            self._frontends[key] = item.frontend
        if group := self._groups.pop(key, None):
            by_hostname = self._hosts[group[0]]
            multimaps.discard(by_hostname, group[1], key)
            if not by_hostname:
                del self._hosts[group[0]]
            self._mark(group)
        if item.HasField("tls_host"):
            host = item.tls_host
            group = self._groups[key] = host.frontend, host.hostname
            pems = tuple(_pem(certificate) for certificate in host.certificates)
            hosts = self._hosts.setdefault(host.frontend, {}).setdefault(host.hostname, {})
            verifies = host.HasField("client_validation")
            validation = validation_id(host.client_validation) if verifies else ""
            hosts[key] = _Host(host.precedence, key, pems, validation)
            self._mark(group)

    def all_groups(self) -> set[HostGroup]:
        """Return the groups that have a TLS host."""
        return set(self._groups.values())

    def entries(self, group: HostGroup) -> list[CertificateEntry]:
        """Return the certificates of the TLS host that serves a group."""
        frontend_key, hostname = group
        frontend, hosts = self._frontends.get(frontend_key), self._hosts.get(frontend_key, {})
        if frontend is None or hostname not in hosts:
            return []
        host = min(hosts[hostname].values())
        entries, port = [], trust.terminator(frontend.port, host.validation_id)
        if host.pems and not hostname:
            entries.append(CertificateEntry(port, (), host.pems[0], host.key))
        for pem in host.pems:
            names = [hostname]
            if not hostname or hostname.startswith("*"):
                for name in _subject_names(pem):
                    candidates = matching_hostnames(name, ingress=frontend.ingress)
                    if next(filter(hosts.__contains__, candidates), None) == hostname:
                        names.append(name)
            if filters := tuple(filter(_FILTER.fullmatch, dict.fromkeys(names)))[:_FILTERS_MAX]:
                entries.append(CertificateEntry(port, filters, pem, host.key))
        return list(dict.fromkeys(entries))

    def _mark(self, group: HostGroup) -> None:
        """Mark a group, and the less specific ones from which it takes names."""
        frontend_key, hostname = group
        hosts = self._hosts.get(frontend_key, {})
        broader = filter(hosts.__contains__, matching_hostnames(hostname, ingress=False))
        self.changed.update((frontend_key, name) for name in (hostname, *broader))


def _pem(certificate: ServingCertificate) -> str:
    blocks = _PEM_BLOCK.findall(certificate.chain_pem + b"\n" + certificate.key_pem)
    return b"\n".join(blocks).replace(b"\r", b"").decode() + "\n"


def _subject_names(pem: str) -> list[str]:
    try:
        extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (ValueError, x509.ExtensionNotFound, x509.DuplicateExtension, x509.InvalidVersion):
        return []
    return [name.lower() for name in names.get_values_for_type(x509.DNSName)]

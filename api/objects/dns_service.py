"""The Service "kube-dns", which names the cluster DNS, and the annotations that configure DNS.

Every netproxy watches Services, so an annotation configures all of them at run time. The API
server validates it, and netproxy parses it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from typing import TYPE_CHECKING, NamedTuple

from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

NAMESPACE = "kube-system"
NAME = "kube-dns"
KEY = (NAMESPACE, NAME)
PORT = 53

ALIASES_ANNOTATION = "holdfast.dev/dns-aliases"
"""On any Service: more names for it in its namespace, which may contain underscores and dots."""
ALIASES_MAX = 32
HOSTNAMES_ANNOTATION = "holdfast.dev/dns-hostnames"
"""On any Service, with "true": the host name that each of its pods has from `task_templates`
resolves in its namespace."""
TASKS_LABEL = "tasks"
"""Before any name of a project's service, it asks for the addresses of all pods, as in Swarm."""

FORWARD_ANNOTATION = "holdfast.dev/dns-forward"
DOMAINS_MAX = 32
SERVERS_MAX = 3
"""The most servers for one domain. A query is tried three times, so more would not be reached."""

_DOMAIN_LENGTH_MAX = 253
_LABEL = re.compile(r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9])?")
_WITH_PORT = re.compile(r"(?:\[(?P<ipv6>.*)\]|(?P<ipv4>[^:]*)):(?P<port>[0-9]{1,5})")


class NameServer(NamedTuple):
    """The address, in canonical form, and the port of a DNS server."""

    address: str
    port: int = PORT


class DnsForwardError(ValueError):
    """The annotation is invalid. The message names the bad part."""


def is_dns_service(service: core.Service) -> bool:
    """Return whether this is the Service "kube-dns", whoever created it."""
    return (service.metadata.namespace, service.metadata.name) == KEY


def parse_forwarding(text: str) -> dict[str, tuple[NameServer, ...]]:
    """Parse rules such as "corp.example=192.0.2.1,192.0.2.2:5353; consul=192.0.2.3:8600".

    Semicolons or line breaks separate the rules. The result's keys are domains in lower case
    without the final dot, so the root domain "." is "". Raises DnsForwardError.
    """
    rules = [rule.strip() for rule in re.split("[;\n]", text) if rule.strip()]
    if len(rules) > DOMAINS_MAX:
        raise DnsForwardError(f"may have at most {DOMAINS_MAX} domains")
    forwarding: dict[str, tuple[NameServer, ...]] = {}
    for rule in rules:
        left, _, right = (part.strip() for part in rule.partition("="))
        if not left or not right:
            raise DnsForwardError(f'"{rule}" is not a rule like corp.example=192.0.2.1,192.0.2.2')
        domain, servers = _domain(left), right.split(",")
        if domain in forwarding:
            raise DnsForwardError(f'the domain "{left}" has more than one rule')
        if len(servers) > SERVERS_MAX:
            raise DnsForwardError(f'the domain "{left}" may have at most {SERVERS_MAX} servers')
        forwarding[domain] = tuple(dict.fromkeys(_server(server.strip()) for server in servers))
    return forwarding


def validate(service: core.Service, errors: FieldErrors) -> None:
    """Validate the DNS annotations of any Service."""
    text = service.metadata.annotations.get(ALIASES_ANNOTATION, "")
    entries = _alias_entries(text)
    if len(entries) > ALIASES_MAX or not all(map(is_alias, entries)):
        reason = f"must be at most {ALIASES_MAX} lower-case DNS names, separated by commas"
        errors.invalid(f"metadata.annotations[{ALIASES_ANNOTATION}]", text, reason)
    _validate_forwarding(service, errors)


def _validate_forwarding(service: core.Service, errors: FieldErrors) -> None:
    text = service.metadata.annotations.get(FORWARD_ANNOTATION)
    if text is None:
        return
    path = f"metadata.annotations[{FORWARD_ANNOTATION}]"
    if not is_dns_service(service):
        errors.forbidden(path, f"may only be set on the Service {NAMESPACE}/{NAME}")
        return
    try:
        forwarding = parse_forwarding(text)
    except DnsForwardError as error:
        errors.invalid(path, text, str(error))
        return
    addresses = {server.address for servers in forwarding.values() for server in servers}
    for address in sorted(addresses & {service.spec.clusterIP, *service.spec.clusterIPs}):
        errors.invalid(path, text, f"{address} is the cluster DNS itself, so queries would loop")


def _domain(text: str) -> str:
    if text == ".":
        return ""
    domain = text.lower().removesuffix(".")
    if len(domain) > _DOMAIN_LENGTH_MAX or not all(map(_LABEL.fullmatch, domain.split("."))):
        raise DnsForwardError(f'"{text}" is not a domain like corp.example or 10.in-addr.arpa')
    return domain


def _server(text: str) -> NameServer:
    host, port = text, PORT
    if match := _WITH_PORT.fullmatch(text):
        host, port = match["ipv6"] or match["ipv4"] or "", int(match["port"])
    address = parse_address(host)
    if isinstance(address, ipaddress.IPv6Address):
        address = None if address.scope_id else address.ipv4_mapped or address
    if address is None or address.is_unspecified or address.is_multicast or not 0 < port < 65536:
        raise DnsForwardError(
            f'"{text}" is not a server like 192.0.2.1, 192.0.2.1:5353 or [2001:db8::1]:5353'
        )
    return NameServer(str(address), port)


def is_alias(name: str) -> bool:
    """Return whether a name is valid in `ALIASES_ANNOTATION`."""
    return len(name) <= _DOMAIN_LENGTH_MAX and all(map(_LABEL.fullmatch, name.split(".")))


def aliases(service: core.Service) -> tuple[str, ...]:
    """Return the valid names in a Service's `ALIASES_ANNOTATION`."""
    text = service.metadata.annotations.get(ALIASES_ANNOTATION, "")
    return tuple(filter(is_alias, _alias_entries(text)[:ALIASES_MAX])) if text else ()


def _alias_entries(text: str) -> list[str]:
    return sorted(set(text.replace(",", " ").split()))

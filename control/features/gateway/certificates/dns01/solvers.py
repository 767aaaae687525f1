"""Reads the field `dns01` of an issuer: its DNS zones, and which namespace may use them for what.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.values import names
from holdfast.control.features.gateway.certificates.dns01.protocol import parse_server
from holdfast.control.features.gateway.controllers.gateway_api.hostnames import covers

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.control.controllers.reconcile import ClusterView

ALL_NAMESPACES = "*"
CHALLENGE_PREFIX = "_acme-challenge."
SERVERS_MAX = 16
_SECONDS = {
    "ttlSeconds": (0, 1, 86400),
    "propagationTimeoutSeconds": (300, 1, 3600),
    "settleSeconds": (10, 0, 600),
}
"""The default, the minimum and the maximum of each duration."""
_PROVIDER_DEFAULTS = {"netcup": {"propagationTimeoutSeconds": 1200}}
"""The name servers of netcup take about 15 minutes."""
_FIELDS = ("zone", "provider", "secret", "namespaces", "nameservers", "resolvers", *_SECONDS)


@dataclass(frozen=True, slots=True, kw_only=True)
class DnsSolver:
    """A zone in which the leader may write the records of challenges."""

    zone: str
    provider: str
    secret: str
    """The Secret in kube-system whose keys are the provider's options."""
    namespaces: Mapping[str, tuple[str, ...]]
    """The hosts given to each namespace, or to `ALL_NAMESPACES`. A wildcard covers any depth."""
    nameservers: tuple[tuple[str, int], ...]
    """The zone's servers. If it is empty, the NS records name them."""
    resolvers: tuple[tuple[str, int], ...]
    """The servers for names outside the zone. If it is empty, the machine's are used."""
    ttl_s: int
    """0 stands for the provider's default."""
    propagation_timeout_s: int
    settle_s: int
    """The wait after the name servers have a record, for their instances in other regions."""

    def contains(self, name: str) -> bool:
        """Return whether a name is the zone's or below it."""
        return f".{name}".endswith(f".{self.zone}")

    def gives(self, namespace: str, host: str) -> bool:
        """Return whether a host is listed under exactly this key of `namespaces`."""
        return any(covers(pattern, host) for pattern in self.namespaces.get(namespace, ()))

    def reserves(self, host: str) -> bool:
        """Return whether a host overlaps one that was given to a namespace by name."""
        return any(
            covers(pattern, host) or covers(host, pattern)
            for namespace, patterns in self.namespaces.items()
            for pattern in patterns
            if namespace != ALL_NAMESPACES
        )

    def may_delegate_to(self, namespace: str, target: str) -> bool:
        """Return whether a CNAME record, which a team may control, can lead to this name."""
        host = target.removeprefix(CHALLENGE_PREFIX)
        is_common = self.gives(ALL_NAMESPACES, host) and not self.reserves(host)
        return not names.subdomain(host) and (is_common or self.gives(namespace, host))


def provider_options(view: ClusterView, secret: str) -> dict[str, str] | None:
    """Return the options in a solver's Secret, or None if the Secret does not exist."""
    if (entry := view.get("secrets", SETTINGS_NAMESPACE, secret)) is None:
        return None
    return {key: data.decode(errors="replace").strip() for key, data in entry.message.data.items()}


def parse_solvers(tree: object) -> tuple[DnsSolver, ...]:
    """Return the solvers. Raises ValueError with the end of a sentence about the issuer."""
    if not isinstance(tree, list) or not all(isinstance(item, dict) for item in tree):
        raise ValueError("has a field dns01 that is not a list of mappings")
    return tuple(_parse(fields, f"dns01[{index}]") for index, fields in enumerate(tree))


def _parse(fields: dict[Any, Any], path: str) -> DnsSolver:
    for field in fields:
        if field not in _FIELDS:
            raise ValueError(
                f'has the unknown field "{path}.{field!s:.40}"; use {", ".join(_FIELDS)}'
            )
    for field, noun in (("zone", "a DNS zone"), ("provider", "a provider"), ("secret", "a Secret")):
        if not isinstance(fields.get(field), str) or names.subdomain(fields[field]):
            raise ValueError(f"needs a field {path}.{field} with the name of {noun}, in lower case")
    fields = _PROVIDER_DEFAULTS.get(fields["provider"], {}) | fields
    return DnsSolver(
        zone=fields["zone"],
        provider=fields["provider"],
        secret=fields["secret"],
        namespaces=_namespaces(fields.get("namespaces"), f"{path}.namespaces"),
        nameservers=_servers(fields, path, "nameservers"),
        resolvers=_servers(fields, path, "resolvers"),
        ttl_s=_seconds(fields, path, "ttlSeconds"),
        propagation_timeout_s=_seconds(fields, path, "propagationTimeoutSeconds"),
        settle_s=_seconds(fields, path, "settleSeconds"),
    )


def _namespaces(tree: object, path: str) -> dict[str, tuple[str, ...]]:
    if not isinstance(tree, dict):
        raise ValueError(f'needs a field {path}, such as {{shop: ["*.shop.example.com"]}}')
    for namespace, hosts in tree.items():
        if not isinstance(namespace, str) or not re.fullmatch(r"\*|[a-z0-9-]{1,63}", namespace):
            raise ValueError(f'has a key in {path} that is neither a namespace nor "*"')
        if not isinstance(hosts, list) or not all(map(_is_host, hosts)):
            raise ValueError(f"has a field {path}.{namespace} that is not a list of hosts")
    return {namespace: tuple(hosts) for namespace, hosts in tree.items()}


def _is_host(value: object) -> bool:
    return isinstance(value, str) and not names.subdomain(value.removeprefix("*."))


def _servers(fields: dict[Any, Any], path: str, field: str) -> tuple[tuple[str, int], ...]:
    texts = fields.get(field, [])
    if isinstance(texts, list) and len(texts) <= SERVERS_MAX:
        parsed = (parse_server(text) for text in texts if isinstance(text, str))
        servers = tuple(server for server in parsed if server and not names.ip(server[0]))
        if len(servers) == len(texts):
            return servers
    raise ValueError(
        f"has a field {path}.{field} that is not a list of at most {SERVERS_MAX} IP addresses, "
        "with or without a port"
    )


def _seconds(fields: dict[Any, Any], path: str, field: str) -> int:
    default, least, most = _SECONDS[field]
    if field not in fields:
        return default
    value = fields[field]
    if type(value) is not int or not least <= value <= most:
        raise ValueError(f"has a field {path}.{field} that is not a number from {least} to {most}")
    return value

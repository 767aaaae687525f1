"""What each Ingress claims, and which namespace may use a host.

A host belongs to the namespace of the oldest Ingress that claims it, by name or with a wildcard. A
newer wildcard is served, but never for a host that was claimed before it. The rules without a host
and the catch-all default backend together count as the host "". Only the owner's namespace, and
those with which the owning Ingress shares its hosts, may use a host.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress.problems import IngressProblem, IngressReason

if TYPE_CHECKING:
    from holdfast.api.features.gateway.ingress.annotations import IngressOptions
    from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressBackend

DEFAULT_BACKEND = "Default"
"""The path type that stands for an Ingress's default backend."""


class ClaimType(StrEnum):
    """What an Ingress does on a host."""

    HOST = "host"
    """It uses the host in any way."""
    TLS = "tls"
    REGEX = "regex"
    """It has a path that is a regular expression."""
    PATH = "path"
    CANARY = "canary"
    """It is a canary for a path."""
    CATCH_ALL = "catch-all"
    """It has a default backend and no rules."""
    CLIENT_CA = "client-ca"
    """It asks for client certificates."""


class IngressClaim(NamedTuple):
    """Something that several Ingresses may ask for, of which the oldest prevails."""

    type: ClaimType
    host: str
    path_type: str = ""
    path: str = ""


class Claimant(NamedTuple):
    """An Ingress that the gateway serves. Claimants sort from the oldest."""

    created: int
    """The revision at which it was created."""
    namespace: str
    name: str
    shared_with: frozenset[str]

    def admits(self, namespace: str) -> bool:
        """Return whether a namespace may use the hosts that this Ingress owns."""
        return namespace == self.namespace or namespace in self.shared_with


ClaimantLookup = Callable[[IngressClaim], Iterator[Claimant]]
"""Yields the Ingresses that make a claim, from the oldest, whether or not they may use its host."""


class IngressPath(NamedTuple):
    """A path of an Ingress on one host, or its default backend there."""

    host: str
    type: str
    path: str
    backend: IngressBackend

    def claim(self, claim_type: ClaimType) -> IngressClaim:
        """Return the claim to this path, which is equal for all its spellings."""
        path = self.path.rstrip("/") if self.type == "Prefix" else self.path
        return IngressClaim(claim_type, self.host, self.type, path)


def paths_of(ingress: Ingress) -> list[IngressPath]:
    """Return the paths of an Ingress in order, and then its default backend for each host.

    As in ingress-nginx, a default backend serves all hosts only if its Ingress has no rules.
    """
    spec = ingress.spec
    paths = [
        IngressPath(rule.host, path.pathType, path.path or "/", path.backend)
        for rule in spec.rules
        for path in rule.ingressRuleValue.http.paths
    ]
    if spec.HasField("defaultBackend"):
        paths += [
            IngressPath(host, DEFAULT_BACKEND, "", spec.defaultBackend)
            for host in rule_hosts(ingress)
        ]
    return paths


def claimed_path(ingress: Ingress, claim: IngressClaim) -> IngressPath:
    """Return the path with which an Ingress makes a claim. There must be one."""
    return next(path for path in paths_of(ingress) if path.claim(claim.type) == claim)


def rule_hosts(ingress: Ingress) -> list[str]:
    """Return the hosts of an Ingress's rules, or the host "" if it has no rules."""
    return list(dict.fromkeys(rule.host for rule in ingress.spec.rules)) or [""]


def covering_wildcard(host: str) -> str | None:
    """Return the wildcard that matches an exact host, or None if there can be none."""
    label, _, domain = host.partition(".")
    return f"*.{domain}" if domain and label != "*" else None


def www_aliases(ingress: Ingress, options: IngressOptions) -> dict[str, str]:
    """Return the hosts that `from-to-www-redirect` adds, each with the host that it leads to."""
    if not options.redirects_www or options.canary:
        return {}
    hosts = rule_hosts(ingress)
    aliases = {
        host.removeprefix("www.") if host.startswith("www.") else f"www.{host}": host
        for host in hosts
        if host and not host.startswith("*")
    }
    return {alias: host for alias, host in aliases.items() if alias not in hosts}


def tls_secrets(ingress: Ingress, options: IngressOptions) -> dict[str, str]:
    """Return the Secret's name, which may be "", for each host that has TLS.

    A wildcard in `spec.tls` stands only for the Ingress's own hosts that it covers, if there are
    any. Several namespaces can therefore use copies of one wildcard certificate. An entry without
    hosts stands for all remaining hosts of the Ingress.
    """
    if not ingress.spec.tls or options.canary:
        return {}
    listed: dict[str, str] = {}
    for tls in ingress.spec.tls:
        for host in tls.hosts or [""]:
            listed.setdefault(host, tls.secretName)
    secrets, used = {}, {""}
    for host in (*rule_hosts(ingress), *www_aliases(ingress, options)):
        candidates = [name for name in (host, covering_wildcard(host), "") if name in listed]
        if candidates:
            secrets[host] = listed[candidates[0] or ""]
            used.update(name or "" for name in candidates)
    return secrets | {host: name for host, name in listed.items() if host not in used}


def claimed_hosts(ingress: Ingress, options: IngressOptions) -> list[str]:
    """Return every host that an Ingress uses."""
    hosts = (*rule_hosts(ingress), *www_aliases(ingress, options), *tls_secrets(ingress, options))
    return list(dict.fromkeys(hosts))


def claims_of(ingress: Ingress, options: IngressOptions) -> set[IngressClaim]:
    """Return everything that an Ingress claims."""
    claims = {IngressClaim(ClaimType.HOST, host) for host in claimed_hosts(ingress, options)}
    claims.update(IngressClaim(ClaimType.TLS, host) for host in tls_secrets(ingress, options))
    if options.client_policy is not None and not options.canary:
        claims.update(IngressClaim(ClaimType.CLIENT_CA, host) for host in rule_hosts(ingress))
    for path in paths_of(ingress):
        claims.add(path.claim(ClaimType.CANARY if options.canary else ClaimType.PATH))
        if not options.canary and path.type != DEFAULT_BACKEND and options.is_regex(path.path):
            claims.add(IngressClaim(ClaimType.REGEX, path.host))
    if not ingress.spec.rules and not options.canary:
        claims.add(IngressClaim(ClaimType.CATCH_ALL, ""))
    return claims


def host_owner(lookup: ClaimantLookup, host: str) -> Claimant | None:
    """Return the Ingress that owns a host, or None if none claims it."""
    oldest = (
        next(lookup(IngressClaim(ClaimType.HOST, name)), None)
        for name in (host, covering_wildcard(host))
        if name is not None
    )
    return min(filter(None, oldest), default=None)


def describe_host(host: str) -> str:
    """Return a host as the subject of a sentence."""
    return f'The host "{host}"' if host else "Traffic for unnamed hosts"


def ownership_problems(
    lookup: ClaimantLookup, namespace: str, hosts: Iterable[str]
) -> list[IngressProblem]:
    """Return a problem for each of the hosts that a namespace may not use."""
    from holdfast.api.features.gateway.ingress.annotations import SHARE_ANNOTATION

    return [
        IngressProblem(
            IngressReason.HOST_REFUSED,
            f'{describe_host(host)} belongs to the namespace "{owner.namespace}", so this Ingress '
            f'does not serve it; the Ingress "{owner.name}" there can share it with the '
            f"annotation {SHARE_ANNOTATION}",
            host,
        )
        for host in hosts
        if (owner := host_owner(lookup, host)) and not owner.admits(namespace)
    ]

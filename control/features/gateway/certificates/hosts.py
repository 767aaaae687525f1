"""Decides for which hosts a namespace may get a certificate.

An ACME issuer checks that the requester's own frontend answers for the host. All Ingresses share a
frontend, so they must also own the host. The cluster's CA checks nothing, so it issues only names
that no other namespace uses. A DNS-01 challenge proves nothing about the requester either, so the
same applies, unless the administrator has given the host to that namespace by name.

A TLS client verifies the name that it was given, before its resolver appends a search domain. So
`db`, `db.shop` and `db.shop.svc` all stand for one Service, and one more label in front stands for
one of its endpoints. Only nodes know the cluster's domain, so any domain may follow `svc`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from itertools import pairwise
from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import GATEWAYS
from holdfast.api.objects.rules.services import HEADLESS
from holdfast.api.objects.template_namespaces import is_template
from holdfast.api.values import names
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.requesters import (
    CertificateRequester,
    is_served,
)
from holdfast.control.features.gateway.controllers.gateway_api.hostnames import covers
from holdfast.control.features.gateway.controllers.gateway_api.objects import (
    HOSTNAME_ROUTES,
    parent_keys,
    spec_of,
)
from holdfast.control.features.gateway.controllers.ingress.translation import may_use_host
from holdfast.control.features.gateway.ingress_claims import covered_hosts

if TYPE_CHECKING:
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.gateway.certificates.dns01.solvers import DnsSolver
    from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer

_API_SERVER_NAMES = (
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)
"""A precaution for clients that trust both roots. The cluster's components never trust this CA."""
_TAKEN = "is used by another namespace"


def acme_rejection(view: ClusterView, requester: CertificateRequester, host: str) -> str:
    """Return why a host cannot be ordered with HTTP-01, as the end of a sentence, or ""."""
    if host.startswith("*"):
        return (
            "is a wildcard, which needs a DNS-01 challenge; list the exact hosts, or have an "
            "administrator give it to this namespace in the issuer's field dns01"
        )
    if not requester.frontends:
        return "cannot be validated, because the Gateway has no HTTP listener; add one on port 80"
    return _common_rejection(view, requester, host)


@dataclass
class HostPolicy:
    """What one namespace may get from one issuer. It must not outlive a change of the view."""

    view: ClusterView
    namespace: str
    issuer: CertificateIssuer
    now: float
    certified: frozenset[str]
    """The hosts of the Secret's certificate. They count only for the CA that can verify it."""

    def solver(self, host: str) -> DnsSolver | None:
        """Return the solver that the namespace may use for a host, or None for HTTP-01."""
        solver = self.issuer.solver_for(self.namespace, host)
        if solver is None or solver.gives(self.namespace, host) or self._holds(host):
            return solver
        is_routed = any(covers(name, host) or covers(host, name) for name in self._routed_hosts)
        return None if is_routed or _is_taken(self.view, self.namespace, host) else solver

    def rejection(self, requester: CertificateRequester, host: str) -> str:
        """Return why a host gets no certificate, as the end of a sentence, or ""."""
        view, namespace, issuer = self.view, self.namespace, self.issuer
        if not issuer.is_acme:
            return cluster_ca_rejection(view, requester, host, is_held=host in self.certified)
        if self.solver(host):
            return _common_rejection(view, requester, host)
        if issuer.solver_for(namespace, host) and (host.startswith("*") or not requester.frontends):
            return (
                f"{_TAKEN}; have an administrator give it to this one in the issuer's field dns01"
            )
        if rejection := acme_rejection(view, requester, host):
            return rejection
        # A Gateway's order would deactivate the owner's authorization in the shared account.
        is_exempt = self._holds(host) or orders.own_account(view, namespace, issuer)
        return "" if is_exempt or may_use_host(view, namespace, host) else _TAKEN

    def _holds(self, host: str) -> bool:
        return orders.stored_history(self.view, self.namespace).holds(self.issuer, host, self.now)

    @cached_property
    def _routed_hosts(self) -> set[str]:
        """The hostnames of other namespaces' routes, unless they name a parent in this one."""
        hostnames: set[str] = set()
        for entry in (item for resource in HOSTNAME_ROUTES for item in self.view.list(resource)):
            spec = spec_of(entry)
            users = [key.namespace for key in parent_keys(spec, entry.key.namespace)]
            is_foreign = self.namespace not in (entry.key.namespace, *users)
            if is_foreign and not is_template(self.view, *entry.key):
                hostnames.update(spec.get("hostnames", ()))
        return hostnames


def cluster_ca_rejection(
    view: ClusterView, requester: CertificateRequester, host: str, *, is_held: bool
) -> str:
    """Return why the cluster's CA does not issue a host, as the end of a sentence, or "".

    `is_held` says that the namespace has a valid certificate of that CA for the host. Another
    namespace then cannot stop its renewal by starting to use the name.
    """
    namespace = requester.entry.key.namespace
    if any(covers(host, name) for name in _API_SERVER_NAMES):
        return "is a name of the API server"
    if names_foreign_service(view, namespace, host):
        return "is the name of a Service in another namespace"
    if (rejection := _common_rejection(view, requester, host)) or is_held:
        return rejection
    if may_name_foreign_service(view, namespace, host):
        return "can be the short name of a Service in another namespace; use a longer name"
    return _TAKEN if _is_taken(view, namespace, host) else ""


def _is_taken(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a certificate for the host would be valid for another namespace's host."""
    covered = covered_hosts(view, host) if host.startswith("*") else ()
    if not all(may_use_host(view, namespace, name) for name in (host, *covered)):
        return True
    return _has_foreign_listener(view, namespace, host)


def _common_rejection(view: ClusterView, requester: CertificateRequester, host: str) -> str:
    if not names.ip(host):
        return "is an IP address"
    if names.subdomain(host.removeprefix("*.")):
        return "is not a DNS name"
    if requester.is_ingress and not may_use_host(view, requester.entry.key.namespace, host):
        return _TAKEN
    return ""


def _has_foreign_listener(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a Gateway of another namespace has a hostname that overlaps the host."""
    for entry in view.list(GATEWAYS):
        listeners = spec_of(entry).get("listeners", ()) if entry.key.namespace != namespace else ()
        hostnames = filter(None, (listener.get("hostname") for listener in listeners))
        overlaps = any(covers(name, host) or covers(host, name) for name in hostnames)
        if overlaps and is_served(view, entry):
            return True
    return False


def names_foreign_service(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a host leads every pod to a Service or a pod outside `namespace`."""
    labels = host.split(".")
    for owner, zone in pairwise(labels):
        is_in_zone = zone == "svc" or (zone == "pod" and view.get("namespaces", "", owner))
        if is_in_zone and owner != namespace:
            return True
    if len(labels) not in (2, 3) or labels[-1] == namespace:
        return False
    service, owner = labels[-2:]
    if service == "*":
        return view.get("namespaces", "", owner) is not None
    return view.get("services", owner, service) is not None


def may_name_foreign_service(view: ClusterView, namespace: str, host: str) -> bool:
    """Return whether a host is a Service's name inside another namespace, or one that it may add.

    Such a host can also be an ordinary name that was in use first, like `wiki` or `shop.test`.
    """
    *prefix, last = host.split(".")
    if len(prefix) > 1:
        return False
    if prefix and last != namespace and view.get("namespaces", "", last):
        return True
    others = (entry.key.name for entry in view.list("namespaces") if entry.key.name != namespace)
    services = filter(None, (view.get("services", other, last) for other in others))
    return any(not prefix or entry.message.spec.clusterIP == HEADLESS for entry in services)

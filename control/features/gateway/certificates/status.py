"""Decides whether a Secret needs a new certificate, and explains why it does not get one.

A Secret's certificate covers the hosts of all objects in its namespace that name it. If they name
different issuers, the oldest object decides.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.features.gateway.ingress.claims import covering_wildcard
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey, accepts_new_objects
from holdfast.control.features.gateway.certificates import hosts, issuers, renewal_info, secrets
from holdfast.control.features.gateway.certificates.orders import (
    HOSTS_MAX,
    INTERRUPTED,
    CertificateOrder,
    OrderDelay,
    format_time,
    order_delay,
    stored_history,
)
from holdfast.control.features.gateway.certificates.requesters import (
    NO_SECRET,
    RESOURCES,
    CertificateRequester,
    is_served,
    parse_requester,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cryptography import x509

    from holdfast.control.cache import CacheEntry


class CertificateState(StrEnum):
    """What happens next to a Secret."""

    VALID = "Valid"
    """Nothing, until it is time for the renewal."""
    DUE = "Due"
    """A certificate is ordered, as soon as the gateway serves and it is the namespace's turn."""
    DELAYED = "Delayed"
    """It is due, but must wait because of earlier orders. One may be in progress."""
    BLOCKED = "Blocked"
    """Nothing, until someone solves a problem or asks for the certificate."""


class CertificateProblem(NamedTuple):
    """Something that keeps an Ingress or Gateway from getting a certificate that it asks for."""

    requester: CertificateRequester
    reason: str
    """The reason of the Event."""
    message: str


@dataclass(slots=True)
class CertificateStatus:
    """The state of one Secret."""

    secret: str
    """Its name, or `NO_SECRET` for the problems that concern none."""
    state: CertificateState = CertificateState.BLOCKED
    order: CertificateOrder | None = None
    """What it should hold. It is None if the state is BLOCKED."""
    certificate: secrets.StoredCertificate | None = None
    """What it holds."""
    due_at: float | None = None
    """The time of the renewal if the state is VALID, or of the next attempt if it is DELAYED."""
    may_be_ordering: bool = False
    """Whether it is DELAYED by an order that has begun, and has no result yet."""
    requesters: list[CertificateRequester] = field(default_factory=list)
    """The objects that have a host in the order."""
    problems: list[CertificateProblem] = field(default_factory=list)

    def report(self, requesters: Sequence[CertificateRequester], reason: str, message: str) -> None:
        """Add a problem for each of the requesters."""
        self.problems += [CertificateProblem(item, reason, message) for item in requesters]


def certificate_statuses(
    view: ClusterView, entry: CacheEntry, now: float
) -> list[CertificateStatus]:
    """Return the status of each Secret that an Ingress or Gateway asks for, with its own problems.

    This is for `why`. It reads all Ingresses and Gateways of the namespace.
    """
    if (requester := parse_requester(entry)) is None or not is_served(view, entry):
        return []
    entries = (item for resource in RESOURCES for item in view.list(resource, entry.key.namespace))
    candidates = list(filter(None, map(parse_requester, entries)))
    statuses = []
    for key in requester.secret_keys:
        requesters = [item for item in candidates if key in item.secret_keys]
        status = evaluate(view, key, requesters, now, None)
        status.problems = [p for p in status.problems if p.requester.entry.key == entry.key]
        statuses.append(status)
    return statuses


def evaluate(
    view: ClusterView,
    key: ReconcileKey,
    requesters: Sequence[CertificateRequester],
    now: float,
    ca: x509.Certificate | None,
) -> CertificateStatus:
    """Return the status of a Secret, given all objects that name it.

    `ca` is the certificate of the issuer cluster-ca. With None, the signature of a stored
    certificate is not checked, so the result must not be used to issue one.
    """
    status = CertificateStatus(key.name)
    served = [item for item in requesters if is_served(view, item.entry)]
    if not served or not accepts_new_objects(view, key.namespace):
        return status
    if key.name == NO_SECRET:
        status.problems += [
            CertificateProblem(requester, "CertificateNotRequested", problem)
            for requester in served
            for problem in requester.problems
        ]
        return status
    entry = view.get("secrets", key.namespace, key.name)
    if entry is not None:
        status.certificate = secrets.read_certificate(entry.message)
        if rejection := secrets.write_rejection(entry.message):
            message = (
                f'The Secret "{key.name}" {rejection}, so it is neither replaced nor renewed; '
                "delete it or name another one"
            )
            status.report(served, "CertificateSecretInUse", message)
            return status
    issuer, served = _choose_issuer(view, status, served)
    if issuer is None:
        return status
    usable = status.certificate
    if usable and (usable.expires_at <= now or not _may_come_from(usable, issuer, ca, now)):
        usable = None
    certified = usable.hosts if usable else frozenset()
    policy = hosts.HostPolicy(view, key.namespace, issuer, now, certified)
    if not (allowed := _allowed_hosts(status, served, policy)):
        return status
    solvers = {host: item for host in allowed if (item := policy.solver(host))}
    order = CertificateOrder(key.namespace, key.name, issuer, allowed, solvers)
    if problem := _missing_credentials(view, order):
        status.report(status.requesters, "InvalidIssuer", problem)
        return status
    status.order = order
    identity = entry.message.metadata.annotations.get(secrets.ORDER_ANNOTATION) if entry else ""
    is_current = identity == order.identity and certified.issuperset(allowed)
    renew_at = now
    if entry and usable and is_current:
        renew_at = renewal_info.stored_schedule(entry.message, usable).renew_at
        status.order = replace(order, replaces=renewal_info.certificate_id(usable.leaf))
    if now < renew_at:
        status.state, status.due_at = CertificateState.VALID, renew_at
    elif issuer.is_acme and (delay := order_delay(view, order, now)):
        status.state, status.due_at = CertificateState.DELAYED, delay.until
        errors = stored_history(view, key.namespace).errors
        status.may_be_ordering = errors.get(order.identity) == INTERRUPTED
        status.report(status.requesters, "CertificateFailed", describe_delay(order, delay))
    else:
        status.state = CertificateState.DUE
    return status


def describe_delay(order: CertificateOrder, delay: OrderDelay) -> str:
    """Return the message that says why a Secret has no new certificate yet."""
    return (
        f'The Secret "{order.secret}" has no new certificate from {order.issuer.name}: '
        f"{delay.cause}. The next attempt is at {format_time(delay.until)}"
    )


def _missing_credentials(view: ClusterView, order: CertificateOrder) -> str:
    for solver in order.solvers.values():
        if view.get("secrets", SETTINGS_NAMESPACE, solver.secret) is None:
            return (
                f'The issuer "{order.issuer.name}" needs the Secret {SETTINGS_NAMESPACE}/'
                f"{solver.secret}, with the options of the DNS provider {solver.provider}"
            )
    return ""


def _may_come_from(
    certificate: secrets.StoredCertificate,
    issuer: issuers.CertificateIssuer,
    ca: x509.Certificate | None,
    now: float,
) -> bool:
    if not issuer.is_acme and now < certificate.leaf.not_valid_before_utc.timestamp():
        return False  # It was issued while the clock was ahead.
    return issuer.is_acme or ca is None or certificate.is_issued_by(ca)


def _choose_issuer(
    view: ClusterView, status: CertificateStatus, requesters: Sequence[CertificateRequester]
) -> tuple[issuers.CertificateIssuer | None, list[CertificateRequester]]:
    """Return the first valid issuer, from the oldest requester on, and those that name it."""
    chosen, agreeing = None, []
    for requester in sorted(requesters, key=lambda item: item.entry.created):
        try:
            issuer = issuers.find_issuer(view, requester.issuer)
            issuers.external_account(view, issuer)
        except issuers.IssuerSettingsError as error:
            status.report([requester], "InvalidIssuer", str(error))
            continue
        chosen = chosen or issuer
        if issuer == chosen:
            agreeing.append(requester)
        else:
            message = f'An older object gets the Secret "{status.secret}" from {chosen.name}'
            status.report([requester], "CertificateSecretInUse", f"{message}; name another Secret")
    return chosen, agreeing


def _allowed_hosts(
    status: CertificateStatus, requesters: Sequence[CertificateRequester], policy: hosts.HostPolicy
) -> dict[str, list[str]]:
    """Return the hosts to order with their frontends, and report the others."""
    issuer = policy.issuer
    allowed: dict[str, list[str]] = {}
    for requester in requesters:
        has_host = False
        for host in _wanted_hosts(requester, status.secret, policy):
            if len(allowed) >= HOSTS_MAX and host not in allowed:
                message = f'The Secret "{status.secret}" gets only its first {HOSTS_MAX} hosts'
                status.report([requester], "CertificateHostRejected", message)
                break
            if rejection := policy.rejection(requester, host):
                message = (
                    f'The host "{host}" gets no certificate from {issuer.name}: it {rejection}'
                )
                status.report([requester], "CertificateHostRejected", message)
            else:
                allowed[host] = sorted({*allowed.get(host, ()), *requester.frontends})
                has_host = True
        if has_host:
            status.requesters.append(requester)
    if issuer.is_acme:  # Let's Encrypt rejects a host that a wildcard of the same order covers.
        return {
            host: item for host, item in allowed.items() if covering_wildcard(host) not in allowed
        }
    return allowed


def _wanted_hosts(
    requester: CertificateRequester, secret: str, policy: hosts.HostPolicy
) -> list[str]:
    """Return a requester's hosts, or the wildcards that stand for them if DNS-01 allows those."""
    listed = set(requester.wildcards.values()) if policy.issuer.solvers else ()
    usable = {name for name in listed if not policy.rejection(requester, name)}
    wildcards = {host: name for host, name in requester.wildcards.items() if name in usable}
    return list(dict.fromkeys(wildcards.get(host, host) for host in requester.hosts[secret]))

"""The certificates to order, a namespace's recent ACME orders, and when they allow the next one.

The history is a ConfigMap in kube-system, so it outlives leaders, Ingresses and Secrets, and users
cannot reset it. An order is recorded as failed before it begins, so an interrupted one counts too.
The limits stay within those of Let's Encrypt: 5 failed validations per host and hour, and 5
certificates for the same hosts per week. A namespace gets a third of an account's 300 orders in 3
hours, and the histories together limit the orders of the shared account.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import TYPE_CHECKING, NamedTuple, TypeVar

from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.system.process import backoff

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.gateway.certificates.dns01.solvers import DnsSolver
    from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer

HOSTS_MAX = 100
"""The most hosts of a certificate, as at Let's Encrypt."""
ERROR_CHARACTERS_MAX = 600
NAME_PREFIX = "holdfast-certificate-orders."
"""The ConfigMap's name is this and the name of the namespace."""
ACCOUNT_PREFIX = "holdfast-acme-account."
DATA_KEY = "history.json"
HOUR_S = 3600
WEEK_S = 7 * 24 * HOUR_S
BACKOFF_BASE_S = 120
BACKOFF_MAX_S = 8 * HOUR_S
ORDERS_MAX = 100
"""The most orders of a namespace within `ORDERS_WINDOW_S`."""
SHARED_ORDERS_MAX = 275
"""Likewise for a shared account. The orders in progress can add 24 before they are counted."""
RENEWALS_RESERVED = 75
"""How many of those are only for hosts that their namespace holds."""
ORDERS_WINDOW_S = 3 * HOUR_S
DUPLICATE_DELAYS_S = (0, 600, 6 * HOUR_S, 34 * HOUR_S)
"""The wait after the first, second... certificate for the same hosts. There is no sixth."""
RECORDS_MAX = 2000
"""The most failing hosts, held hosts and issued certificates that are remembered."""
ERRORS_MAX = 100
TOKENS_MAX = 500
CACHED_MAX = 16
INTERRUPTED = "The order is in progress, or was interrupted by a change of the leader"

_Value = TypeVar("_Value")


@dataclass(frozen=True, slots=True)
class AnsweredChallenges:
    """Which namespace has answered which challenges of an ACME account.

    An issuer reuses an account's authorization of a host for weeks. A namespace may rely on one
    only if no other namespace's answer can be what makes it valid.
    """

    own: Sequence[str] = ()
    """The `OrderHistory.tokens` of the namespace that orders."""
    other_histories: Sequence[str] = ()
    """The histories of the other namespaces, as JSON."""
    is_account_shared: bool = False

    def may_use_pending(self, token: str) -> bool:
        """Return whether the namespace may use an authorization with this open challenge."""
        key = digest(token)
        return not any(key in history for history in self.other_histories)

    def may_use_answered(self, token: str, *, may_answer: bool) -> bool:
        """Likewise for an answered challenge. `may_answer` is False if its solver was withdrawn."""
        return may_answer if digest(token) in self.own else not self.is_account_shared


@dataclass(frozen=True, slots=True)
class CertificateOrder:
    """The certificate that a Secret should hold."""

    namespace: str
    secret: str
    issuer: CertificateIssuer
    hosts: Mapping[str, Sequence[str]]
    """For each host, the keys of the frontends that may answer its challenge."""
    solvers: Mapping[str, DnsSolver] = field(default_factory=dict)
    """The solver of each host that uses DNS-01. The other hosts use HTTP-01."""
    answered: AnsweredChallenges = field(default_factory=AnsweredChallenges)
    """Set once the order has an account."""
    on_new_order: Callable[[], None] = field(default=lambda: None, compare=False)
    """Charges the account's budget. The ACME client calls it before each newOrder request."""
    replaces: str = ""
    """The identifier of the certificate that it renews (RFC 9773, section 5), or ""."""

    @property
    def identity(self) -> str:
        """A text that is equal for orders that the issuer counts as duplicates."""
        return digest(self.issuer.directory, *sorted(self.hosts))

    def overlaps(self, other: CertificateOrder) -> bool:
        """Return whether the issuer may give both orders the same authorization."""
        if not self.issuer.is_acme or self.issuer.name != other.issuer.name:
            return False
        domains = {host.removeprefix("*.") for host in self.hosts}
        return any(host.removeprefix("*.") in domains for host in other.hosts)


class OrderFailedError(Exception):
    """An order has failed. The message is in the issuer's own words, if it gave any."""

    def __init__(self, message: str, hosts: Sequence[str] = (), retry_at: float = 0.0) -> None:
        """`hosts` failed validation. `retry_at` is the issuer's Retry-After, in Unix seconds."""
        super().__init__(" ".join(message.split())[:ERROR_CHARACTERS_MAX].rstrip("."))
        self.hosts = hosts
        self.retry_at = retry_at


def digest(*parts: str) -> str:
    """Return a short name for a sequence of texts."""
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:16]


def format_time(seconds: float) -> str:
    """Return Unix seconds as they appear in Events."""
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class HostFailures(NamedTuple):
    """The consecutive failures of one host at one issuer."""

    times: int
    retry_at: int


class PastIssuance(NamedTuple):
    """A certificate that counts against the limit on duplicates."""

    identity: str
    issued_at: int
    counts_until: int


class OrderDelay(NamedTuple):
    """The earliest time for an order, in Unix seconds, and a sentence that gives the cause."""

    until: float
    cause: str


@dataclass(frozen=True, slots=True)
class OrderHistory:
    """The recent orders of one namespace. Each collection is ordered from the oldest entry."""

    started: list[int] = field(default_factory=list)
    """When the orders of the last `ORDERS_WINDOW_S` began."""
    issued: list[PastIssuance] = field(default_factory=list)
    failures: dict[str, HostFailures] = field(default_factory=dict)
    """By a digest of the directory and the host."""
    errors: dict[str, str] = field(default_factory=dict)
    """The last error, by the identity of the order."""
    tokens: list[str] = field(default_factory=list)
    """The digests of the tokens of the challenges that the namespace has answered."""
    held: dict[str, int] = field(default_factory=dict)
    """When each host's last certificate expires, by a digest of the directory and the host."""
    shared: list[tuple[str, int]] = field(default_factory=list)
    """The issuer and the time of each recent newOrder request of a shared account."""

    def holds(self, issuer: CertificateIssuer, host: str, now: float) -> bool:
        """Return whether the namespace was issued a certificate for a host that is still valid."""
        return self.held.get(digest(issuer.directory, host), 0) > now

    def delay(self, order: CertificateOrder, now: float) -> OrderDelay | None:
        """Return how long the order must wait, or None if it may begin."""
        error = self.errors.get(order.identity, "An earlier order for one of its hosts failed")
        failures = filter(None, (self.failures.get(_host_key(order, h)) for h in order.hosts))
        delays = [OrderDelay(failure.retry_at, error) for failure in failures]
        if len(self.started) >= ORDERS_MAX:
            cause = f"The namespace has placed {ORDERS_MAX} orders within 3 hours"
            delays.append(OrderDelay(self.started[-ORDERS_MAX] + ORDERS_WINDOW_S, cause))
        identity = order.identity
        recent = [p for p in self.issued if p.identity == identity and p.counts_until > now]
        if recent:
            until = min(past.counts_until for past in recent)
            if len(recent) <= len(DUPLICATE_DELAYS_S):
                until = min(until, recent[-1].issued_at + DUPLICATE_DELAYS_S[len(recent) - 1])
            cause = f"{len(recent)} certificates for the same hosts were issued within a week"
            delays.append(OrderDelay(until, cause))
        return max((delay for delay in delays if delay.until > now), default=None)

    def with_start(self, now: float) -> OrderHistory:
        """Return the history with another order, and without what no longer matters."""
        return replace(
            self,
            started=[*(at for at in self.started if at > now - ORDERS_WINDOW_S), int(now)],
            issued=[past for past in self.issued if past.counts_until > now],
            shared=[(name, at) for name, at in self.shared if at > now - ORDERS_WINDOW_S],
            failures={
                key: failure
                for key, failure in self.failures.items()
                if failure.retry_at > now - WEEK_S
            },
        )

    def with_requests(self, shared_issuer: str, count: int, now: float) -> OrderHistory:
        """Return the history after a started order has sent `count` newOrder requests.

        `shared_issuer` is the issuer's name, or "" if the namespace has its own account.
        """
        shared = [(shared_issuer, int(now))] * count if shared_issuer else []
        repeated = [int(now)] * (count - 1)
        return replace(self, started=self.started + repeated, shared=self.shared + shared)

    def with_held(self, order: CertificateOrder, expires_at: float) -> OrderHistory:
        """Return the history in which the namespace holds the order's hosts."""
        held = {_host_key(order, host): int(expires_at) for host in order.hosts}
        return replace(self, held=_newest(_without(self.held, set(held)) | held, RECORDS_MAX))

    def with_failure(
        self, order: CertificateOrder, error: OrderFailedError, now: float
    ) -> OrderHistory:
        """Return the history after a failure. Only the hosts that the error names back off.

        If it names none of the order's, all of them do.
        """
        failures = dict(self.failures)
        for host in [host for host in order.hosts if host in error.hosts] or order.hosts:
            key = _host_key(order, host)
            times = failures.pop(key, HostFailures(0, 0)).times
            backoff_s = backoff.backoff_s(times, BACKOFF_BASE_S, BACKOFF_MAX_S)
            retry_at = max(now + backoff_s, min(error.retry_at, now + WEEK_S))
            failures[key] = HostFailures(times + 1, int(retry_at) + 1)
        errors = _without(self.errors, {order.identity}) | {order.identity: str(error)}
        return replace(
            self, failures=_newest(failures, RECORDS_MAX), errors=_newest(errors, ERRORS_MAX)
        )

    def with_issuance(self, order: CertificateOrder, now: float, renew_at: float) -> OrderHistory:
        """Return the history after a certificate was issued, even if it was not stored.

        It counts as a duplicate only until it is due for renewal, so that an issuer of short-lived
        certificates works. One that is due at once counts for the whole week.
        """
        counts_until = renew_at if now < renew_at < now + WEEK_S else now + WEEK_S
        past = PastIssuance(order.identity, int(now), int(counts_until))
        return replace(self, issued=[*self.issued, past][-RECORDS_MAX:])

    def with_success(self, order: CertificateOrder) -> OrderHistory:
        """Return the history without the failures of the order's hosts."""
        return replace(
            self,
            failures=_without(self.failures, {_host_key(order, host) for host in order.hosts}),
            errors=_without(self.errors, {order.identity}),
        )

    def to_json(self) -> str:
        """Return the value of the ConfigMap's `DATA_KEY`."""
        names = ("started", "issued", "failures", "errors", "tokens", "held", "shared")
        return json.dumps({name: getattr(self, name) for name in names}, separators=(",", ":"))


def stored_history(view: ClusterView, namespace: str) -> OrderHistory:
    """Return a namespace's history. One that is missing or corrupt is empty."""
    entry = view.get("configmaps", SETTINGS_NAMESPACE, NAME_PREFIX + namespace)
    return parse_history(entry.message.data.get(DATA_KEY, "") if entry else "")


def own_account(view: ClusterView, namespace: str, issuer: CertificateIssuer) -> str:
    """Return the name of the Secret with a namespace's account from an earlier release, or ""."""
    entry = view.get("namespaces", "", namespace)
    uid = entry.message.metadata.uid if entry else ""
    name = f"{ACCOUNT_PREFIX}{namespace}.{digest(uid, issuer.directory)}"
    return name if view.get("secrets", SETTINGS_NAMESPACE, name) else ""


def order_delay(view: ClusterView, order: CertificateOrder, now: float) -> OrderDelay | None:
    """Return how long an order must wait for its namespace, or else for the shared account."""
    own, issuer = stored_history(view, order.namespace), order.issuer
    if (delay := own.delay(order, now)) or own_account(view, order.namespace, issuer):
        return delay
    is_renewal = all(own.holds(issuer, host, now) for host in order.hosts)
    limit = SHARED_ORDERS_MAX - (0 if is_renewal else RENEWALS_RESERVED)
    times = sorted(
        at
        for history in (own, *map(parse_history, _other_histories(view, order.namespace)))
        for name, at in history.shared
        if name == issuer.name and at > now - ORDERS_WINDOW_S
    )
    cause = f"The cluster has placed {limit} orders with this issuer within 3 hours"
    return OrderDelay(times[-limit] + ORDERS_WINDOW_S, cause) if len(times) >= limit else None


def answered_challenges(
    view: ClusterView, namespace: str, *, is_account_shared: bool
) -> AnsweredChallenges:
    """Return what the stored histories say about the challenges of a namespace's account."""
    others = _other_histories(view, namespace)
    return AnsweredChallenges(stored_history(view, namespace).tokens, others, is_account_shared)


def _other_histories(view: ClusterView, namespace: str) -> list[str]:
    return [
        entry.message.data.get(DATA_KEY, "")
        for entry in view.list("configmaps", SETTINGS_NAMESPACE)
        if entry.key.name.startswith(NAME_PREFIX) and entry.key.name != NAME_PREFIX + namespace
    ]


@functools.lru_cache(CACHED_MAX)
def parse_history(text: str) -> OrderHistory:
    """Undo `OrderHistory.to_json`. Text that is not a history gives an empty one."""
    try:
        tree = json.loads(text)
        return OrderHistory(
            [int(at) for at in tree["started"]],
            [PastIssuance(str(key), int(at), int(until)) for key, at, until in tree["issued"]],
            {key: HostFailures(*map(int, pair)) for key, pair in tree["failures"].items()},
            {key: str(error) for key, error in tree["errors"].items()},
            [str(token) for token in tree.get("tokens", ())],
            {key: int(until) for key, until in tree.get("held", {}).items()},
            [(str(name), int(at)) for name, at in tree.get("shared", ())],
        )
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError):
        return OrderHistory()


def parse_retry_after(value: str, now: float) -> float:
    """Return the time that a Retry-After header names, in Unix seconds, or 0 if it is invalid."""
    with contextlib.suppress(ValueError, OverflowError):
        return now + int(value)
    with contextlib.suppress(ValueError, OverflowError):
        return parsedate_to_datetime(value).timestamp()
    return 0.0


def _host_key(order: CertificateOrder, host: str) -> str:
    return digest(order.issuer.directory, host)


def _without(records: dict[str, _Value], keys: set[str]) -> dict[str, _Value]:
    return {key: value for key, value in records.items() if key not in keys}


def _newest(records: dict[str, _Value], count: int) -> dict[str, _Value]:
    return dict(list(records.items())[-count:])

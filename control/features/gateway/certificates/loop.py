"""The leader's loop that keeps automatic certificates current, and reports on them in Events.

It reconciles one Secret at a time. A Secret that is due stays taken from the workqueue until its
order has ended. Namespaces take turns, with one order each, so none can hold up the others.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import structlog

from holdfast.api import kinds
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.events import EventInfo, EventSeverity, EventSource
from holdfast.control.access import trust
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.updates import event_about
from holdfast.control.controllers.workqueue import ReconcileResult, WorkQueue
from holdfast.control.features.gateway.certificates import issuers, orders, requesters, site_ca
from holdfast.control.features.gateway.certificates.dns01.records import ChallengeRecords
from holdfast.control.features.gateway.certificates.fulfillment import CONTROLLER, OrderFulfiller
from holdfast.control.features.gateway.certificates.orders import (
    CertificateOrder,
    OrderFailedError,
    format_time,
)
from holdfast.control.features.gateway.certificates.renewal_poller import RenewalPoller
from holdfast.control.features.gateway.certificates.status import (
    CertificateState,
    CertificateStatus,
    describe_delay,
    evaluate,
)
from holdfast.control.informer import Informer
from holdfast.control.taskgroup import run_together

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.control.access.ca import CertificateAuthority
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.features.federation.peers import Peers
    from holdfast.control.features.gateway.distributor import RoutingTerm
    from holdfast.control.registry import Registry

ORDERS_IN_PROGRESS_MAX = 8
INTERVAL_S = 1.0
"""The least time between two reconciles of a Secret."""
RECHECK_S = 60.0
"""How often a Secret with a problem is checked. No update announces that a host is free."""
SLEEP_S_MAX = 3600.0
"""The longest time between two checks of a Secret, in case the clock is set or a host is lost."""
REPEAT_S = 1800.0
"""How often a lasting problem is reported again, because Events expire."""
EVENTS_MAX = 20
"""The most problems that are reported for one Secret, or for the settings."""
SOURCE = EventSource(CONTROLLER)
_RESOURCES = (INGRESSES, INGRESS_CLASSES, kinds.CUSTOM, "secrets", "configmaps", trust.KEY.resource)

log = structlog.get_logger()


class CertificateLoop:
    """Orders and renews certificates during one leader term."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        routing: RoutingTerm,
        cluster_ca: CertificateAuthority,
        clock: Callable[[], float],
        record: Callable[[RecordedEvent], None],
        term: int,
    ) -> None:
        """`clock` returns Unix seconds, and `record` receives the Events."""
        self._cache = cache
        self._clock = clock
        self._record = record
        self._cluster_ca = cluster_ca
        self._records = ChallengeRecords(cache, registry, clock, SOURCE, record, term)
        self._fulfiller = OrderFulfiller(
            cache=cache,
            registry=registry,
            routing=routing,
            ca=site_ca.issuer(cluster_ca, self._stored_ca()),
            clock=clock,
            term=term,
            is_wanted=self._is_wanted,
            records=self._records,
        )
        self._is_ca_stored = self._is_ca_used = False
        self._index = requesters.RequesterIndex()
        self._renewals = RenewalPoller(
            cache, registry, clock, record, term, lambda key: key in self._index
        )
        self._queue = WorkQueue(INTERVAL_S)
        self._informer = Informer(cache, _RESOURCES, self._on_updates)
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._ordering: dict[str, CertificateOrder] = {}  # the orders in progress, by namespace
        self._waiting: dict[str, list[ReconcileKey]] = {}  # by namespace, in the order of turns
        self._reported: dict[ReconcileKey, dict[tuple[str, str], float]] = {}

    async def run(self, peers: Callable[[], Peers | None] = lambda: None) -> None:
        """Reconcile until cancelled. `peers` returns the other members of a federation, if any."""
        self._fulfiller = replace(self._fulfiller, peers=peers)
        await run_together(
            self._records.clean_up(),
            self._renewals.run(),
            self._informer.run(self._step, self._timeout_s),
        )

    def _timeout_s(self) -> float | None:
        deadline = self._queue.deadline()
        return None if deadline is None else deadline - self._clock()

    def _on_updates(self, _resource: str, updates: Sequence[CacheUpdate]) -> None:
        for update in updates:
            try:
                for key in self._affected(update):
                    self._queue.add(key, self._clock())
            except Exception:
                log.exception("event handler failed", controller=CONTROLLER)

    def _affected(self, update: CacheUpdate) -> Sequence[ReconcileKey]:
        entry = update.entry
        resource, namespace, name = entry.key
        if entry.key in (trust.KEY, site_ca.KEY):
            ca = site_ca.issuer(self._cluster_ca, self._stored_ca())
            self._fulfiller, self._is_ca_stored = replace(self._fulfiller, ca=ca), False
            return self._index.secrets()
        if template_namespaces.is_template(self._cache, resource, namespace, name):
            return ()
        if resource in requesters.RESOURCES:
            return self._index.update(update)
        if resource in (INGRESS_CLASSES, gateway.GATEWAY_CLASSES):
            return self._index.secrets()
        if resource == "secrets" and (key := ReconcileKey(namespace, name)) in self._index:
            return [key]
        if (resource, namespace) == ("configmaps", gateway.SETTINGS_NAMESPACE):
            if name == issuers.SETTINGS_NAME:
                for error in issuers.settings_errors(self._cache)[:EVENTS_MAX]:
                    self._record(event_about(SOURCE, entry, "InvalidIssuer", error, warning=True))
                return self._index.secrets()
            if name.startswith(orders.NAME_PREFIX) and update.new is None:
                return self._index.secrets(name.removeprefix(orders.NAME_PREFIX))
        return ()

    async def _step(self) -> bool:
        key = self._take_turn() or self._queue.take(self._clock())
        if key is None:
            return False
        try:
            self._reconcile(key)
        except Exception:
            log.exception("reconcile failed", controller=CONTROLLER, key=tuple(key))
            self._queue.finish(key, ReconcileResult.FAILED, self._clock())
        if self._is_ca_used and not self._is_ca_stored:
            await self._store_ca()
        return True

    def _stored_ca(self) -> Secret | None:
        entry = self._cache.get(*site_ca.KEY)
        return entry.message if entry else None

    async def _store_ca(self) -> None:
        """Keep the issuer cluster-ca where backups find it. The next reconcile tries again."""
        self._is_ca_stored, entry = True, self._cache.get(*site_ca.KEY)
        if secret := site_ca.secret_to_write(self._cluster_ca, self._stored_ca()):
            try:
                await self._fulfiller.write(
                    "secrets", secret, "The root of cluster-ca", replaces=entry
                )
            except OrderFailedError as error:
                self._is_ca_stored = False
                log.warning("backups lack the issuer cluster-ca", why=str(error))

    def _take_turn(self) -> ReconcileKey | None:
        """Return a Secret that was waiting for its turn, if it may be ordered now."""
        if len(self._ordering) >= ORDERS_IN_PROGRESS_MAX:
            return None
        namespace = next((name for name in self._waiting if name not in self._ordering), None)
        if namespace is None:
            return None
        keys = self._waiting.pop(namespace)
        key = keys.pop(0)
        if keys:
            self._waiting[namespace] = keys
        return key

    def _evaluate(self, key: ReconcileKey) -> CertificateStatus:
        ca, wanted_by = self._fulfiller.ca, self._index.requesters(key)
        status = evaluate(self._cache, key, wanted_by, self._clock(), ca.certificate.x509)
        is_own = status.order is not None and not status.order.issuer.is_acme
        if ca.generation and is_own and status.state is CertificateState.VALID:
            # During a rotation, clients must get the next root before it signs.
            entry = self._cache.get("secrets", key.namespace, key.name)
            if entry and not ca.trust.is_equivalent(entry.message.data.get("ca.crt", b"")):
                status.state = CertificateState.DUE
        return status

    def _is_wanted(self, order: CertificateOrder) -> bool:
        current = self._evaluate(ReconcileKey(order.namespace, order.secret)).order
        if current is None or current.identity != order.identity:
            return False
        return order.solvers.keys() <= current.solvers.keys()

    def _reconcile(self, key: ReconcileKey) -> None:
        self._renewals.add(key)
        status, now = self._evaluate(key), self._clock()
        self._is_ca_used |= status.order is not None and not status.order.issuer.is_acme
        order = status.order if status.state is CertificateState.DUE else None
        if order and order.issuer.is_acme and not self._fulfiller.can_answer(order):
            message = f'The Secret "{key.name}" is ordered once a gateway serves HTTP for its hosts'
            status.report(status.requesters, "CertificatePending", message)
            self._report_problems(key, status)
            self._queue.finish(key, ReconcileResult.FAILED, now)  # poll, with the queue's backoff
            return
        self._report_problems(key, status)
        if order is None:
            latest = now + (RECHECK_S if status.problems else SLEEP_S_MAX)
            requeue_at = min(status.due_at or latest, latest) if key in self._index else None
            self._queue.finish(key, ReconcileResult.DONE, now, requeue_at)
        elif key.namespace in self._ordering or len(self._ordering) >= ORDERS_IN_PROGRESS_MAX:
            self._waiting.setdefault(key.namespace, []).append(key)
        elif any(map(order.overlaps, self._ordering.values())):
            self._queue.finish(key, ReconcileResult.DONE, now, now + INTERVAL_S)
        else:
            self._ordering[key.namespace] = order
            self._informer.spawn(self._tasks, self._place(key, status, order))

    async def _place(
        self, key: ReconcileKey, status: CertificateStatus, order: CertificateOrder
    ) -> None:
        """Perform an order, and finish its key."""
        subject = f'a certificate from {order.issuer.name} for the Secret "{order.secret}"'
        if order.issuer.is_acme:
            self._notify(status, EventSeverity.NORMAL, "CertificateOrdered", f"Ordering {subject}")
        pause_s = INTERVAL_S
        try:
            if certificate := await self._fulfiller.fulfill(order):
                message = (
                    f"Stored {subject}; it expires at {format_time(certificate.expires_at)} and is "
                    f"renewed at {format_time(certificate.renew_at)}"
                )
                self._notify(status, EventSeverity.NORMAL, "CertificateIssued", message)
        except OrderFailedError as error:
            # A failure in the history is reported by the next reconcile, with its back-off.
            if self._evaluate(key).state is CertificateState.DUE:
                pause_s = RECHECK_S
                delay = orders.OrderDelay(self._clock() + pause_s, str(error))
                message = describe_delay(order, delay)
                self._notify(status, EventSeverity.WARNING, "CertificateFailed", message)
        except Exception:
            pause_s = RECHECK_S
            log.exception("order failed", controller=CONTROLLER, key=tuple(key))
        finally:
            del self._ordering[key.namespace]
            now = self._clock()
            self._queue.finish(key, ReconcileResult.DONE, now, now + pause_s)

    def _notify(
        self, status: CertificateStatus, severity: EventSeverity, reason: str, message: str
    ) -> None:
        info = EventInfo(severity, reason, message)
        for requester in status.requesters:
            self._record(RecordedEvent(requester.reference, info, SOURCE))

    def _report_problems(self, key: ReconcileKey, status: CertificateStatus) -> None:
        """Record the problems that are new, or were last reported more than `REPEAT_S` ago."""
        previous, now = self._reported.pop(key, {}), self._clock()
        for requester, reason, message in status.problems[:EVENTS_MAX]:
            about = requester.reference
            reported_at = previous.get((about.uid, message))
            if reported_at is None or now - reported_at >= REPEAT_S:
                reported_at = now
                is_pending = reason == "CertificatePending"
                severity = EventSeverity.NORMAL if is_pending else EventSeverity.WARNING
                self._record(RecordedEvent(about, EventInfo(severity, reason, message), SOURCE))
            self._reported.setdefault(key, {})[about.uid, message] = reported_at

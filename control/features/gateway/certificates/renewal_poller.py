"""Asks ACME issuers when to renew their certificates, and notes an earlier time on the Secret.

`loop` then finds the Secret due. A Secret names its issuer, but only the administrator's settings
give the URL (I15). Rewriting a Secret does not make its next query come sooner.
"""

from __future__ import annotations

import asyncio
import threading
from collections import defaultdict
from typing import TYPE_CHECKING

from holdfast.api import identity
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.objects.events import EventSource
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.gateway.certificates import issuers, renewal_info, secrets
from holdfast.control.features.gateway.certificates.fulfillment import CONTROLLER, in_daemon_thread
from holdfast.control.features.gateway.certificates.renewal_info import POLL_S_MIN, RenewalAnswer
from holdfast.control.registry.intents import Intent
from holdfast.control.timeslice import Slices
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.control.cache import Cache
    from holdfast.control.controllers.reconcile import ReconcileKey
    from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer
    from holdfast.control.registry import Registry

BATCH_MAX = 100
"""The most certificates about which one issuer is asked in one round."""
BATCH_TIMEOUT_S = 300.0


class RenewalPoller:
    """Polls during one leader term, beginning with every Secret that it is given."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        record: Callable[[RecordedEvent], None],
        term: int,
        is_requested: Callable[[ReconcileKey], bool],
    ) -> None:
        """`is_requested` says whether an Ingress or Gateway still asks for a Secret."""
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._record = record
        self._term = term
        self._is_requested = is_requested
        self._poll_at: dict[ReconcileKey, float] = {}
        self._added = asyncio.Event()

    def add(self, key: ReconcileKey) -> None:
        """Poll for a Secret as long as it is requested and has an ACME issuer's certificate."""
        if key not in self._poll_at and self._subject(key):
            self._poll_at[key] = 0.0
            self._added.set()

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            self._added.clear()
            with log_failure("renewal information not polled"):
                await self.poll_due()
            await wait_for_event(self._added, POLL_S_MIN)

    async def poll_due(self) -> None:
        """Ask each issuer about the certificates that have waited longest for their query."""
        batches: dict[CertificateIssuer, dict[ReconcileKey, str]] = defaultdict(dict)
        now, slices = self._clock(), Slices()
        latest = now + renewal_info.POLL_S_MAX  # A later time means that the clock was set back.
        for _, key in sorted((at, k) for k, at in self._poll_at.items() if not now < at <= latest):
            if (subject := self._subject(key)) is None:
                del self._poll_at[key]
            elif len(batch := batches[subject[0]]) < BATCH_MAX:
                batch[key] = subject[1]
                self._poll_at[key] = now + renewal_info.POLL_RETRY_S
            await slices.pause()
        await asyncio.gather(*(self._poll(issuer, batch) for issuer, batch in batches.items()))

    def _subject(self, key: ReconcileKey) -> tuple[CertificateIssuer, str] | None:
        """Return the issuer and the identifier of a Secret's certificate, if it is polled for."""
        entry = self._cache.get("secrets", key.namespace, key.name)
        if entry is None or not self._is_requested(key) or secrets.write_rejection(entry.message):
            return None
        name = entry.message.metadata.annotations.get(ISSUER_ANNOTATION, "")
        try:
            issuer = issuers.find_issuer(self._cache, name)
        except issuers.IssuerSettingsError:
            return None
        certificate = secrets.read_certificate(entry.message) if issuer.is_acme else None
        if certificate is None or certificate.expires_at <= self._clock():
            return None
        identifier = renewal_info.certificate_id(certificate.leaf)
        return (issuer, identifier) if identifier else None

    async def _poll(self, issuer: CertificateIssuer, batch: Mapping[ReconcileKey, str]) -> None:
        with log_failure("renewal information not polled"):
            answers = await self._ask(issuer, list(batch.values()))
            for (key, identifier), answer in zip(batch.items(), answers, strict=True):
                is_current = self._subject(key) == (issuer, identifier)
                is_done, now = is_current and await self._apply(key, answer), self._clock()
                self._poll_at[key] = answer.next_poll_at(now) if is_done else now + POLL_S_MIN

    async def _ask(self, issuer: CertificateIssuer, ids: Sequence[str]) -> list[RenewalAnswer]:
        abandoned = threading.Event()

        def exchange() -> list[RenewalAnswer]:
            from holdfast.control.features.gateway.certificates.acme_client import ask_renewal_info

            return ask_renewal_info(issuer, ids, abandoned, self._clock)

        try:
            async with concurrency.timeout(BATCH_TIMEOUT_S):
                return await in_daemon_thread(exchange)
        except TimeoutError:
            error = f"The issuer did not answer within {BATCH_TIMEOUT_S:g} s"
            return [RenewalAnswer(error=error)] * len(ids)
        finally:
            abandoned.set()

    async def _apply(self, key: ReconcileKey, answer: RenewalAnswer) -> bool:
        """Store or report an answer about a Secret's certificate. Return False if a write fails."""
        entry = self._cache.get("secrets", key.namespace, key.name)
        assert entry is not None
        certificate, now = secrets.read_certificate(entry.message), self._clock()
        assert certificate is not None
        error, window = answer.error, answer.window
        if window and (
            text := renewal_info.annotation_for(entry.message, certificate, window, now)
        ):
            secret = entry.copy_message()
            secret.metadata.annotations[renewal_info.SCHEDULE_ANNOTATION] = text
            intent, caller = Intent.update_of(entry, secret), identity.for_controller(CONTROLLER)
            (result,) = await self._registry.commit([intent], caller, term=self._term)
            if isinstance(result, ApiError):
                error = f"The issuer's answer cannot be stored: {result.message}"
        if error:
            message = f"A revocation of this certificate would go unnoticed: {error}"
            source = EventSource(CONTROLLER)
            self._record(event_about(source, entry, "RenewalInfoFailed", message, warning=True))
        return error == answer.error

"""Decides when a node renews its certificate, and retries until it has a new one.

It renews after two thirds of the lifetime, when the leader asks for it during a rotation of the CA,
and when a clock has been set so that the certificate is no longer valid.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable

import structlog

from holdfast.api.client import Client, Endpoint
from holdfast.api.client.backoff import JitteredBackoff
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1.sessions_pb2 import RefreshCredentials
from holdfast.api.tls import bootstrap, certificates
from holdfast.system.process.concurrency import wait_for_event

CHECK_S = 10.0
"""How often the wall clock and the session are checked."""
CHECKS_WITHOUT_SESSION = 3
"""After this many, the certificate is suspected. An election must not cause a wave of renewals."""
RETRY_S_MAX = 15.0
CLOCK_SKEW_S = 300.0
"""How far in the future a certificate may begin before the clock counts as set back."""

log = structlog.get_logger()


class CertificateRenewal:
    """The renewals of one node. `clock` is the wall clock, by which TLS checks certificates."""

    def __init__(self, check_s: float = CHECK_S, clock: Callable[[], float] = time.time) -> None:
        self._check_s = check_s
        self._clock = clock
        # How far this clock was ahead of the leader's at the last renewal. Without it, a node with
        # a wrong clock would find each new certificate due at once.
        self._ahead_s = 0.0
        self._requested_revision = self._renewed_revision = 0
        self._requested = asyncio.Event()

    def on_request(self, request: RefreshCredentials) -> bool:
        """Return whether the leader's request is fulfilled. If it is not, start a renewal."""
        if not request.certificate or request.revision == self._renewed_revision:
            return True
        self._requested_revision = request.revision
        self._requested.set()
        return False

    async def renew_when_due(
        self, current: Callable[[], Endpoint], has_session: Callable[[], bool] = lambda: True
    ) -> Endpoint:
        """Return the credentials that follow the `current` ones. Save them at once."""
        certificate = certificates.from_pem(current().certificate_pem or b"")
        backoff = JitteredBackoff(max_s=max(RETRY_S_MAX, self._check_s))
        failed_checks = 0
        while True:
            revision = self._requested_revision
            wait_s = self._due_in_s(certificate)
            try:
                if wait_s <= 0:
                    renewed = await _renew(current())
                    break
                self._requested.clear()
                await wait_for_event(self._requested, min(self._check_s, max(0.05, wait_s)))
                # The certificate may have expired by the control nodes' clocks alone.
                failed_checks = 0 if has_session() else failed_checks + 1
                if failed_checks >= CHECKS_WITHOUT_SESSION and not await _can_connect(current()):
                    renewed = await bootstrap.reinstate(current())
                    break
            except ApiError as error:
                if wait_s <= 0 or error.reason is Reason.UNAUTHORIZED:
                    log.warning("certificate not renewed", why=error.message)
                await asyncio.sleep(backoff.next_s(random.random()))  # noqa: S311
        issued_at_ms = certificates.from_pem(renewed.certificate_pem or b"").issued_at_ms
        self._ahead_s, self._renewed_revision = self._clock() - issued_at_ms / 1000, revision
        return renewed

    def _due_in_s(self, certificate: certificates.Certificate) -> float:
        now = self._clock() - self._ahead_s
        is_requested = self._requested_revision != self._renewed_revision
        if is_requested or now < certificate.not_before - CLOCK_SKEW_S:
            return 0.0
        return certificate.renew_at - now


async def _renew(endpoint: Endpoint) -> Endpoint:
    # TLS does not tell a client reliably why its certificate was rejected.
    if await _can_connect(endpoint):
        return await bootstrap.renew(endpoint)
    return await bootstrap.reinstate(endpoint)


async def _can_connect(endpoint: Endpoint) -> bool:
    async with Client.connect(endpoint) as client:
        try:
            await client.status(bootstrap.WELCOME_TIMEOUT_S)
        except ApiError as error:  # A busy control node has not rejected the certificate.
            return error.reason is Reason.TOO_MANY_REQUESTS
    return True

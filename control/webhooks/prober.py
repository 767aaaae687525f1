"""Tests on the leader whether fail-closed and conversion webhooks can be reached, even if unused.

A probe is a TLS handshake along the path of a call. Without such webhooks, nothing runs.

A server whose pods are starting gets 5 minutes before it is a problem. If a server accepts
connections but its calls keep failing, the problem lasts until a call succeeds, or becomes unknown
after 10 minutes without a call. A new leader does not know of earlier calls.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.apiextensions.v1 import apiextensions_pb2 as extensions
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.control.cache import served_kinds
from holdfast.control.registry.admission.history import (
    AdmissionHistory,
    conversion_id,
    fails_closed,
    webhook_id,
)
from holdfast.control.registry.admission.webhooks import MUTATING, VALIDATING
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.api.admissionregistration.v1.admissionregistration_pb2 import WebhookClientConfig
    from holdfast.control.cache import Cache
    from holdfast.control.webhooks.client import WebhookClient

INTERVAL_S = 10.0
PAUSE_S_MIN = 1.0
"""The least time between two rounds, however often the configurations change."""
TIMEOUT_S = 10.0
CONCURRENT_MAX = 16


class WebhookProber:
    """Records the result of each probe in the history of admission, during one term."""

    def __init__(self, cache: Cache, client: WebhookClient, history: AdmissionHistory) -> None:
        self._cache = cache
        self._client = client
        self._history = history
        self._targets: dict[str, WebhookClientConfig | extensions.WebhookClientConfig] = {}
        self._slots = asyncio.Semaphore(CONCURRENT_MAX)

    async def run(self) -> None:
        """Probe at intervals, and after each change of a configuration, until cancelled."""
        changed = asyncio.Event()
        subscriptions = [
            self._cache.subscribe(resource, lambda _: changed.set())
            for resource in (MUTATING, VALIDATING, CRD_RESOURCE)
        ]
        try:
            while True:
                changed.clear()
                await self.probe_all()
                await asyncio.sleep(PAUSE_S_MIN)
                await wait_for_event(changed, INTERVAL_S - PAUSE_S_MIN if self._targets else None)
        finally:
            for unsubscribe in subscriptions:
                unsubscribe()
            for webhook in self._targets:
                self._history.forget(webhook)

    async def probe_all(self) -> None:
        """Probe each server once, however many webhooks it has."""
        before, self._targets = self._targets, {}
        for entry in (*self._cache.list(MUTATING), *self._cache.list(VALIDATING)):
            for spec in filter(fails_closed, entry.message.Webhooks):
                self._targets[webhook_id(entry.key, spec.name)] = spec.clientConfig
        self._targets.update(_conversion_webhooks(self._cache))
        for webhook, config in before.items():
            if self._targets.get(webhook) != config:
                self._history.forget(webhook)
        by_server: dict[tuple[object, ...], list[str]] = {}
        for webhook, config in self._targets.items():
            service = config.service
            server = (config.url, service.namespace, service.name, service.port, config.caBundle)
            by_server.setdefault(server, []).append(webhook)
        await asyncio.gather(*map(self._probe, by_server.values()))

    async def _probe(self, webhooks: list[str]) -> None:
        async with self._slots:
            error = await self._client.probe(self._targets[webhooks[0]], TIMEOUT_S)
        for webhook in webhooks:
            self._history.record_probe(webhook, error)


def _conversion_webhooks(cache: Cache) -> Iterator[tuple[str, extensions.WebhookClientConfig]]:
    """Yield the ID and the server of each conversion webhook that a request can need."""
    for resource, crd in served_kinds.established_crds(cache):
        if crd.storage.webhook and (entry := cache.get(CRD_RESOURCE, "", resource)):
            definition = entry.message
            if len({*crd.kinds, crd.storage.version, *definition.status.storedVersions}) > 1:
                yield conversion_id(resource), definition.spec.conversion.webhook.clientConfig

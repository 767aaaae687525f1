"""Sends a notification and records that, as one step that outlives the leader's term.

A message cannot be sent and recorded atomically, so the gap is kept small. A quorum confirms
the term just before the sending. A control node that then loses its leadership finishes, and writes
the record through the new leader, which waits `TAKEOVER_S` before it sends what it has inherited.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.alerts.v1.alerts_pb2 import AlertDelivery
from holdfast.api.client import Client, Endpoint
from holdfast.api.errors import ApiError
from holdfast.api.features.alerts.alerts import ALERTS, AnyAlert, AnyReceiver
from holdfast.control.features.alerts import machine, notifications
from holdfast.control.features.alerts.context import STORE_TIMEOUT_S, AlertContext
from holdfast.control.features.alerts.machine import OwedNotification
from holdfast.control.features.alerts.process import start_sender
from holdfast.control.features.alerts.sender.protocol import SEND_TIMEOUT_S, SendOrder, SendResult
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import backoff_s
from holdfast.system.process.concurrency import shield

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

TAKEOVER_S = SEND_TIMEOUT_S + 2 * STORE_TIMEOUT_S
SHUTDOWN_S = 10.0
"""How long a control node that stops waits for its deliveries."""


class AlertCourier:
    """The deliveries of one control node, at most one for each receiver."""

    def __init__(self, context: AlertContext, endpoint: Callable[[], Endpoint]) -> None:
        self.attempts = Counter[tuple[str, str]]()
        """The number of attempts, by type and result."""
        self._context = context
        self._endpoint = endpoint
        self._running: dict[str, asyncio.Task[SendResult | None]] = {}
        self._is_stopping = False

    async def deliver(
        self, receiver: AnyReceiver, url: str, owed: OwedNotification | None, term: int
    ) -> SendResult | None:
        """Send a notification, or a heartbeat for None. Return None if nothing was attempted.

        If the receiver still has a delivery from an earlier term, this waits for that instead.
        """
        uid = receiver.metadata.uid
        if self._is_stopping:
            return None
        if uid not in self._running:
            self._running[uid] = asyncio.create_task(self._deliver(receiver, url, owed, term))
            self._running[uid].add_done_callback(lambda _: self._running.pop(uid))
        return await shield(self._running[uid])

    async def stop(self) -> None:
        """Begin no more deliveries, and finish those that have begun."""
        self._is_stopping = True
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(SHUTDOWN_S):
                await asyncio.gather(*self._running.values(), return_exceptions=True)

    async def _deliver(
        self, receiver: AnyReceiver, url: str, owed: OwedNotification | None, term: int
    ) -> SendResult | None:
        context, meta = self._context, receiver.metadata
        notification = notifications.for_alert(owed, context.settings()) if owed else None
        order = SendOrder(url, notification, await context.policy_of(meta.namespace))
        async with start_sender(order) as sender:
            if not await context.leads(term) or self._is_stopping:
                return None
            alert = self._still_owed(receiver, owed) if owed else None
            if owed and alert is None:
                return None
            result = await sender.send()
            kind = notification.status if notification else "heartbeat"
            self.attempts[kind, "failure" if result.error else "success"] += 1
            if owed and alert and result.is_accepted:
                sent = AlertDelivery(receiver=meta.name, uid=meta.uid, sent=owed.phase)
                await self._record(alert, partial(machine.mark_sent, sent=sent))
            return result

    def _still_owed(self, receiver: AnyReceiver, owed: OwedNotification) -> CacheEntry | None:
        meta = receiver.metadata
        entry = self._context.cache.get(
            ALERTS.of(meta.namespace), meta.namespace, owed.alert.metadata.name
        )
        due = machine.owed([entry.message], meta.uid) if entry else []
        return entry if due and due[0].phase is owed.phase else None

    async def _record(self, alert: CacheEntry, change: Callable[[AnyAlert], None]) -> None:
        """Retry while the alert exists, because the receiver would otherwise get it again."""
        retries = 0
        while True:
            for write in (self._context.change_status, self._change_through_leader):
                with contextlib.suppress(ApiError, TimeoutError):
                    async with concurrency.timeout(STORE_TIMEOUT_S):
                        return await write(alert, change)
            await asyncio.sleep(backoff_s(retries, 0.1, STORE_TIMEOUT_S))
            retries += 1

    async def _change_through_leader(
        self, of: CacheEntry, change: Callable[[AnyAlert], None]
    ) -> None:
        resource, namespace, name = of.key
        async with Client.connect(self._endpoint()) as client:
            alert = await client.get(resource, name, namespace)
            change(alert)
            await client.update(resource, alert, subresource="status")

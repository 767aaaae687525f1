"""Keeps one task for each receiver, which sends what the receiver is owed, or its heartbeats."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.alerts import alerts
from holdfast.api.features.alerts.alerts import ALERTS, RECEIVERS
from holdfast.api.objects import conditions
from holdfast.control.dispatcher import TaskDispatcher
from holdfast.control.features.alerts import machine
from holdfast.control.features.alerts.courier import TAKEOVER_S, AlertCourier
from holdfast.control.features.alerts.sender.protocol import SendError
from holdfast.control.informer import subscribed, wait_until
from holdfast.control.registry.intents import Intent
from holdfast.system.process import concurrency
from holdfast.system.process.backoff import backoff_s
from holdfast.system.process.side_work import log_failure

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.alerts.context import AlertContext

POLL_S = 1.0
RETRY_S = 5.0
RETRY_S_MAX = 300.0
HEARTBEAT_RETRY_S = 20.0
TEAM_SENDERS_MAX = 8
TEAM_RETRIES_MAX = 2
"""The most processes for teams' receivers that work, and for those whose last attempt failed."""
_NO_URL = "URLMissing"


class _Receiver(NamedTuple):
    entry: CacheEntry
    url: str
    """It is empty if the Secret has none, and `error` then says why."""
    error: str
    has_update: asyncio.Event


class AlertNotifier:
    """The receivers' tasks during one term. `is_working` says whether alerts are evaluated."""

    def __init__(
        self,
        context: AlertContext,
        courier: AlertCourier,
        is_working: Callable[[], bool],
        term: int,
    ) -> None:
        self._context = context
        self._courier = courier
        self._is_working = is_working
        self._term = term
        self._senders = asyncio.Semaphore(TEAM_SENDERS_MAX)
        self._retries = asyncio.Semaphore(TEAM_RETRIES_MAX)
        # The former leader may still be sending to these receivers.
        self._inherited = {e.message.metadata.uid for e in self._receivers() if self._owed(e)}
        self._takeover_at = asyncio.get_running_loop().time() + TAKEOVER_S

    async def run(self) -> None:
        """Follow the receivers until cancelled. A changed one restarts, without its back-off."""
        cache, changed = self._context.cache, asyncio.Event()
        async with asyncio.TaskGroup() as group:
            tasks = TaskDispatcher[object, _Receiver](group, self._serve)

            def wake(updates: list[CacheUpdate]) -> None:
                audiences = {update.new.key.namespace for update in updates if update.new}
                for receiver in tasks.values():
                    if receiver.entry.key.namespace in audiences:
                        receiver.has_update.set()

            with (
                subscribed(cache, wake, *ALERTS),
                subscribed(cache, lambda _: changed.set(), *RECEIVERS, "secrets"),
            ):
                while True:
                    changed.clear()
                    tasks.sync(dict(map(self._resolve, self._receivers())))
                    await asyncio.sleep(POLL_S / 4)
                    await changed.wait()

    def _receivers(self) -> list[CacheEntry]:
        return [entry for resource in RECEIVERS for entry in self._context.cache.list(resource)]

    def _resolve(self, entry: CacheEntry) -> tuple[object, _Receiver]:
        meta, url, problem = entry.message.metadata, "", ""
        try:
            url = self._context.url_of(entry.message)
        except SendError as error:
            problem = str(error)
        version = meta.uid, meta.generation, meta.annotations.get(alerts.ORIGIN), url, problem
        return version, _Receiver(entry, url, problem, asyncio.Event())

    async def _serve(self, receiver: _Receiver) -> None:
        context, entry = self._context, receiver.entry
        while True:
            with log_failure("alert receiver not served"):
                if alerts.ORIGIN not in entry.message.metadata.annotations:
                    await self._adopt(entry)
                elif context.is_restored(entry.message):
                    text = "it is paused, because it was restored from another cluster or namespace"
                    await context.report(entry, alerts.RESTORED, text)
                elif receiver.error:
                    await context.report(entry, _NO_URL, receiver.error)
                else:
                    await self._accept(entry)
                    is_heartbeat = entry.message.spec.heartbeatSeconds
                    await (
                        self._send_heartbeats(receiver) if is_heartbeat else self._notify(receiver)
                    )
            await asyncio.sleep(RETRY_S)

    async def _adopt(self, receiver: CacheEntry) -> None:
        if entry := self._context.cache.get(*receiver.key):
            message = entry.copy_message()
            message.metadata.annotations.setdefault(
                alerts.ORIGIN, self._context.origin(entry.key.namespace)
            )
            await self._context.commit([Intent.update_of(entry, message)], self._term)

    async def _accept(self, entry: CacheEntry) -> None:
        """Mark a receiver as ready, unless its condition is the result of a delivery."""
        ready = conditions.condition(entry.message.status.conditions, alerts.READY)
        if ready is None or ready.reason in (alerts.RESTORED, _NO_URL):
            await self._context.report(entry, "Accepted")

    async def _notify(self, receiver: _Receiver) -> None:
        entry, failures = receiver.entry, 0
        if entry.message.metadata.uid in self._inherited:
            await asyncio.sleep(self._takeover_at - asyncio.get_running_loop().time())
        while True:
            receiver.has_update.clear()
            if not (owed := self._owed(entry)):
                await receiver.has_update.wait()
                continue
            # After a failure it is another's turn, in case the service rejects only one message.
            notification = owed[failures % len(owed)]
            async with self._slot(entry):
                result = await self._courier.deliver(
                    entry.message, receiver.url, notification, self._term
                )
            if result is None:
                await asyncio.sleep(POLL_S)
                continue
            await self._context.report_delivery(entry, result.error)
            if result.is_accepted:
                failures = 0
            else:
                await self._back_off(entry, backoff_s(failures, RETRY_S, RETRY_S_MAX))
                failures += 1

    async def _back_off(self, entry: CacheEntry, delay_s: float) -> None:
        """Wait for the next attempt, which comes early if a test shows that the receiver works."""
        await asyncio.sleep(RETRY_S)
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(delay_s - RETRY_S):
                await wait_until(
                    self._context.cache, lambda: not self._is_failing(entry), entry.key.resource
                )

    def _is_failing(self, receiver: CacheEntry) -> bool:
        current = self._context.cache.get(*receiver.key) or receiver
        return alerts.failure_of(current.message) is not None

    async def _send_heartbeats(self, receiver: _Receiver) -> None:
        entry, clock = receiver.entry, asyncio.get_running_loop().time
        while True:
            due_at = clock() + entry.message.spec.heartbeatSeconds
            if not self._can_alert():
                await asyncio.sleep(POLL_S)
                continue
            result = await self._courier.deliver(entry.message, receiver.url, None, self._term)
            if result is not None:
                await self._context.report_delivery(entry, result.error)
            if result is None or result.error:
                due_at = min(due_at, clock() + HEARTBEAT_RETRY_S)
            await asyncio.sleep(due_at - clock())

    def _can_alert(self) -> bool:
        """Return whether a problem would be noticed, and reach a receiver if there is any."""
        entries = self._context.cache.list(RECEIVERS.cluster)
        failing = [
            self._is_failing(entry) for entry in entries if not entry.message.spec.heartbeatSeconds
        ]
        return self._is_working() and not (failing and all(failing))

    def _owed(self, entry: CacheEntry) -> list[machine.OwedNotification]:
        return machine.owed(
            self._context.alerts_of(entry.key.namespace), entry.message.metadata.uid
        )

    def _slot(self, receiver: CacheEntry) -> contextlib.AbstractAsyncContextManager[None]:
        if not receiver.key.namespace:
            return contextlib.nullcontext()
        return self._retries if self._is_failing(receiver) else self._senders

"""Adds the TXT records of challenges, and deletes them when no order needs them any more.

Records are listed in a ConfigMap in kube-system before they are added, and that is deleted after
them, so the next leader finds what an interrupted order has left. A zone has one change at a time,
because many providers read and rewrite a whole set of records.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING

import orjson
import structlog

from holdfast.api import identity
from holdfast.api.core.v1.core_pb2 import ConfigMap
from holdfast.api.errors import ApiError
from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.control.controllers.updates import event_about
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.dns01 import solvers
from holdfast.control.features.gateway.certificates.dns01.protocol import (
    ZoneChange,
    ZoneChangeResult,
)
from holdfast.control.features.gateway.certificates.orders import CertificateOrder, OrderFailedError
from holdfast.control.library_process import start_module
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.system.process import backoff, concurrency, imports
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Mapping, Sequence

    from holdfast.api.objects.event_correlator import RecordedEvent
    from holdfast.api.objects.events import EventSource
    from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.registry import Registry

NAME_PREFIX = "holdfast-dns-challenge."
CHANGE_TIMEOUT_S = 90.0
RECORD_TIMEOUT_S = 2.0
"""What each record adds to `CHANGE_TIMEOUT_S`."""
CLEAN_UP_S_MAX = orders.WEEK_S
"""For how long a failed deletion is tried again."""
_Records = list[tuple[str, str]]

log = structlog.get_logger()


class ChallengeRecords:
    """The TXT records of one leader term, and those that earlier terms have left."""

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        clock: Callable[[], float],
        source: EventSource,
        record_event: Callable[[RecordedEvent], None],
        term: int,
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._source = source
        self._record_event = record_event
        self._term = term
        self._in_use: dict[str, _Records] = {}  # by the name of their ConfigMap
        self._locks: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by zone
        self._released = asyncio.Event()

    @contextlib.asynccontextmanager
    async def present(
        self, order: CertificateOrder, challenges: Sequence[AcmeChallenge]
    ) -> AsyncIterator[None]:
        """Have the name servers answer the challenges during the block. Raises OrderFailedError."""
        await imports.preload(f"{__package__}.lookups")
        from holdfast.control.features.gateway.certificates.dns01.lookups import find_servers

        zones = []
        for solver in order.issuer.solvers:
            if own := [item for item in challenges if order.solvers[item.hostname] is solver]:
                servers = await find_servers(solver)
                names = [await servers.record_name(order.namespace, item.hostname) for item in own]
                zones.append((servers, list(zip(names, map(_value, own), strict=True))))
        with contextlib.ExitStack() as stack:
            stack.callback(self._released.set)
            for servers, records in zones:
                name = NAME_PREFIX + orders.digest(str(self._cache.revision), str(records))
                stack.callback(self._in_use.pop, name, None)
                await self._add(name, servers.solver, records)
            for servers, records in zones:
                await servers.wait_for(records)
            yield

    async def clean_up(self) -> None:
        """Delete the records that are not in use, until cancelled."""
        retries: dict[str, tuple[int, float]] = {}  # the failures, and the time of the next attempt
        while True:
            self._released.clear()
            entries = self._cache.list("configmaps", SETTINGS_NAMESPACE)
            listed = [entry for entry in entries if entry.key.name.startswith(NAME_PREFIX)]
            previous, retries = retries, {}
            for entry in [entry for entry in listed if entry.key.name not in self._in_use]:
                failures, retry_at = previous.get(entry.key.name, (0, 0.0))
                if self._clock() < retry_at:
                    retries[entry.key.name] = failures, retry_at
                    continue
                try:
                    if await self._delete(entry):
                        continue
                except Exception:
                    log.exception("deleting TXT records failed", configmap=entry.key.name)
                wait_s = backoff.backoff_s(failures, orders.BACKOFF_BASE_S, orders.BACKOFF_MAX_S)
                retries[entry.key.name] = failures + 1, self._clock() + wait_s
            waits = (retry_at - self._clock() for _, retry_at in retries.values())
            await wait_for_event(self._released, min(waits, default=None))

    async def _add(self, name: str, solver: solvers.DnsSolver, records: _Records) -> None:
        data = {"zone": solver.zone, "provider": solver.provider, "secret": solver.secret}
        data["ttlSeconds"] = str(solver.ttl_s)  # Route 53 deletes a record only with its TTL.
        data["records"] = "\n".join(map(" ".join, records))
        message = ConfigMap(metadata=ObjectMeta(namespace=SETTINGS_NAMESPACE, name=name), data=data)
        async with self._locks[solver.zone]:
            self._in_use[name] = records
            if error := await self._commit(IntentVerb.CREATE, name, message):
                raise OrderFailedError(f"The list of TXT records cannot be stored: {error}")
            result = await self._apply(_change(data), solver.secret)
            if result.is_untouched:
                await self._commit(IntentVerb.DELETE, name)
        if result.error:
            raise OrderFailedError(
                f"The DNS provider {solver.provider} did not add a TXT record to {solver.zone}: "
                f"{result.error}"
            )

    async def _delete(self, entry: CacheEntry[ConfigMap]) -> bool:
        """Delete the records of a ConfigMap and then the ConfigMap. Return whether it is gone."""
        data, result = entry.message.data, ZoneChangeResult()
        change = _change(data)
        async with self._locks[change.zone]:
            # An order that is repeated may get the same challenge again.
            needed = {record for records in self._in_use.values() for record in records}
            if unused := [record for record in change.records if record not in needed]:
                deletion = replace(change, records=unused, deletes=True)
                result = await self._apply(deletion, data.get("secret", ""))
        if result.error:
            age_s = self._clock() - entry.message.metadata.creationTimestamp.seconds
            step = "it is tried again" if age_s < CLEAN_UP_S_MAX else "delete it by hand"
            text = f"The TXT record {unused[0][0]} was not deleted, so {step}: {result.error}"
            event = event_about(self._source, entry, "RecordNotDeleted", text, warning=True)
            self._record_event(event)
            if age_s < CLEAN_UP_S_MAX:
                return False
        return not await self._commit(IntentVerb.DELETE, entry.key.name)

    async def _apply(self, change: ZoneChange, secret: str) -> ZoneChangeResult:
        if (options := solvers.provider_options(self._cache, secret)) is None:
            problem = f"the Secret {SETTINGS_NAMESPACE}/{secret} does not exist"
            return ZoneChangeResult(problem, is_untouched=True)
        return await change_zone(replace(change, options=options))

    async def _commit(self, verb: IntentVerb, name: str, message: ConfigMap | None = None) -> str:
        """Write a ConfigMap, and return the error or ""."""
        intent = Intent(verb, "configmaps", SETTINGS_NAMESPACE, name, message)
        caller = identity.for_controller(self._source.component)
        (result,) = await self._registry.commit([intent], caller, term=self._term)
        return result.message if isinstance(result, ApiError) else ""


async def change_zone(change: ZoneChange) -> ZoneChangeResult:
    """Carry out a change in a child process."""
    try:
        child = await start_module(str(__package__), uses_proxy=True)
    except OSError as error:
        problem = f"the leader cannot start a process: {error.strerror}"
        return ZoneChangeResult(problem, is_untouched=True)
    assert child.stdin is not None and child.stdout is not None
    timeout_s = CHANGE_TIMEOUT_S + RECORD_TIMEOUT_S * len(change.records)
    try:
        if not child.stdin.is_closing():
            child.stdin.write(orjson.dumps(change) + b"\n")
        async with concurrency.timeout(timeout_s):
            if answer := await child.stdout.readline():
                return ZoneChangeResult(**orjson.loads(answer))
            return ZoneChangeResult(f"its process ended with the code {await child.wait()}")
    except TimeoutError:
        return ZoneChangeResult(f"it did not finish within {timeout_s:g} s")
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await child.wait()


def _change(data: Mapping[str, str]) -> ZoneChange:
    """Return the change that adds the records of a ConfigMap, without the provider's options."""
    lines = (line.partition(" ") for line in data.get("records", "").splitlines())
    # Without a value, a provider would delete all records of the name.
    records = [(name, value) for name, _, value in lines if name and value]
    zone, provider = data.get("zone", ""), data.get("provider", "")
    ttl_s = int(text) if (text := data.get("ttlSeconds", "")[:9]).isdecimal() else 0
    return ZoneChange(zone=zone, provider=provider, options={}, records=records, ttl_s=ttl_s)


def _value(challenge: AcmeChallenge) -> str:
    digest = hashlib.sha256(challenge.key_authorization.encode()).digest()
    return base64.urlsafe_b64encode(digest).decode().rstrip("=")

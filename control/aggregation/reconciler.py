"""The leader's work for aggregated APIs: APIService status, and cleanup of terminating namespaces.

These are not ordinary controllers, because they depend on other servers' responses and not only on
the cache. Every write has the revision that it was based on as a precondition.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import structlog

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIService
from holdfast.api.core.v1.core_pb2 import Namespace
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_controller
from holdfast.api.objects.conditions import set_condition
from holdfast.api.objects.rules.apiservices import RESOURCE
from holdfast.control import apiservice_status
from holdfast.control.aggregation import discovery_parser
from holdfast.control.aggregation.catalog import PASSED, DiscoveryCatalog, DiscoveryResult
from holdfast.control.aggregation.namespace_cleanup import delete_namespace_content
from holdfast.control.cache import Cache, CacheEntry
from holdfast.control.informer import subscribed
from holdfast.control.registry import Intent, Registry
from holdfast.control.taskgroup import run_together
from holdfast.system.process.concurrency import wait_for_event

RETRY_S = 1.0
"""The delay after a rejected write, and between passes over namespaces that are not empty yet."""
PAUSE_S = 0.1
"""The minimum time between passes over terminating namespaces, however often they change."""
NAMESPACES_MAX = 8
"""How many namespaces are cleaned up concurrently."""
MESSAGE_CHARACTERS_MAX = 1024
_IDENTITY = for_controller("aggregator")

log = structlog.get_logger()


class ApiServiceReconciler:
    """Writes APIService status and cleans up namespaces, for one term of leadership.

    `clock` returns Unix seconds.
    """

    def __init__(
        self,
        cache: Cache,
        registry: Registry,
        catalog: DiscoveryCatalog,
        clock: Callable[[], float],
        term: int,
    ) -> None:
        self._cache = cache
        self._registry = registry
        self._catalog = catalog
        self._clock = clock
        self._term = term

    async def run(self) -> None:
        """Run until cancelled."""
        await run_together(self._sync_statuses(), self._empty_namespaces())

    async def _sync_statuses(self) -> None:
        checked = self._catalog.checked  # an event, set after each availability check
        while True:
            checked.clear()
            is_written = await self._write(list(self._status_updates()))
            await wait_for_event(checked, None if is_written else RETRY_S)

    def _status_updates(self) -> Iterator[Intent]:
        for entry in self._cache.list(RESOURCE):
            if (result := self._catalog.latest_result(entry.message)) is not None:
                new = APIService(status=entry.message.status)
                if _set_conditions(new.status.conditions, result, self._clock()):
                    yield Intent.update_of(entry, new, "status")

    async def _empty_namespaces(self) -> None:
        """Keep deleting the objects of aggregated APIs from terminating namespaces.

        `with_content` returns the aggregated APIServices that may have namespaced objects.
        """
        changed = asyncio.Event()
        with subscribed(self._cache, lambda _: changed.set(), "namespaces", RESOURCE):
            while True:
                changed.clear()
                has_content = apiservice_status.with_content(self._cache)
                terminating = self._terminating_namespaces() if has_content else []
                for start in range(0, len(terminating), NAMESPACES_MAX):
                    await asyncio.gather(
                        *map(self._clean_namespace, terminating[start : start + NAMESPACES_MAX])
                    )
                await asyncio.sleep(PAUSE_S)
                await wait_for_event(changed, RETRY_S if terminating else None)

    def _terminating_namespaces(self) -> list[CacheEntry]:
        """Return the terminating namespaces that may still hold objects of aggregated APIs."""
        return [
            entry
            for entry in self._cache.list("namespaces")
            if entry.message.metadata.HasField("deletionTimestamp")
            and not apiservice_status.is_emptied(entry.message)
        ]

    async def _clean_namespace(self, entry: CacheEntry) -> None:
        """Make one deletion pass over a namespace, and record in a condition what remains."""
        name = entry.key.name
        # Wait until the pods are gone, because they may depend on the other objects. Also, a new
        # namespace may have taken this name while others were being cleaned up.
        if self._cache.count("pods", name) or self._cache.get(*entry.key) is not entry:
            return
        passes = (
            delete_namespace_content(self._catalog, item, name)
            for item in apiservice_status.with_content(self._cache)
        )
        remaining = "; ".join(filter(None, await asyncio.gather(*passes)))[:MESSAGE_CHARACTERS_MAX]
        status, reason = (
            ("True", "SomeResourcesRemain") if remaining else ("False", "ContentRemoved")
        )
        new = Namespace(status=entry.message.status)
        conditions = new.status.conditions
        if set_condition(
            conditions, apiservice_status.REMAINING, status, self._clock(), reason, remaining
        ):
            await self._write([Intent.update_of(entry, new, "status")])

    async def _write(self, intents: Sequence[Intent]) -> bool:
        """Commit the intents (write requests), and return whether all succeeded."""
        if not intents:
            return True
        results = await self._registry.commit(intents, _IDENTITY, term=self._term)
        rejections = [result for result in results if isinstance(result, ApiError)]
        for rejection in rejections:
            if rejection.reason not in (Reason.CONFLICT, Reason.NOT_FOUND):
                log.warning("write refused", controller="aggregator", error=rejection.message)
        return not rejections


def _set_conditions(conditions: Any, result: DiscoveryResult, now: float) -> bool:
    """Record a check result in the conditions, and return whether they changed."""
    passed, message = result.reason == PASSED, result.message[:MESSAGE_CHARACTERS_MAX]
    changed = set_condition(
        conditions, apiservice_status.AVAILABLE, str(passed), now, result.reason, message
    )
    if passed:
        has_content = bool(discovery_parser.namespaced_resources(result.resources))
        changed |= set_condition(
            conditions, apiservice_status.CONTENT, str(has_content), now, "Discovered"
        )
    return changed

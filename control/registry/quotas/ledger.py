"""The quota usage of every namespace: counted when first needed, then kept in sync with the cache.

A control node that is not the leader only tracks which namespaces have quotas.

A bill is what the quotas of a namespace charge for one object. An intent is one requested write,
and a draft is that write prepared for the store.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.codec.protowire import first_field_end
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.registry.intents import Intent
from holdfast.control.registry.quotas.accounts import NamespaceUsage, QuotaBill
from holdfast.control.timeslice import SLICE_S

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheUpdate
    from holdfast.control.registry.drafts import Draft
    from holdfast.control.store.commands import Change


BILLS_MAX = 256
"""The most bills that are cached. New pods from one template share a bill."""


class QuotaLedger:
    """The usage of all namespaces that have quotas.

    `on_usage_change` is called with each namespace whose usage has, or may have, changed.
    """

    def __init__(self, cache: Cache, on_usage_change: Callable[[str], None]) -> None:
        self._cache = cache
        self._on_usage_change = on_usage_change
        self._usages: dict[str, NamespaceUsage | None] = {}  # None until counting starts
        self._bills: dict[tuple[str, bytes], tuple[QuotaBill, str]] = {}
        self._counting = asyncio.Lock()
        cache.subscribe_to_commits(self._on_commit)
        cache.subscribe(QUOTAS, self._on_quota_change)
        cache.on_reset(self.reset)
        self.reset()

    def __bool__(self) -> bool:
        return bool(self._usages)

    @property
    def namespaces(self) -> list[str]:
        """The namespaces that have quotas."""
        return [*self._usages]

    def usage_of(self, namespace: str) -> NamespaceUsage | None:
        """Return a namespace's usage, or None if it has no quotas or counting has not started."""
        return self._usages.get(namespace)

    def expire(self, now: float) -> None:
        """Drop the charges that expired before `now`, such as for a pod stuck terminating."""
        for namespace, usage in self._usages.items():
            if usage is not None and usage.expire(now):
                self._on_usage_change(namespace)

    def deadline(self) -> float:
        """Return the next time at which `expire` may have work, or infinity."""
        return min((usage.deadline() for usage in self._usages.values() if usage), default=math.inf)

    def bill(self, space: NamespaceUsage, draft: Draft, intent: Intent) -> tuple[QuotaBill, str]:
        """Return a draft's charges, and an error text if it omits values that a quota requires.

        `space` is the usage of the draft's namespace. The text is "" if nothing is missing. Only
        new pods and pod resizes are checked for missing values.
        """
        resource, namespace, _ = draft.key
        bill_key = (namespace, b"")
        is_new_pod = resource == "pods" and draft.base is None  # `base` is the existing object
        if is_new_pod:
            # Skip the first field, the metadata, so that pods from one template get the same key.
            bill_key = (namespace, draft.data[first_field_end(draft.data) :])
            cached = self._bills.get(bill_key)
            if cached is not None:
                return cached
        message: Any = self._cache.decode(resource, draft.data)
        bill = space.bill(resource, message)
        needs_values = is_new_pod or (resource == "pods" and intent.subresource == "resize")
        result = bill, space.missing_values(bill, message) if needs_values else ""
        if bill_key[1]:
            if len(self._bills) >= BILLS_MAX:
                self._bills.clear()
            self._bills[bill_key] = result
        return result

    def is_counted(self, namespace: str) -> bool:
        """Return whether a namespace's usage is known, or it has no quotas."""
        if namespace not in self._usages:
            return True
        usage = self._usages[namespace]
        return usage is not None and usage.counted

    async def count(self, namespace: str) -> None:
        """Count a namespace's existing objects in time slices, while updates keep arriving."""
        cache, time = self._cache, asyncio.get_running_loop().time
        async with self._counting:
            if self.is_counted(namespace):
                return
            usage = self._usages[namespace] = NamespaceUsage(cache.list(QUOTAS, namespace))
            slice_ends_at = time() + SLICE_S
            for resource in sorted(usage.resources):
                for cached in cache.list(resource, namespace):
                    entry = None if cached.key in usage else cache.get(*cached.key)
                    if entry is not None:
                        usage.put(entry.key, entry.data, entry.message)
                    if time() > slice_ends_at:
                        await asyncio.sleep(0)
                        slice_ends_at = time() + SLICE_S
            usage.counted = True  # has no effect if a quota change has replaced `usage` meanwhile
            self._on_usage_change(namespace)

    def _on_commit(self, _changes: Sequence[Change], updates: Sequence[CacheUpdate]) -> None:
        """Update the usage from one commit. Registered with `Cache.subscribe_to_commits`."""
        if not self._usages:
            return
        for update in updates:
            key = update.entry.key
            usage = self._usages.get(key.namespace)
            if usage is not None and key.resource in usage.resources:
                new = update.new
                if usage.put(key, new.data if new else b"", new.message if new else None):
                    self._on_usage_change(key.namespace)

    def _on_quota_change(self, updates: Sequence[CacheUpdate]) -> None:
        """Handle changed quotas. A new spec causes a recount, and a new status does not."""
        for update in updates:
            old, new = update.old, update.new
            entry = new or old
            if entry is None:
                continue
            namespace = entry.key.namespace
            usage = self._usages.get(namespace)
            if old and new and usage and old.message.spec == new.message.spec:
                for account in usage.accounts:
                    if account.name == new.key.name:
                        account.entry = new
                        if account.status() != new.message.status:  # another writer changed it
                            self._on_usage_change(namespace)
                continue
            self._invalidate(namespace)

    def _invalidate(self, namespace: str) -> None:
        """Discard a namespace's usage, so that it is recounted on demand."""
        self._bills.clear()
        if self._cache.count(QUOTAS, namespace):
            self._usages[namespace] = None
            self._on_usage_change(namespace)
        else:
            self._usages.pop(namespace, None)

    def reset(self) -> None:
        """Discard all usage, as after a snapshot. Registered with `Cache.on_reset`."""
        self._usages.clear()
        for entry in self._cache.list(QUOTAS):
            self._invalidate(entry.key.namespace)

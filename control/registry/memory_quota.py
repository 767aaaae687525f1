"""The limit on the leader's memory, which keeps objects from getting the control nodes killed.

It works like the database's quota, with one difference: controllers cannot add pods to a namespace
whose pods are what fills the memory.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from holdfast.control.registry.database_quota import WARNING_SHARE, GrowthQuota

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.cache import Cache
    from holdfast.control.registry.drafts import Draft

QUOTA_SHARE = 0.7
"""The quota's share of the memory. The rest is for requests in progress and for other programs."""
LIMIT_INTERVAL_S = 5.0
ENTRY_BYTES = 2048
"""Roughly what an object takes in memory besides its stored bytes."""
MEMORY_CURE = "delete objects that you do not need, or give the control nodes more memory"


class MemoryUser(NamedTuple):
    """The objects of one resource in one namespace."""

    size_bytes: int
    resource: str
    namespace: str
    objects: int


class MemoryQuota(GrowthQuota):
    """Compares the bytes in use with a share of the `available` ones, which may change.

    `measure` gets the size above which it should release free memory first.
    """

    _MEASURE_INTERVAL_S = 0.25

    def __init__(
        self, available: Callable[[], float], measure: Callable[[float], int], cache: Cache
    ) -> None:
        super().__init__(0, lambda: measure(WARNING_SHARE * (self.limit_mib << 20)))
        self._available = available
        self._limit_read_at = -math.inf
        self._cache = cache

    def used_share(self, now: float) -> float:
        """See GrowthQuota."""
        if abs(now - self._limit_read_at) >= LIMIT_INTERVAL_S:
            self._limit_read_at, self.limit_mib = now, int(self._available() * QUOTA_SHARE) >> 20
        return super().used_share(now)

    def largest_users(self, count: int) -> list[MemoryUser]:
        """Return what takes the most memory, largest first."""
        served = (resource for resource in self._cache.resources() if resource[0] != "~")
        users = (self._user(name, space) for name in served for space in self._cache.sizes(name))
        return heapq.nlargest(count, users)

    def _user(self, resource: str, namespace: str) -> MemoryUser:
        objects = self._cache.count(resource, namespace)
        size_bytes = self._cache.sizes(resource).get(namespace, 0) + objects * ENTRY_BYTES
        return MemoryUser(size_bytes, resource, namespace, objects)

    def _message(self) -> str:
        return (
            f"the control node has reached its memory quota of {self.limit_mib} MiB: "
            f"{MEMORY_CURE}; `holdfast why -A` shows administrators what takes the most"
        )

    def _is_exempt(self, draft: Draft, caller: Identity) -> bool:
        if draft.base is None and draft.key.resource == "pods" and not caller.node:
            is_modest = (
                self._user("pods", draft.key.namespace).size_bytes >> 20 < self.limit_mib / 10
            )
            return caller.is_system_component and is_modest
        return caller.is_system_component

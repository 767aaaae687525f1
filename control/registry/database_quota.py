"""The limit on the size of the database, which keeps a runaway client from filling the disk.

Past it, users can delete and edit objects but add nothing. Controllers and nodes are exempt, so the
cluster still heals itself and sends alerts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.registry.drafts import Draft

WARNING_SHARE = 0.8
"""The share of a quota from which it is reported."""
EDIT_BYTES_MAX = 1024
"""How much an object may still grow in one write, as it does when it is marked for deletion."""
CURE = "delete objects that you do not need, or raise --database-quota-mib on the control nodes"


class GrowthQuota(ABC):
    """Compares the size that `measure` returns, in bytes, with a limit."""

    _MEASURE_INTERVAL_S = 1.0

    def __init__(self, limit_mib: int, measure: Callable[[], int]) -> None:
        self.limit_mib = limit_mib
        self._measure = measure
        self._measured_at = -math.inf
        self._size_bytes = 0

    def used_share(self, now: float) -> float:
        """Return the size as a fraction of the limit."""
        if abs(now - self._measured_at) >= self._MEASURE_INTERVAL_S:
            self._measured_at, self._size_bytes = now, self._measure()
        return self._size_bytes / (self.limit_mib << 20)

    def denials(
        self, drafts: Sequence[Draft], callers: Sequence[Identity]
    ) -> list[tuple[int, ApiError]]:
        """Return the index and the error of each draft that is rejected at the limit."""
        message = self._message()
        return [
            (index, ApiError(Reason.FORBIDDEN, message, draft.key.resource, draft.key.name))
            for index, draft in enumerate(drafts)
            if len(draft.data) > (draft.base.size + EDIT_BYTES_MAX if draft.base else 0)
            and not self._is_exempt(draft, callers[index])
        ]

    @abstractmethod
    def _message(self) -> str:
        """Return the error of a rejected write."""

    @abstractmethod
    def _is_exempt(self, draft: Draft, caller: Identity, /) -> bool:
        """Return whether a write may exceed the quota."""


class DatabaseQuota(GrowthQuota):
    """The quota of the database's file."""

    def _message(self) -> str:
        return f"the cluster's database has reached its quota of {self.limit_mib} MiB: {CURE}"

    def _is_exempt(self, _draft: Draft, caller: Identity) -> bool:
        return caller.is_system_component

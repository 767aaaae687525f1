"""Wait until PodDisruptionBudgets are likely to allow an eviction.

The server makes the decision. This module only works out when a retry is worthwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.bulk.object_watch import RETRY_S, TRANSIENT_REASONS
from holdfast.api.client.events import EventType
from holdfast.api.errors import ApiError, CauseReason, tolerating

if TYPE_CHECKING:
    from holdfast.api.client import Client

RETRY_MAX_S = 5.0
"""The longest wait between attempts.

An attempt is made after this time even if no budget has changed, because a pod that becomes unready
or finishes may become evictable without any change to its budget.
"""


def is_budget_denial(error: ApiError) -> bool:
    """Return whether a disruption budget denied an eviction."""
    return any(cause.reason is CauseReason.BUDGET for cause in error.causes)


async def wait_until_allowed(client: Client, pods: Sequence[Any]) -> None:
    """Wait until the budgets allow evicting one of the pods, for at most 5 s. Raises ApiError."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(RETRY_MAX_S):
            with tolerating(*TRANSIENT_REASONS):
                await _watch_budgets(client, pods)
            await asyncio.sleep(RETRY_S)


async def _watch_budgets(client: Client, pods: Sequence[Any]) -> None:
    from holdfast.api.objects import eviction

    namespaces = {pod.metadata.namespace for pod in pods}
    namespace = namespaces.pop() if len(namespaces) == 1 else ""
    budgets: dict[tuple[str, str], Any] = {}
    async for batch in client.watch(eviction.RESOURCE, namespace, latest_only=True):
        for event in batch:
            if event.type is EventType.BOOKMARK:
                continue
            key = (event.object.metadata.namespace, event.object.metadata.name)
            budgets[key] = None if event.type is EventType.DELETED else event.object
        present = [budget for budget in budgets.values() if budget is not None]
        if any(_allows_eviction(present, pod) for pod in pods):
            return


def _allows_eviction(budgets: Sequence[Any], pod: Any) -> bool:
    """Return whether every budget that covers the pod would allow its eviction now."""
    from holdfast.api.objects import eviction

    covering = [
        budget
        for budget in budgets
        if budget.metadata.namespace == pod.metadata.namespace
        and eviction.covers(budget, pod.metadata.labels)
    ]
    try:
        for budget in covering:
            eviction.consume_disruption(
                budget, pod, time.time()
            )  # changes nothing; raises if it is denied
    except ApiError:
        return False
    return True

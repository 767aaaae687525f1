"""Follows the claims of a restore until the leader has filled them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.bulk import calls, object_watch
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError
from holdfast.api.features.backups import restores
from holdfast.api.features.backups.restores import RestoreReason
from holdfast.api.objects import conditions
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import PersistentVolumeClaim

UNSUCCESSFUL = (RestoreReason.FAILED, RestoreReason.ABANDONED)


class ClaimProgress(NamedTuple):
    """How far a claim's data is."""

    reason: str = RestoreReason.WAITING
    message: str = "waiting for the leader"


async def wait_for_data(
    client: Client,
    keys: Iterable[BulkKey],
    timeout_s: float | None,
    on_progress: Callable[[Mapping[BulkKey, ClaimProgress]], None],
) -> dict[BulkKey, ClaimProgress]:
    """Return the state of each claim once all are restored, one has failed, or the time is up.

    The leader goes on whether or not anyone waits. Raises ApiError.
    """
    states = dict.fromkeys(keys, ClaimProgress())
    by_namespace: dict[str, list[BulkKey]] = {}
    for key in states:
        by_namespace.setdefault(key.namespace, []).append(key)

    async def follow(group: list[BulkKey], timeout: asyncio.Timeout) -> None:
        pending = dict.fromkeys(group)
        try:
            async for key, claim in object_watch.watch_objects(client, pending):
                states[key] = _progress(claim)
                on_progress(states)
                # Other claims may wait for pods that start only after this one has its data.
                if states[key].reason in UNSUCCESSFUL:
                    break
                if states[key].reason == RestoreReason.RESTORED:
                    del pending[key]
                if not pending:
                    return
        except ApiError as error:
            errors.append(error)
        if not timeout.expired():
            timeout.reschedule(0)

    errors: list[ApiError] = []
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(timeout_s) as timeout:
            await calls.gather_results(follow(group, timeout) for group in by_namespace.values())
    if errors:
        raise errors[0]
    return states


def _progress(claim: PersistentVolumeClaim) -> ClaimProgress:
    if claim is None or claim.metadata.HasField("deletionTimestamp"):
        return ClaimProgress(RestoreReason.ABANDONED, "the claim was deleted")
    condition = conditions.condition(claim.status.conditions, restores.CONDITION)
    return ClaimProgress(condition.reason, condition.message) if condition else ClaimProgress()

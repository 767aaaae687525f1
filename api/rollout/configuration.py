"""Asks the API server whether a workload's configuration has a change that is not rolling yet."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import configuration
from holdfast.api.rollout.status import RolloutStatus

if TYPE_CHECKING:
    from holdfast.api.client import Client


async def confirm(client: Client, workload: Any, status: RolloutStatus) -> RolloutStatus:
    """Return `status`, unless it reports success although a ConfigMap or Secret has changed since.

    The workload is about to be updated in that case. Objects that the caller may not read count as
    unchanged. Raises ApiError if the change cannot be rolled out.
    """
    if not status.done:
        return status

    async def fetch(resource: str, name: str) -> Any:
        with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
            return await client.get(resource, name, workload.metadata.namespace)
        return None

    keys = configuration.compared_objects(workload)
    objects = dict(zip(keys, await asyncio.gather(*(fetch(*key) for key in keys)), strict=True))
    outdated = configuration.outdated_sources(workload, lambda *key: objects.get(key))
    if not outdated:
        return status
    if error := configuration.record_of(workload).error:
        raise ApiError(Reason.FORBIDDEN, error)
    return RolloutStatus(f"Waiting for the change of {outdated[0]} to be rolled out...", False)

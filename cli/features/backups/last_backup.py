"""Record the time of the last backup in an annotation on the kube-system namespace (`NAMESPACE`).

`holdfast backup save` writes the annotation, and `holdfast check` reads it together with the
statuses of the backups in repositories.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.features.backups import backups
from holdfast.api.objects.load_balancer_pool import NAMESPACE
from holdfast.api.values import times
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1 import core_pb2 as core

WRITE_TIMEOUT_S = 2.0
"""How long to wait for the write. A cluster that accepts no writes can still be backed up."""


async def record(client: Client, taken_at: float) -> bool:
    """Record a backup taken at `taken_at` (Unix seconds). Return False if the write fails."""
    annotations = {backups.SAVED_ANNOTATION: times.time_text(int(taken_at))}
    body = json.dumps({"metadata": {"annotations": annotations}}).encode()
    try:
        async with concurrency.timeout(WRITE_TIMEOUT_S):
            await client.patch("namespaces", NAMESPACE, "", "merge", body)
    except (ApiError, TimeoutError):
        return False
    return True


def recorded_time(namespace: core.Namespace) -> float | None:
    """Return the time of the last recorded backup in Unix seconds, or None if there is none."""
    return backups.saved_at(namespace)

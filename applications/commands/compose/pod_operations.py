"""Signal or restart containers of a project in place, through an Operation."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.bulk.object_watch import follow_created
from holdfast.api.features.operations import operations
from holdfast.api.operations.v1.operations_pb2 import Operation, OperationSpec
from holdfast.applications.commands.compose import service_selection

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer

_OPERATION_S, _KEPT_S = 300, 600


async def perform(
    cluster: ApplicationClient, containers: Sequence[ProjectContainer], action: OperationSpec
) -> str:
    """Act on containers of one service, and return why that failed, or "". Raises ApiError."""
    spec = OperationSpec(
        podNames=[service_selection.pod_of(each).metadata.name for each in containers],
        container=containers[0].spec.name,
        activeDeadlineSeconds=_OPERATION_S,
        ttlSecondsAfterFinished=_KEPT_S,
    )
    spec.MergeFrom(action)
    operation = Operation(spec=spec)
    operation.metadata.generateName = "restart-" if action.restart else "kill-"
    created = await cluster.client.create(operations.RESOURCE, operation, cluster.namespace)
    ended = await follow_created(
        cluster.client, operations.RESOURCE, created, operations.is_finished
    )
    if not (results := ended.status.pods if ended else ()):
        return "it does not run"
    failed = (each for each in results if each.result != operations.PodResult.SUCCEEDED)
    return next(map(operations.result_text, failed), "")

"""Restart the containers of a service inside their pods, as `docker compose restart` does.

They keep their files, host names and addresses, and no `preStart` hook runs again.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Coroutine, Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.bulk.object_watch import follow_created
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.operations import operations
from holdfast.api.objects import grace_periods, readiness
from holdfast.api.operations.v1.operations_pb2 import Operation, OperationSpec
from holdfast.applications.operations import services
from holdfast.system.process.concurrency import cancel_and_wait, in_background

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

_PARALLELISM_MAX = 100
_START_S, _LIMIT_S_MAX, _KEPT_S = 300, 86_400, 60


def running_pods(service: DeployedService, pods: Sequence[Pod]) -> list[Pod]:
    """Return the pods of a service if its container runs in each of its replicas, or else []."""
    own = [pod for pod in service.pods_among(pods) if readiness.pod_active(pod)]
    is_whole = len(own) == service.workload.message.spec.replicas <= operations.PODS_MAX
    name = service.container.name
    return own if is_whole and all(operations.running_container_id(p, name) for p in own) else []


async def restart(
    application: ApplicationClient, targets: Sequence[tuple[DeployedService, Sequence[Pod]]]
) -> list[bool]:
    """Return whether each service has started again in its pods, healthy or not.

    It has not if its node cannot run Operations, for example. Raises ApiError.
    """
    return await _gather(_restart(application, *target) for target in targets)


async def restart_in_turn(
    application: ApplicationClient,
    targets: Sequence[tuple[DeployedService, Sequence[Pod]]],
    timeout_s: float | None,
) -> list[bool]:
    """Like `restart`, but each pod must be ready within `timeout_s` before the next one restarts.

    Raises ApiError if one is not.
    """
    return await _gather(_restart_in_turn(application, *target, timeout_s) for target in targets)


async def _gather(restarts: Iterable[Coroutine[None, None, bool]]) -> list[bool]:
    tasks = [*map(asyncio.create_task, restarts)]
    try:
        return await asyncio.gather(*tasks)
    finally:
        await cancel_and_wait(*tasks)


async def _restart(
    application: ApplicationClient, service: DeployedService, pods: Sequence[Pod]
) -> bool:
    """Restart a service in all its pods at once, and return whether it has started again.

    The Operation ends only once the pods are ready, for which Compose does not wait.
    """
    created = await _create(application, service, pods, len(pods), _START_S)
    async with (
        in_background(_until_started(application, service, pods)) as started,
        in_background(_until_succeeded(application, created)) as ended,
    ):
        return await next(iter(asyncio.as_completed((started, ended))))


async def _restart_in_turn(
    application: ApplicationClient,
    service: DeployedService,
    pods: Sequence[Pod],
    timeout_s: float | None,
) -> bool:
    created = await _create(application, service, pods, 1, timeout_s or _LIMIT_S_MAX)
    if await _until_succeeded(application, created):
        return True
    counts = {pod.metadata.uid: _restarts(service, pod) for pod in pods}
    present = (pod for pod in await services.list_pods(application) if pod.metadata.uid in counts)
    restarted = [pod for pod in present if _restarts(service, pod) > counts[pod.metadata.uid]]
    if not restarted:
        return False
    advice = f"To see why: holdfast app logs {service.name} {application.flags}"
    raise ApiError(Reason.NOT_READY, f"{service.name} is not ready after its restart. {advice}")


async def _create(
    application: ApplicationClient,
    service: DeployedService,
    pods: Sequence[Pod],
    parallelism: int,
    start_s: float,
) -> Operation:
    grace_s = grace_periods.requested_s(pods[0]) or pods[0].spec.terminationGracePeriodSeconds
    limit_s, is_at_once = math.ceil(grace_s + start_s), parallelism == len(pods)
    spec = OperationSpec(
        podNames=[pod.metadata.name for pod in pods],
        container=service.container.name,
        restart=True,
        parallelism=min(parallelism, _PARALLELISM_MAX),
        failurePolicy="Continue" if is_at_once else "Stop",
        timeoutSeconds=min(limit_s, _LIMIT_S_MAX),
        activeDeadlineSeconds=min(limit_s * (len(pods) // parallelism), _LIMIT_S_MAX),
        ttlSecondsAfterFinished=_KEPT_S,
    )
    operation = Operation(spec=spec)
    operation.metadata.generateName = "restart-"
    client, namespace = application.client, application.namespace
    created: Operation = await client.create(operations.RESOURCE, operation, namespace)
    return created


async def _until_started(
    application: ApplicationClient, service: DeployedService, earlier: Sequence[Pod]
) -> bool:
    """Return True when each pod has restarted the container, or is gone."""
    counts = {pod.metadata.uid: _restarts(service, pod) for pod in earlier}
    async with contextlib.aclosing(services.follow_pods(application)) as changes:
        async for pods in changes:
            if all(_restarts(service, pod) > counts.get(pod.metadata.uid, -1) for pod in pods):
                return True
    return False


def _restarts(service: DeployedService, pod: Pod) -> int:
    status = service.status_in(pod)
    return status.restartCount if status else 0


async def _until_succeeded(application: ApplicationClient, created: Operation) -> bool:
    client = application.client
    ended = await follow_created(client, operations.RESOURCE, created, operations.is_finished)
    results = {each.result for each in ended.status.pods} if ended else set()
    return results == {operations.PodResult.SUCCEEDED}

"""Give a service with one pod a second one, which does its work while the first restarts."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Collection, Sequence
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.api.objects import readiness, slots
from holdfast.api.objects.labels import DELETION_COST
from holdfast.applications.operations import services

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService


@contextlib.asynccontextmanager
async def added(
    application: ApplicationClient, group: Sequence[DeployedService]
) -> AsyncIterator[None]:
    """Scale the services that have one pod to two, without waiting, and remove the new pods again.

    Raises ApiError.
    """
    single = {
        each.key: each
        for each in group
        if each.workload.message.spec.replicas == 1
        if not slots.has_slots(each.workload.template)  # A second pod would have another slot.
    }
    originals = {pod.metadata.uid for pod in await services.list_pods(application)}
    async with contextlib.AsyncExitStack() as stack:
        for service in single.values():
            await _scale(application, service, 2)
            stack.push_async_callback(_remove, application, service, originals)
        yield


async def _remove(
    application: ApplicationClient, service: DeployedService, originals: Collection[str]
) -> None:
    client, namespace = application.client, application.namespace
    body = json.dumps({"metadata": {"annotations": {DELETION_COST: "-1"}}}).encode()
    for pod in service.pods_among(await services.list_pods(application)):
        if pod.metadata.uid not in originals and readiness.pod_active(pod):
            with tolerating(Reason.NOT_FOUND):
                await client.patch("pods", pod.metadata.name, namespace, "merge", body)
    with tolerating(Reason.NOT_FOUND):
        # Someone may have stopped or scaled the service meanwhile.
        if (await client.get("deployments.apps", service.key[1], namespace)).spec.replicas == 2:
            await _scale(application, service, 1)


async def _scale(application: ApplicationClient, service: DeployedService, replicas: int) -> None:
    name, body = service.key[1], json.dumps({"spec": {"replicas": replicas}}).encode()
    await application.client.patch("deployments.apps", name, application.namespace, "merge", body)

"""What runs of an application, what is wrong with it, and how full its volumes are.

The role `view` is enough.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.client import volume_usage
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import conditions, readiness, run_states
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.planning_pb2 import WhyReply, WhyRequest
from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
from holdfast.api.values import quantity
from holdfast.applications.model import names, records
from holdfast.applications.operations import maintenance, services

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.maintenance import ServedHost
    from holdfast.applications.operations.services import DeployedService

_WHY = "/holdfast.api.rpc.v1.Planning/Why"
_DIAGNOSES_MAX = 4
"""How many services are diagnosed at a time."""


class ServiceState(StrEnum):
    """What a service is doing."""

    RUNNING = "Running"
    STARTING = "Starting"
    """Some of its pods are not ready or not replaced yet, and nothing suggests a fault."""
    FAILING = "Failing"
    STOPPING = "Stopping"
    STOPPED = "Stopped"
    SCHEDULED = "Scheduled"
    """It is a task that waits for its next time."""
    COMPLETED = "Completed"


class ServiceReport(NamedTuple):
    """The state of one service."""

    name: str
    state: ServiceState
    ready: int
    replicas: int | None
    """The number of pods that it should have, or None for a task or a job."""
    restarts: int
    """How often its present containers were restarted."""
    started_at: int
    """When its newest container started, in Unix seconds, or 0 if none runs."""
    image: str
    schedule: str
    problem: str
    """What needs attention, or ""."""
    workload: str
    """Its argument for `holdfast why`, such as "deployment/web"."""


class VolumeReport(NamedTuple):
    """The state of one volume."""

    name: str
    services: Sequence[str]
    """Those that mount it."""
    size_bytes: int
    """The size of its claim, which need not be enforced."""
    usage: ClaimUsage

    @property
    def percent_full(self) -> int | None:
        """How much is taken of what limits it, rounded up as by `df`, or None if unknown."""
        total, free = self.usage.capacity_bytes, self.usage.available_bytes
        return -(-100 * (total - free) // total) if total else None


class ApplicationReport(NamedTuple):
    """The result of `report`."""

    release: ApplicationRelease | None
    """The one in effect."""
    newest: ApplicationRelease | None
    """The newest one, which differs from that if it was rolled back."""
    hosts: Sequence[ServedHost]
    services: Sequence[ServiceReport]
    volumes: Sequence[VolumeReport]


async def report(application: ApplicationClient, wanted: Sequence[str] = ()) -> ApplicationReport:
    """Return the state of the named services, or of the whole application. Raises ApiError."""
    deployed = await services.list_all(application)
    chosen = services.select(application, deployed, wanted) if wanted else deployed
    history = await application.history() if application.stored else []
    seats = asyncio.Semaphore(_DIAGNOSES_MAX)
    pods, hosts, volumes, problems = await asyncio.gather(
        services.list_pods(application),
        maintenance.list_hosts(application),
        _volumes(application, deployed, chosen if wanted else None),
        asyncio.gather(*(_problem_of(application, each, seats) for each in chosen)),
    )
    shown = {each.name for each in chosen}
    return ApplicationReport(
        records.in_effect(history),
        history[-1] if history else None,
        [each for each in hosts if each.service in shown or not wanted],
        [describe(each, pods, text) for each, text in zip(chosen, problems, strict=True)],
        volumes,
    )


def describe(service: DeployedService, all_pods: Sequence[Pod], problem: str) -> ServiceReport:
    """Return the state of a service, given its application's pods and the result of `why`."""
    pods = [pod for pod in service.pods_among(all_pods) if not readiness.pod_finished(pod)]
    staying = [pod for pod in pods if not pod.metadata.HasField("deletionTimestamp")]
    statuses = [status for pod in staying if (status := service.status_in(pod)) is not None]
    ready, spec = sum(map(readiness.pod_ready, staying)), service.workload.message.spec
    return ServiceReport(
        service.name,
        _state_of(service, len(pods), ready, has_problem=bool(problem)),
        ready,
        spec.replicas if service.is_lasting else None,
        sum(status.restartCount for status in statuses),
        max((status.state.running.startedAt.seconds for status in statuses), default=0),
        service.container.image,
        spec.schedule if service.workload.kind == "CronJob" else "",
        problem,
        service.workload.reference,
    )


def _state_of(
    service: DeployedService, pods: int, ready: int, *, has_problem: bool
) -> ServiceState:
    kind, message = service.workload
    if kind == "Job":
        if conditions.is_true(message.status.conditions, "Complete"):
            return ServiceState.COMPLETED
        state = ServiceState.RUNNING if ready else ServiceState.STARTING
    elif kind == "CronJob":
        if message.spec.suspend and not pods:
            return ServiceState.STOPPED
        state = ServiceState.RUNNING if pods else ServiceState.SCHEDULED
    elif not (replicas := message.spec.replicas):
        if run_states.has_completed(message):
            return ServiceState.COMPLETED
        return ServiceState.STOPPING if pods else ServiceState.STOPPED
    else:
        is_observed = message.status.observedGeneration >= message.metadata.generation
        is_current = is_observed and message.status.updatedReplicas >= message.status.replicas
        if ready >= replicas and (is_current or has_problem):
            return ServiceState.RUNNING
        state = ServiceState.STARTING
    return ServiceState.FAILING if has_problem else state


async def _problem_of(
    application: ApplicationClient, service: DeployedService, seats: asyncio.Semaphore
) -> str:
    kind, name = service.key
    request = WhyRequest(
        resource=records.resource_of(kind), namespace=application.namespace, name=name
    )
    with tolerating(Reason.NOT_FOUND):
        async with seats:
            reply: WhyReply = await application.client.unary(_WHY, request, WhyReply.FromString)
        found = (problem for trouble in reply.troubles for problem in trouble.problems)
        return next((each.cause for each in found if each.state in ("Lasting", "Failed")), "")
    return ""


async def _volumes(
    application: ApplicationClient,
    deployed: Sequence[DeployedService],
    chosen: Sequence[DeployedService] | None,
) -> list[VolumeReport]:
    """Return the volumes of the `chosen` services, or with None also those that none mounts."""
    client, namespace = application.client, application.namespace
    mounted = {each.name: each.claims for each in deployed}
    wanted = {name for each in chosen or deployed for name in mounted[each.name]}
    if chosen is None:
        wanted |= {name for _, name in await application.objects((names.CLAIM,))}
    if not wanted:
        return []
    listed = (await client.list(claims.CLAIMS, namespace)).objects
    found = {each.metadata.name: each for each in listed if each.metadata.name in wanted}
    try:
        usage = await volume_usage.measure(client, namespace, sorted(found))
    except ApiError as error:
        is_old = error.reason is Reason.METHOD_NOT_ALLOWED
        cause = (
            "the control node runs a release that cannot measure it" if is_old else error.message
        )
        usage = [ClaimUsage(claim=name, unknown=cause) for name in sorted(found)]
    reports = []
    for each in usage:
        size = found[each.claim].spec.resources.requests.get("storage")
        users = [name for name in mounted if each.claim in mounted[name]]
        reports.append(
            VolumeReport(each.claim, users, quantity.to_int(size.string) if size else 0, each)
        )
    return reports

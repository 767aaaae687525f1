"""Move an application's volumes into the storage pool and spread its pods, or take that back.

The leader carries out the moves, also if the client goes away. Every other step can be repeated, so
a new plan completes an interrupted one. Every coroutine raises ApiError.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api import kinds
from holdfast.api.bulk import deletions
from holdfast.api.client import volume_usage
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import moves, volume_moves
from holdfast.api.objects import conditions, readiness
from holdfast.api.objects.storage import claims, colocation, replicated, size_limits
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMoveSpec
from holdfast.applications.model import descriptions, names, placement, replication
from holdfast.applications.model.facts import CompileFacts
from holdfast.applications.model.kinds import APPLICATIONS
from holdfast.applications.operations import operations, services, status
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.applications.model.replication import ReplicationPlan, VolumeConversion
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService

INSPECTION_S_MAX = 1800.0
"""How long nodes may take to look through the volumes."""
READY_S_MAX = 600.0
"""How long a service may take to become ready again."""


class ReplicationObserver(Protocol):
    """Whoever waits for the operation."""

    def text(self, text: str) -> None:
        """Say what the operation is waiting for."""

    def echo(self, line: str) -> None:
        """Say what has been done."""


class PreparedReplication(NamedTuple):
    """A plan, with what it was made of."""

    spec: ApplicationSpec
    report: wire.ApplicationReport
    plan: ReplicationPlan
    is_undo: bool
    usages: Mapping[str, ClaimUsage]
    pause_s: int
    """About how long the paused services are down."""
    slow_stops: Mapping[str, int]
    """The paused services that may take unusually long to stop, with their grace periods."""


async def report(application: ApplicationClient) -> wire.ApplicationReport:
    """Return where the application is, and what a loss would do."""
    return await status.report(application, wire.REPORT_VOLUMES, wire.REPORT_MACHINES)


async def unfinished_moves(application: ApplicationClient) -> list[VolumeMove]:
    """Return the moves of its volumes that are under way."""
    own = {name for _, name in await application.objects([names.CLAIM])}
    listed = await application.client.list(moves.RESOURCE, application.namespace)
    return [m for m in listed.objects if m.spec.claimName in own and not moves.is_finished(m)]


async def follow(
    application: ApplicationClient, started: Sequence[VolumeMove], observer: ReplicationObserver
) -> list[ApiError]:
    """Wait until some moves have ended, and return the errors of those that have failed."""

    def show(move: VolumeMove) -> None:
        if move.status.message and not moves.is_finished(move):
            observer.text(f"{move.spec.claimName}: {move.status.message}")

    errors = []
    for move in started:
        try:
            observer.echo(
                (await volume_moves.follow(application.client, move, show)).status.message
            )
        except ApiError as error:
            errors.append(error)
    return errors


async def prepare(
    application: ApplicationClient, observer: ReplicationObserver, *, is_undo: bool
) -> PreparedReplication:
    """Return the plan, or raise what must change first. It changes nothing."""
    spec = (await application.running()).status.spec
    await asyncio.gather(application.check_deployable(), operations.check_idle(application))
    found, usages = await report(application), {}
    if is_undo:
        plan = replication.plan_undo(spec, found)
    elif missing := replication.missing_from_cluster(spec, found):
        head = "the cluster cannot lose a machine yet. An administrator can add what it needs:"
        raise ApiError(Reason.BAD_REQUEST, "\n  ".join((head, *missing)))
    else:
        usages = await _inspect(application, replication.local_claims(spec, found), observer)
        plan = replication.plan(spec, found, usages)
    if plan.errors:
        raise ApiError(Reason.BAD_REQUEST, "\n".join(plan.errors))
    await _enlarge(application, plan.conversions, dry_run=True)
    paused = [each for each in await services.list_all(application) if each.name in plan.paused]
    pods = await services.list_pods(application)
    start_s = max((_start_s(pod) for each in paused for pod in each.pods_among(pods)), default=0)
    graces = {e.name: e.workload.template.spec.terminationGracePeriodSeconds for e in paused}
    pause_s = replication.pause_s(start_s, [*usages.values()])
    slow = {name: grace_s for name, grace_s in graces.items() if grace_s > 2 * pause_s}
    return PreparedReplication(spec, found, plan, is_undo, usages, pause_s, slow)


async def carry_out(
    application: ApplicationClient, prepared: PreparedReplication, observer: ReplicationObserver
) -> None:
    """Carry out a plan, and return when the services with volumes are ready."""
    mark = {names.REPLICATED_ANNOTATION: None if prepared.is_undo else "true"}
    await _annotate(application, APPLICATIONS, application.object_name, mark)
    await _enlarge(application, prepared.plan.conversions)
    await _convert(application, prepared, observer)
    await _colocate(application, prepared.spec)
    deployed = {each.name: each for each in await services.list_all(application)}
    for service in deployed.values():
        if service.claims:  # The moves of an interrupted run may have stopped it.
            await _until_ready(application, service, observer)
    if not prepared.is_undo:
        found = await report(application)
        crowded = replication.crowded(prepared.spec, found)
        for service in {deployed[name].key: deployed[name] for name in crowded}.values():
            await _spread(application, service, found.cluster.nodes, observer)


async def _inspect(
    application: ApplicationClient, wanted: Sequence[str], observer: ReplicationObserver
) -> dict[str, ClaimUsage]:
    """A node goes on with a large volume after it has answered, so this asks until it is done."""
    found: dict[str, ClaimUsage] = {}
    deadline = asyncio.get_running_loop().time() + INSPECTION_S_MAX
    while pending := [name for name in wanted if name not in found]:
        observer.text(f"looking through {pending[0]}")
        client, namespace = application.client, application.namespace
        for usage in await volume_usage.measure(client, namespace, pending, inspect=True):
            if usage.HasField("files"):
                found[usage.claim] = usage
            elif not usage.is_pending or asyncio.get_running_loop().time() > deadline:
                cause = usage.unknown or "its node needs an upgrade"
                raise ApiError(Reason.UNAVAILABLE, f"cannot look through {usage.claim}: {cause}")
    return found


def _start_s(pod: Pod) -> float:
    """Return how long the containers of a pod took to become ready."""
    ready = conditions.condition(pod.status.conditions, "Ready")
    starts = [each.state.running.startedAt.seconds for each in pod.status.containerStatuses]
    if ready is None or ready.status != "True" or not starts:
        return 0
    # It may have been unready for a while long afterwards.
    taken_s: int = ready.lastTransitionTime.seconds - max(starts)
    return taken_s if 0 < taken_s <= descriptions.START_S else 0


async def _enlarge(
    application: ApplicationClient, wanted: Sequence[VolumeConversion], *, dry_run: bool = False
) -> None:
    """The new request is nominal too, so that it is no limit again after an undo."""
    for each in (each for each in wanted if each.size):
        patch = {
            "metadata": {"annotations": {size_limits.NOMINAL_SIZE: each.size}},
            "spec": {"resources": {"requests": {"storage": each.size}}},
        }
        where = claims.CLAIMS, each.claim, application.namespace
        await application.client.patch(*where, "merge", json.dumps(patch).encode(), dry_run=dry_run)


async def _convert(
    application: ApplicationClient, prepared: PreparedReplication, observer: ReplicationObserver
) -> None:
    """Move one claim of each group at a time. The leader decides which others go with it."""
    plan, pending = prepared.plan, [*prepared.plan.conversions]
    while pending:
        firsts = {each.group: each.claim for each in reversed(pending)}
        started = []
        for claim in sorted(firsts.values()):
            spec = await _move_of(application, claim, plan, is_undo=prepared.is_undo)
            started.append(
                await volume_moves.start(application.client, application.namespace, spec)
            )
        errors = await follow(application, started, observer)
        volumes = (await report(application)).volumes
        unmoved = {each.name for each in volumes if each.is_replicated == prepared.is_undo}
        pending = [each for each in pending if each.claim in unmoved]
        if stuck := unmoved.intersection(firsts.values()):
            causes = "\n".join(error.message for error in errors) or f"{min(stuck)} was not moved"
            again = f"holdfast app replicate{' --undo' * prepared.is_undo} {application.flags}"
            raise ApiError(Reason.BAD_REQUEST, f"{causes}\nNo data was lost. To go on: {again}")


async def _move_of(
    application: ApplicationClient, claim: str, plan: ReplicationPlan, *, is_undo: bool
) -> VolumeMoveSpec:
    if not is_undo:
        modes = {each.claim: "ReadWriteMany" for each in plan.conversions if each.is_shared}
        return VolumeMoveSpec(
            claimName=claim, targetStorageClassName=replicated.CLASS, accessModes=modes
        )
    stored = await application.client.get(claims.CLAIMS, claim, application.namespace)
    former = (each for each in claims.former_classes(stored) if each != replicated.CLASS)
    return VolumeMoveSpec(
        claimName=claim,
        targetStorageClassName=next(former, claims.DEFAULT_CLASS),
        targetNode=plan.machine,
        accessModes={claim: "ReadWriteOnce"},
    )


async def _colocate(application: ApplicationClient, spec: ApplicationSpec) -> None:
    """Give the moved claims the peers that the next release would, now that some are shared."""
    live = await application.objects([names.CLAIM])
    peers = placement.peers_of(spec, CompileFacts(application.namespace).with_live(live))
    for volume in spec.volumes:
        if (claim := live.get((names.CLAIM, volume.name))) and claims.former_classes(claim):
            wanted = peers.get(volume.name)
            if wanted != claim.metadata.annotations.get(colocation.ANNOTATION):
                await _annotate(
                    application, claims.CLAIMS, volume.name, {colocation.ANNOTATION: wanted}
                )


async def _annotate(
    application: ApplicationClient, resource: str, name: str, values: Mapping[str, str | None]
) -> None:
    body = json.dumps({"metadata": {"annotations": values}}).encode()
    await application.client.patch(resource, name, application.namespace, "merge", body)


async def _spread(
    application: ApplicationClient,
    service: DeployedService,
    nodes: int,
    observer: ReplicationObserver,
) -> None:
    """Evict one pod after the other, for as long as its replacement lands on a further machine."""
    pods, reached = await _until_ready(application, service, observer), 0
    while (
        reached < len(counts := Counter(pod.spec.nodeName for pod in pods)) < min(nodes, len(pods))
    ):
        reached, fullest = len(counts), counts.most_common(1)[0][0]
        leaving = next(pod.metadata.name for pod in pods if pod.spec.nodeName == fullest)
        target = deletions.DeleteTarget(
            kinds.by_resource("pods"), application.namespace, leaving, seen=True
        )
        options = deletions.BulkDeleteOptions(evicts=True)
        async for _, outcome in deletions.delete(application.client, [target], options):
            if outcome.error is not None:
                raise outcome.error
        pods = await _until_ready(application, service, observer)
    observer.echo(f"{service.name} runs on {', '.join(sorted(counts))}")


async def _until_ready(
    application: ApplicationClient,
    service: DeployedService,
    observer: ReplicationObserver,
) -> list[Pod]:
    """Return the pods of a service once all that it should have are ready."""
    wanted = service.workload.message.spec.replicas if service.is_lasting else 0
    observer.text(f"waiting for {service.name}")
    with contextlib.suppress(TimeoutError):
        changes = services.follow_pods(application)
        async with concurrency.timeout(READY_S_MAX), contextlib.aclosing(changes):
            async for pods in changes:
                active = filter(readiness.pod_active, service.pods_among(pods))
                if len(ready := [*filter(readiness.pod_ready, active)]) >= wanted:
                    return ready
    advice = f"To see why: holdfast app status {application.flags}"
    raise ApiError(
        Reason.NOT_READY, f"{service.name} is not ready after {READY_S_MAX:g} s. {advice}"
    )

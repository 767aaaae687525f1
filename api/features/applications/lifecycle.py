"""Restart, stop, start and scale the services of an application.

These are no releases. They edit the workloads, and releases keep the edits (I20). None of them
gives a volume a second writer, or discards files that only a running pod has.

With a `LifecycleObserver`, a function waits for what is in its way, and takes the services in the
order of their dependencies. Without one, it returns after its writes, or refuses if it would have
to wait before them. Every function raises ApiError.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api import phrases
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications import (
    descriptions,
    handovers,
    image_volumes,
    inventory,
    names,
    objects,
    operations,
    overrides,
    records,
    services,
    stops,
)
from holdfast.api.features.applications.records import ReleasePhase, StepPurpose
from holdfast.api.features.applications.removal import STOP_MARGIN_S
from holdfast.api.objects import completion, readiness
from holdfast.api.rollout import history

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ApplicationSpec,
    )
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.applications.merge import Tree
    from holdfast.api.features.applications.names import ObjectName
    from holdfast.api.features.applications.services import DeployedService


class LifecycleObserver(Protocol):
    """Whoever waits for an operation."""

    @property
    def timeout_s(self) -> float | None:
        """How long to wait for a release that is in the way, or None for no limit."""

    def waiting(self, text: str) -> None:
        """Say what the operation is waiting for."""

    def done(self, line: str) -> None:
        """Say what it has done, such as "web stopped"."""

    async def until_ready(self, changed: Sequence[DeployedService]) -> None:
        """Return when some services are ready. Raises an exception if they fail."""


class _Deployed(NamedTuple):
    """An application at the beginning of an operation."""

    application: ApplicationClient
    spec: ApplicationSpec
    """That of the release in effect."""
    services: Sequence[DeployedService]
    trees: Mapping[ObjectName, Tree]
    """The workloads."""

    def described(self, service: DeployedService) -> ApplicationService | None:
        """Return the description of a service, which one that has left the files may lack."""
        spec, name = self.spec, service.container.name
        found = (s for s in spec.services if descriptions.container_name(spec, s.name) == name)
        return next(found, None)

    def described_replicas(self, service: DeployedService) -> int:
        """Return the number of pods that the description gives to a service."""
        described = self.described(service)
        return 0 if described is None else descriptions.replicas_of(described)

    def usual_replicas(self, service: DeployedService) -> int:
        """Return the pods that a service has, or gets when the whole application starts."""
        tree, message = self.trees[service.key], service.workload.message
        if (count := stops.remembered(tree)) is not None:
            return count
        if not service.is_lasting:
            return int(not stops.is_idle(tree))
        if completion.has_completed(message):
            return 0
        return int(message.spec.replicas or self.described_replicas(service))

    def in_stop_order(self, chosen: Sequence[DeployedService]) -> list[list[DeployedService]]:
        """Return services in groups, each before the groups that it depends on."""
        workloads = [each.workload for each in self.services]
        groups = [{item.reference for item in group} for group in inventory.stop_order(workloads)]
        found = ([s for s in chosen if s.workload.reference in group] for group in groups)
        return [group for group in found if group]


async def restart(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    observer: LifecycleObserver | None = None,
) -> None:
    """Replace the pods of the named services, or of all that run, as a release would."""
    deployed = await _load(application, observer)
    chosen = _choose(deployed, wanted, "restart", kinds=("Deployment",))
    idle = [each.name for each in chosen if stops.is_idle(deployed.trees[each.key])]
    if idle and (wanted or len(idle) == len(chosen)):
        advice = " ".join(("holdfast app start", *(idle if wanted else ()), application.flags))
        raise ApiError(Reason.BAD_REQUEST, f"{idle[0]} is not running. To start it: {advice}")
    chosen = _with_dependents(deployed, [each for each in chosen if each.name not in idle])
    _check_files_are_saved(deployed, chosen)
    _check_dependencies(deployed, chosen, deployed.trees)
    now = datetime.now(UTC)
    patches = {each.key: history.restart_patch(each.workload.message, now) for each in chosen}
    for service in chosen:
        if _must_not_overlap(deployed, service):
            patches[service.key]["spec"]["strategy"] = {"type": "Recreate", "rollingUpdate": None}
    for group in reversed(deployed.in_stop_order(chosen)):
        for key in dict.fromkeys(each.key for each in group):
            await _patch(application, key, patches[key])
        if observer is not None:
            await observer.until_ready(group)
            for service in group:
                observer.done(f"{service.name} restarted")


async def stop(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    observer: LifecycleObserver | None = None,
) -> None:
    """Stop the named services, or all. A scheduled task is suspended, and its run is ended."""
    deployed = await _load(application, observer, only_stops=True)
    chosen = _choose(deployed, wanted, "stop")
    _check_files_are_saved(deployed, chosen)
    counts = {each.key: deployed.usual_replicas(each) for each in chosen}
    await _stop(deployed, chosen, counts, observer)


async def start(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    observer: LifecycleObserver | None = None,
) -> None:
    """Start the named services with those that they need, or all that usually have pods."""
    deployed = await _load(application, observer)
    chosen = _choose(deployed, wanted, "start")
    if not wanted:
        chosen = [each for each in chosen if deployed.usual_replicas(each)]
    if not chosen:
        message = f"no service of the {application.title} is meant to run: name one"
        raise ApiError(Reason.BAD_REQUEST, message)
    chosen = _with_dependencies(deployed, chosen)
    counts = {
        each.key: deployed.usual_replicas(each) or deployed.described_replicas(each) or 1
        for each in chosen
    }
    await _start(deployed, chosen, counts, observer)


async def scale(
    application: ApplicationClient,
    replicas: Mapping[str, int],
    observer: LifecycleObserver | None = None,
) -> None:
    """Give each named service a number of pods. With 0, only its name starts it again."""
    deployed = await _load(application, observer, only_stops=not any(replicas.values()))
    chosen = _choose(deployed, [*replicas], "scale", kinds=("Deployment",))
    counts: dict[ObjectName, int] = {}
    for name, count in replicas.items():
        (service,) = services.select(application, chosen, [name])
        if counts.setdefault(service.key, count) != count:
            message = f"{name} shares its pods with a service that is given another number"
            raise ApiError(Reason.BAD_REQUEST, message)
        _check_may_share(deployed, service, count)
    stopping = [each for each in chosen if not counts[each.key]]
    running = [each for each in chosen if counts[each.key]]
    _check_files_are_saved(deployed, stopping)
    await _check_no_autoscaler(application, running)
    after = dict(deployed.trees)
    after |= {each.key: stops.stopped(after[each.key], 0) for each in stopping}
    after |= {each.key: stops.started(after[each.key], counts[each.key]) for each in running}
    growing = [each for each in running if counts[each.key] > each.workload.message.spec.replicas]
    _check_dependencies(deployed, growing, after)
    await _stop(deployed, stopping, counts, observer)
    await _start(deployed, running, counts, observer)


async def _load(
    application: ApplicationClient, observer: LifecycleObserver | None, *, only_stops: bool = False
) -> _Deployed:
    """Return the application once no release or restore would undo or disturb the operation."""
    await application.running()
    await operations.check_no_restore(application)
    busy = None
    with contextlib.suppress(TimeoutError):
        timeout_s = None if observer is None else observer.timeout_s
        async with asyncio.timeout(timeout_s), contextlib.aclosing(application.follow()) as changes:
            async for releases in changes:
                busy = next((r for r in releases if _is_in_the_way(r, only_stops=only_stops)), None)
                if busy is None or observer is None:
                    break
                observer.waiting(f"waiting for release {busy.status.number}")
    if busy is not None:
        advice = f"holdfast app releases {application.flags}"
        raise ApiError(Reason.CONFLICT, f"release {busy.status.number} has not finished: {advice}")
    spec, live = (
        (await application.running()).status.spec,
        await application.objects(names.WORKLOADS),
    )
    deployed = services.services_in(application, live)
    return _Deployed(application, spec, deployed, objects.trees_of(live))


def _is_in_the_way(release: ApplicationRelease, *, only_stops: bool) -> bool:
    """A release that hands a volume over decides itself when its writers stop and start."""
    status = release.status
    if status.phase not in (ReleasePhase.RELEASING, ReleasePhase.ROLLING_BACK):
        return False
    if any(step.purpose == StepPurpose.STOP for step in status.steps):
        return True
    return records.is_busy(release) and not only_stops


def _choose(
    deployed: _Deployed,
    wanted: Sequence[str],
    verb: str,
    kinds: Sequence[str] = ("Deployment", "CronJob"),
) -> list[DeployedService]:
    """Return the named services, which must have workloads of these kinds, or all that have."""
    application = deployed.application
    selected = services.select(application, deployed.services, wanted)
    chosen = [each for each in selected if each.workload.kind in kinds]
    for service in (each for each in selected if each not in chosen and (wanted or not chosen)):
        is_task = service.workload.kind == "CronJob"
        nature = "runs on a schedule" if is_task else "runs once in each deploy"
        advice = f"run-task {service.name}" if is_task else f"run --service {service.name}"
        raise ApiError(
            Reason.BAD_REQUEST,
            f"cannot {verb} {service.name}, which {nature}."
            f" To run it now: holdfast app {advice} {application.flags}",
        )
    keys = {each.key: each.name for each in chosen}
    for mate in (each for each in deployed.services if each.key in keys and each not in chosen):
        message = f"{keys[mate.key]} and {mate.name} share a network, and so a pod: name both"
        raise ApiError(Reason.BAD_REQUEST, message)
    return chosen


def _with_dependencies(
    deployed: _Deployed, chosen: Sequence[DeployedService]
) -> list[DeployedService]:
    """Add the services that do not run, and without which the chosen ones would not start."""
    keys = [each.key for each in chosen]
    for key in keys:  # It grows.
        keys += (
            other
            for other in stops.dependencies_of(deployed.trees[key])
            if other not in keys and other in deployed.trees
        )
    return [
        each
        for each in deployed.services
        if each in chosen
        or (
            each.key in keys
            and stops.is_idle(deployed.trees[each.key])
            and not completion.has_completed(each.workload.message)
        )
    ]


def _with_dependents(
    deployed: _Deployed, chosen: Sequence[DeployedService]
) -> list[DeployedService]:
    """Add the running services whose `depends_on` says that they restart with a chosen one."""
    restarting = {described.name for each in chosen if (described := deployed.described(each))}
    keys = {each.key for each in chosen} | {
        each.key
        for each in deployed.services
        if each.is_lasting and each.workload.message.spec.replicas
        if (described := deployed.described(each)) is not None
        if any(item.restart and item.name in restarting for item in described.dependsOn)
    }
    return [each for each in deployed.services if each.key in keys]


def _must_not_overlap(deployed: _Deployed, service: DeployedService) -> bool:
    """Return whether a Deployment would let two pods write to a volume that has one writer.

    That is so if the volume was added by hand, or if an earlier version has made the Deployment.
    """
    tree, described = deployed.trees[service.key], deployed.described(service)
    is_allowed = described is not None and described.update.order == descriptions.START_FIRST
    replicas = max(service.workload.message.spec.replicas, deployed.described_replicas(service))
    if is_allowed or replicas > 1 or handovers.needs_sole_use(tree):
        return False
    others = (
        each
        for key, each in deployed.trees.items()
        if key[0] == "Deployment" and key != service.key
    )
    return bool(handovers.written_volumes(tree).difference(*map(handovers.written_volumes, others)))


def _check_may_share(deployed: _Deployed, service: DeployedService, count: int) -> None:
    """Refuse a second pod on a volume, unless the description shows that the program can share."""
    tree, described = deployed.trees[service.key], deployed.described(service)
    written, replicas = handovers.written_volumes(tree), service.workload.message.spec.replicas
    if count <= 1 or not written or max(replicas, deployed.usual_replicas(service)) > 1:
        return
    if described is not None:
        if (
            descriptions.replicas_of(described) > 1
            or described.update.order == descriptions.START_FIRST
        ):
            return
        sole = descriptions.sole_writers(deployed.spec).values()
        is_store = overrides.is_database(deployed.spec, described) and not described.http.hosts
        is_sole = descriptions.pod_of(described) in sole or _must_not_overlap(deployed, service)
        if not (is_store or is_sole):
            return
    way = f"deploy it with `deploy: {{replicas: {count}}}` in the Compose file"
    if deployed.application.is_site:
        way = "deploy it with --update-order start-first, and scale it then"
    raise ApiError(
        Reason.BAD_REQUEST,
        f"a second pod of {service.name} would write to the volume {min(written)} too, which"
        f" destroys a database. If its program can share those files, {way}",
    )


def _check_files_are_saved(deployed: _Deployed, chosen: Sequence[DeployedService]) -> None:
    spec = deployed.spec
    unsaved = image_volumes.assign(spec, spec, deployed.trees, (), allows_detach=False).unsaved
    for service in chosen:
        if (described := deployed.described(service)) and (paths := unsaved.get(described.name)):
            raise ApiError(
                Reason.BAD_REQUEST,
                f"only the running pod of {service.name} has its files in {', '.join(paths)}. Save"
                f" them with `holdfast app cp {service.name}:{paths[0]} saved"
                f" {deployed.application.flags}`. Then deploy with --allow-detach, which gives the"
                " service a volume there, and copy them back",
            )


def _check_dependencies(
    deployed: _Deployed, starting: Sequence[DeployedService], trees: Mapping[ObjectName, Tree]
) -> None:
    keys, flags = [each.key for each in starting], deployed.application.flags
    if problem := next(stops.unmet_dependencies(keys, trees, flags), ""):
        raise ApiError(Reason.BAD_REQUEST, problem)


async def _check_no_autoscaler(
    application: ApplicationClient, chosen: Sequence[DeployedService]
) -> None:
    scaled = {each.key: each.name for each in chosen}
    resource, autoscalers = "horizontalpodautoscalers.autoscaling", []
    with tolerating(Reason.FORBIDDEN):
        autoscalers = (await application.client.list(resource, application.namespace)).objects
    for autoscaler in autoscalers:
        target = autoscaler.spec.scaleTargetRef
        if name := scaled.get((target.kind, target.name)):
            edit = f"holdfast edit hpa/{autoscaler.metadata.name} {application.namespace_flags}"
            message = f"an autoscaler decides how many pods {name} has. To change its range: {edit}"
            raise ApiError(Reason.CONFLICT, message)


async def _stop(
    deployed: _Deployed,
    chosen: Sequence[DeployedService],
    counts: Mapping[ObjectName, int],
    observer: LifecycleObserver | None,
) -> None:
    """Stop services, which remember `counts`. A node that is down does not spare the later ones."""
    application, unstopped = deployed.application, []
    for group in deployed.in_stop_order(chosen):
        for key, service in {each.key: each for each in group}.items():
            await _write(application, key, stops.stopped(deployed.trees[key], counts[key]))
            if not service.is_lasting:
                await _end_runs(application, service)
        if observer is not None:
            remaining = await _wait_for_no_pods(application, group, observer)
            unstopped += remaining
            for service in (each for each in group if each.name not in remaining):
                observer.done(f"{service.name} stopped")
    if unstopped:
        raise _still_stopping(application, unstopped)


async def _start(
    deployed: _Deployed,
    chosen: Sequence[DeployedService],
    counts: Mapping[ObjectName, int],
    observer: LifecycleObserver | None,
) -> None:
    """Give services `counts` pods, each after those that it depends on."""
    application, trees = deployed.application, deployed.trees
    idle = [each for each in chosen if stops.is_idle(trees[each.key])]
    # A Deployment that is scaled up does not wait for the pods that it is still stopping.
    writers = [
        each for each in idle if each.is_lasting and handovers.written_volumes(trees[each.key])
    ]
    if writers and (unstopped := await _wait_for_no_pods(application, writers, observer)):
        raise _still_stopping(application, unstopped)
    for group in reversed(deployed.in_stop_order(chosen)):
        for key in dict.fromkeys(each.key for each in group):
            await _write(application, key, stops.started(trees[key], counts[key]))
        if observer is not None:
            await observer.until_ready([each for each in group if each.is_lasting])
            for service in group:
                observer.done(
                    _describe_start(service, counts[service.key], was_idle=service in idle)
                )


def _describe_start(service: DeployedService, count: int, *, was_idle: bool) -> str:
    if not service.is_lasting:
        return f"{service.name} runs on its schedule"
    pods = phrases.format_count(count, "pod")
    return f"{service.name} {'started' if was_idle else 'runs'} with {pods}"


async def _end_runs(application: ApplicationClient, task: DeployedService) -> None:
    client, namespace = application.client, application.namespace
    for job in await operations.runs_of(application, task.workload.message):
        if not operations.has_ended(job):
            with tolerating(Reason.NOT_FOUND):
                await client.delete(
                    "jobs.batch", job.metadata.name, namespace, uid=job.metadata.uid
                )


async def _wait_for_no_pods(
    application: ApplicationClient,
    awaited: Sequence[DeployedService],
    observer: LifecycleObserver | None,
) -> list[str]:
    """Return the services that still have pods in the end, or at once without an observer."""
    grace_s = max(each.workload.template.spec.terminationGracePeriodSeconds for each in awaited)
    remaining, changes = [each.name for each in awaited], services.follow_pods(application)
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(grace_s + STOP_MARGIN_S), contextlib.aclosing(changes):
            async for pods in changes:
                unfinished = [pod for pod in pods if not readiness.pod_finished(pod)]
                remaining = [each.name for each in awaited if each.pods_among(unfinished)]
                if not remaining or observer is None:
                    break
                observer.waiting(f"waiting for {', '.join(remaining)} to stop")
    return remaining


def _still_stopping(application: ApplicationClient, unstopped: Sequence[str]) -> ApiError:
    advice = f"To see why: holdfast why {application.namespace_flags}"
    return ApiError(Reason.CONFLICT, f"{', '.join(unstopped)} has not stopped yet. {advice}")


async def _write(application: ApplicationClient, key: ObjectName, workload: Tree) -> None:
    """Write the fields of a workload that `stops` changes."""
    field = "suspend" if key[0] == "CronJob" else "replicas"
    mark = {stops.STOPPED: objects.annotations_of(workload).get(stops.STOPPED)}
    patch = {"metadata": {"annotations": mark}, "spec": {field: workload["spec"][field]}}
    await _patch(application, key, patch)


async def _patch(application: ApplicationClient, key: ObjectName, patch: Tree) -> None:
    resource, body = records.resource_of(key[0]), json.dumps(patch).encode()
    await application.client.patch(resource, key[1], application.namespace, "merge", body)

"""Restart, stop, start and scale the services of an application.

These are no releases. They edit the workloads, and releases keep the edits (I20). None of them
gives a volume a second writer, or discards files that only a running pod has. A project's services
find the files outside their volumes again after a restart or a stop, as they do in Docker.

With a `LifecycleObserver`, a function waits for what is in its way, and takes the services in the
order of their dependencies. Without one, it returns after its writes, or refuses if it would have
to wait before them. Every function raises ApiError.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import grace_periods, readiness, run_states, slots
from holdfast.api.objects.labels import RESTARTED_AT
from holdfast.applications.model import (
    descriptions,
    handovers,
    image_volumes,
    inventory,
    names,
    objects,
    records,
    sole_writers,
    stops,
)
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.applications.model.service_workloads import has_ended
from holdfast.applications.operations import operations, services, stand_ins
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ApplicationSpec,
    )
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService


class LifecycleEvent(StrEnum):
    """What happens to a service."""

    STOPPING = "Stopping"
    STOPPED = "Stopped"
    STARTING = "Starting"
    STARTED = "Started"
    RESTARTING = "Restarting"
    RESTARTED = "Restarted"


class LifecycleOptions(NamedTuple):
    """How `holdfast compose` departs from the defaults."""

    like_docker: bool = False
    """Whether jobs are stopped and run again too. A restart then starts what does not run,
    and restarts all other containers at once, inside their pods."""
    grace_s: int | None = None
    """How long the pods may take to stop, instead of their own grace period. With 0, they are
    killed."""
    with_dependents: bool = True
    """Whether a restart includes the services whose `depends_on` asks for that."""
    discards_files: bool = False
    """Whether the pods that a restart replaces start from their image again."""

    def kinds(self, *usual: str) -> tuple[str, ...]:
        """Return the kinds of workloads to which an operation applies."""
        return (*usual, "Job") if self.like_docker else usual


_DEFAULTS = LifecycleOptions()


class LifecycleObserver(Protocol):
    """Whoever waits for an operation."""

    @property
    def timeout_s(self) -> float | None:
        """How long to wait for a release that is in the way, or None for no limit."""

    def waiting(self, text: str) -> None:
        """Say what the operation is waiting for."""

    def report(self, event: LifecycleEvent, service: DeployedService, replicas: int) -> None:
        """Say what happens to this many pods of a service, which is as it was at the beginning."""

    async def until_ready(self, changed: Sequence[DeployedService]) -> None:
        """Return when the services that depend on these may start, or raise an exception."""


class _Deployed(NamedTuple):
    """An application at the beginning of an operation."""

    application: ApplicationClient
    spec: ApplicationSpec
    """That of the release in effect."""
    services: Sequence[DeployedService]
    trees: Mapping[ObjectName, Tree]
    """The workloads."""
    observer: LifecycleObserver | None
    options: LifecycleOptions
    layout: run_states.StateLayout

    def started(self, key: ObjectName, replicas: int) -> Tree:
        """Return a workload as it is after a start with this number of pods."""
        return stops.started(self.trees[key], replicas, self.layout)

    def stopped(self, key: ObjectName, replicas: int) -> Tree:
        """Return a workload as it is after a stop, which remembers this number of pods."""
        return stops.stopped(self.trees[key], replicas, self.layout)

    def report(
        self,
        event: LifecycleEvent,
        group: Iterable[DeployedService],
        counts: Mapping[ObjectName, int],
    ) -> None:
        """Pass an event of some services to the observer, if there is one."""
        if self.observer is not None:
            for service in group:
                self.observer.report(event, service, counts[service.key])

    def replicas_on_start(self, service: DeployedService) -> int:
        """Return the pods that a service has once it is started by name."""
        return self.usual_replicas(service) or self.described_replicas(service) or 1

    def described(self, service: DeployedService) -> ApplicationService | None:
        """Return the description of a service, which one that has left the files may lack."""
        spec, name = self.spec, service.container.name
        found = (s for s in spec.services if descriptions.container_name(spec, s.name) == name)
        return next(found, None)

    def described_replicas(self, service: DeployedService) -> int:
        """Return the number of pods that the description gives to a service."""
        described = self.described(service)
        return 0 if described is None else descriptions.replicas_of(described)

    def has_finished(self, service: DeployedService) -> bool:
        """Return whether all pods of a service have ended by themselves, with success."""
        return service.is_lasting and run_states.has_completed(service.workload.message)

    def usual_replicas(self, service: DeployedService) -> int:
        """Return the pods that a service has, or gets when the whole application starts."""
        tree, message = self.trees[service.key], service.workload.message
        if (count := stops.remembered(tree)) is not None:
            return count
        if not service.is_lasting:
            return int(not stops.is_idle(tree))
        if self.has_finished(service):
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
    options: LifecycleOptions = _DEFAULTS,
) -> None:
    """Restart the named services, or all that run. One that starts first keeps serving.

    That one keeps its files only with an observer, because it takes several steps.
    """
    deployed = await _load(application, observer, options)
    kinds = options.kinds("Deployment")
    chosen = _choose(deployed, wanted, "restart", kinds, needs_whole_pods=not options.like_docker)
    idle = [each for each in chosen if each.is_idle]
    if not options.like_docker:
        if idle and (wanted or len(idle) == len(chosen)):
            named = (each.name for each in idle if wanted)
            advice = " ".join(("holdfast app start", *named, application.flags))
            message = f"{idle[0].name} is not running. To start it: {advice}"
            raise ApiError(Reason.BAD_REQUEST, message)
        chosen = [each for each in chosen if each not in idle]
    if options.with_dependents:
        chosen = _with_dependents(deployed, chosen)
    idle = [each for each in chosen if each.is_idle]
    replaced = [each for each in chosen if each.is_lasting and each not in idle]
    counts = {each.key: deployed.replicas_on_start(each) for each in chosen}
    _check_files_are_saved(deployed, replaced)
    started = {each.key: deployed.started(each.key, counts[each.key]) for each in idle}
    _check_dependencies(deployed, replaced, {**deployed.trees, **started})
    await _wait_for_previous_writers(deployed, idle)
    now = datetime.now(UTC)
    for group in reversed(deployed.in_stop_order(chosen)):
        deployed.report(LifecycleEvent.RESTARTING, group, counts)
        await set_grace_period(application, group, options.grace_s)
        in_place = _restart_at_once if options.like_docker else _restart_in_turn
        done = await in_place(deployed, [each for each in group if each in replaced])
        if options.like_docker:
            deployed.report(LifecycleEvent.STARTED, done, counts)
        for key, service in {each.key: each for each in group if each not in done}.items():
            if service in replaced:
                await _patch(application, key, _replacement_patch(deployed, service, now))
            elif service.is_lasting:
                await _write(application, key, started[key])
            else:
                await _run_again(deployed, service)
        if observer is not None:
            await observer.until_ready(group)
        deployed.report(LifecycleEvent.RESTARTED, group, counts)


def _replacement_patch(deployed: _Deployed, service: DeployedService, now: datetime) -> Tree:
    """Return the patch that replaces the pods. Those that stop first hand their files on."""
    from holdfast.api.rollout import history

    discards_files = deployed.options.discards_files or not deployed.application.layout.keeps_files
    mark = RESTARTED_AT if discards_files else run_states.RESTARTED_AT
    patch = history.restart_patch(service.workload.message, now, mark)
    if sole_writers.must_not_overlap(deployed.spec, service.key, deployed.trees):
        patch["spec"]["strategy"] = {"type": "Recreate", "rollingUpdate": None}
    return patch


async def _restart_in_turn(
    deployed: _Deployed, group: Sequence[DeployedService]
) -> list[DeployedService]:
    """Restart the services that start first, pod by pod, and return those that need no new pods."""
    from holdfast.applications.operations import container_restarts

    application, observer = deployed.application, deployed.observer
    if observer is None or not application.layout.keeps_files:
        return []
    pods = await services.list_pods(application)
    targets = [
        (each, running)
        for each in group
        if not handovers.needs_sole_use(deployed.trees[each.key])
        if not sole_writers.must_not_overlap(deployed.spec, each.key, deployed.trees)
        if (running := container_restarts.running_pods(each, pods))
    ]
    tried = [each for each, _ in targets]
    serving = [each for each, running in targets if all(map(readiness.pod_ready, running))]
    async with stand_ins.added(application, serving):
        await observer.until_ready(serving)
        observer.waiting(f"restarting {', '.join(each.name for each in group)}")
        results = await container_restarts.restart_in_turn(application, targets, observer.timeout_s)
    restarted = [each for each, is_done in zip(tried, results, strict=True) if is_done]
    broken = {each.key for each in group if each not in restarted}
    return [each for each in restarted if each.key not in broken]


async def _restart_at_once(
    deployed: _Deployed, group: Sequence[DeployedService]
) -> list[DeployedService]:
    """Restart services inside their pods, and return those that need no new ones."""
    from holdfast.applications.operations import container_restarts

    application, grace_s = deployed.application, deployed.options.grace_s
    if not group:
        return []
    pods = await services.list_pods(application)
    running = {each.name: container_restarts.running_pods(each, pods) for each in group}
    broken = {each.key for each in group if not running[each.name]}
    tried = [each for each in group if each.key not in broken]
    try:
        results = await container_restarts.restart(
            application, [(each, running[each.name]) for each in tried]
        )
    finally:
        if grace_s is not None:
            await _annotate_grace_period(application, tried, None)
    broken.update(each.key for each, is_done in zip(tried, results, strict=True) if not is_done)
    await set_grace_period(application, [each for each in tried if each.key in broken], grace_s)
    return [each for each in tried if each.key not in broken]


async def stop(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    observer: LifecycleObserver | None = None,
    options: LifecycleOptions = _DEFAULTS,
) -> None:
    """Stop the named services, or all. A scheduled task is suspended, and its run is ended.

    A service that has finished is marked only if it is named, so the next release runs it as usual.
    """
    deployed = await _load(application, observer, options, only_stops=True)
    chosen = _choose(deployed, wanted, "stop", options.kinds("Deployment", "CronJob"))
    finished = [each for each in chosen if deployed.has_finished(each)]
    chosen = [each for each in chosen if wanted or each not in finished]
    _check_files_are_saved(deployed, chosen)
    counts = {each.key: deployed.usual_replicas(each) for each in chosen}
    counts |= {each.key: deployed.replicas_on_start(each) for each in finished}
    await _stop(deployed, chosen, counts, keeps_files=application.layout.keeps_files)


async def start(
    application: ApplicationClient,
    wanted: Sequence[str] = (),
    observer: LifecycleObserver | None = None,
    options: LifecycleOptions = _DEFAULTS,
) -> None:
    """Start the named services with those that they need, or all that usually have pods."""
    deployed = await _load(application, observer, options)
    chosen = _choose(deployed, wanted, "start", options.kinds("Deployment", "CronJob"))
    if not wanted:
        chosen = [each for each in chosen if deployed.usual_replicas(each)]
    if not chosen:
        message = f"no service of the {application.title} is meant to run: name one"
        raise ApiError(Reason.BAD_REQUEST, message)
    chosen = _with_dependencies(deployed, chosen)
    await _start(deployed, chosen, {each.key: deployed.replicas_on_start(each) for each in chosen})


async def scale(
    application: ApplicationClient,
    replicas: Mapping[str, int],
    observer: LifecycleObserver | None = None,
) -> None:
    """Give each named service a number of pods. With 0, only its name starts it again."""
    deployed = await _load(application, observer, only_stops=not any(replicas.values()))
    chosen = _choose(deployed, [*replicas], "scale", ("Deployment",))
    counts: dict[ObjectName, int] = {}
    for name, count in replicas.items():
        (service,) = services.select(application, chosen, [name])
        if counts.setdefault(service.key, count) != count:
            message = f"{name} shares its pods with a service that is given another number"
            raise ApiError(Reason.BAD_REQUEST, message)
    stopping = [each for each in chosen if not counts[each.key]]
    running = [each for each in chosen if counts[each.key]]
    for service in (each for each in running if slots.is_per_node(each.workload.template)):
        advice = "Change its placement.constraints, or stop and start it"
        raise ApiError(Reason.BAD_REQUEST, f"{service.name} has one pod on each node. {advice}")
    _check_files_are_saved(deployed, stopping)
    await _check_no_autoscaler(application, running)
    after = dict(deployed.trees)
    after |= {each.key: deployed.stopped(each.key, 0) for each in stopping}
    after |= {each.key: deployed.started(each.key, counts[each.key]) for each in running}
    growing = [each for each in running if counts[each.key] > each.workload.message.spec.replicas]
    _check_dependencies(deployed, growing, after)
    for key in dict.fromkeys(each.key for each in growing):  # A refusal must change nothing.
        await _write(application, key, after[key], dry_run=True)
    await _stop(deployed, stopping, counts, keeps_files=False)
    await _start(deployed, running, counts)


async def set_grace_period(
    application: ApplicationClient, chosen: Sequence[DeployedService], grace_s: int | None
) -> None:
    """Say how long the present pods of some services may take to stop, unless that is None.

    Call it right before the write that ends them, because the pods keep the setting.
    """
    if grace_s is not None:
        await _annotate_grace_period(application, chosen, str(grace_s))


async def _annotate_grace_period(
    application: ApplicationClient, chosen: Sequence[DeployedService], value: str | None
) -> None:
    pods = [pod for pod in await services.list_pods(application) if readiness.pod_active(pod)]
    patch = {"metadata": {"annotations": {grace_periods.GRACE_PERIOD: value}}}
    client, body = application.client, json.dumps(patch).encode()
    for name in {pod.metadata.name for each in chosen for pod in each.pods_among(pods)}:
        with tolerating(Reason.NOT_FOUND):
            await client.patch("pods", name, application.namespace, "merge", body)


async def _load(
    application: ApplicationClient,
    observer: LifecycleObserver | None,
    options: LifecycleOptions = _DEFAULTS,
    *,
    only_stops: bool = False,
) -> _Deployed:
    """Return the application once no release or restore would undo or disturb the operation."""
    await application.running()
    await operations.check_no_restore(application)
    busy = None
    with contextlib.suppress(TimeoutError):
        timeout_s = None if observer is None else observer.timeout_s
        async with (
            concurrency.timeout(timeout_s),
            contextlib.aclosing(application.follow()) as changes,
        ):
            async for releases in changes:
                busy = next((r for r in releases if _is_in_the_way(r, only_stops=only_stops)), None)
                if busy is None or observer is None:
                    break
                observer.waiting(f"waiting for release {busy.status.number}")
    if busy is not None:
        advice = f"holdfast app releases {application.flags}"
        raise ApiError(Reason.CONFLICT, f"release {busy.status.number} has not finished: {advice}")
    spec = (await application.running()).status.spec
    live, cluster = await asyncio.gather(
        application.objects(names.WORKLOADS), application.client.status()
    )
    deployed = services.services_in(application, live)
    layout = run_states.workload_layout(cluster.format)
    return _Deployed(application, spec, deployed, objects.trees_of(live), observer, options, layout)


def _is_in_the_way(release: ApplicationRelease, *, only_stops: bool) -> bool:
    """Return whether an operation must wait for a release.

    A release that hands a volume over decides itself when its writers stop and start.
    """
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
    kinds: Sequence[str],
    *,
    needs_whole_pods: bool = True,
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
    keys = {each.key: each.name for each in chosen if needs_whole_pods}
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
            and not run_states.has_completed(each.workload.message)
        )
    ]


def _with_dependents(
    deployed: _Deployed, chosen: Sequence[DeployedService]
) -> list[DeployedService]:
    """Add the services whose `depends_on` says that they restart with a chosen one."""

    def can_restart(service: DeployedService) -> bool:
        if deployed.options.like_docker:  # That includes a container that has exited.
            is_scheduled = service.workload.kind == "CronJob"
            return not is_scheduled and stops.remembered(deployed.trees[service.key]) != 0
        return bool(service.is_lasting and service.workload.message.spec.replicas)

    restarting = {described.name for each in chosen if (described := deployed.described(each))}
    found = [*chosen] + [
        each
        for each in filter(can_restart, deployed.services)
        if (described := deployed.described(each)) is not None
        if any(item.restart and item.name in restarting for item in described.dependsOn)
    ]
    if deployed.options.like_docker:  # It restarts containers, and not their whole pods.
        return [each for each in deployed.services if each in found]
    keys = {each.key for each in found}
    return [each for each in deployed.services if each.key in keys]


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
    *,
    keeps_files: bool,
) -> None:
    """Stop services, which remember `counts`. A node that is down does not spare the later ones."""
    application, unstopped = deployed.application, []
    for group in deployed.in_stop_order(chosen):
        deployed.report(LifecycleEvent.STOPPING, group, counts)
        await set_grace_period(application, group, deployed.options.grace_s)
        for key, service in {each.key: each for each in group}.items():
            tree = deployed.stopped(key, counts[key])
            if keeps_files and service.is_lasting:
                tree = stops.after(tree, run_states.RunEvent.KEEP_PODS, deployed.layout)
            await _write(application, key, tree)
            if key[0] == "CronJob":
                await _end_runs(application, service)
        if deployed.observer is not None:
            remaining = await _wait_for_no_pods(deployed, group)
            unstopped += remaining
            stopped = (each for each in group if each.name not in remaining)
            deployed.report(LifecycleEvent.STOPPED, stopped, counts)
    if unstopped:
        raise _still_stopping(application, unstopped)


async def _start(
    deployed: _Deployed, chosen: Sequence[DeployedService], counts: Mapping[ObjectName, int]
) -> None:
    """Give services `counts` pods, each after those that it depends on."""
    application = deployed.application
    idle = [each for each in chosen if each.is_idle]
    await _wait_for_previous_writers(deployed, idle)
    for group in reversed(deployed.in_stop_order(chosen)):
        deployed.report(LifecycleEvent.STARTING, group, counts)
        for key, service in {each.key: each for each in group}.items():
            if key[0] != "Job":
                await _write(application, key, deployed.started(key, counts[key]))
            elif service in idle:
                await _run_again(deployed, service)
        if deployed.observer is not None:
            awaited = [each for each in group if each.workload.kind != "CronJob"]
            await deployed.observer.until_ready(awaited)
        deployed.report(LifecycleEvent.STARTED, group, counts)


async def _wait_for_previous_writers(deployed: _Deployed, idle: Sequence[DeployedService]) -> None:
    """Wait until the services that write to volumes have no pods left.

    A Deployment that is scaled up does not wait for the pods that it is still stopping.
    """
    writers = [
        each
        for each in idle
        if each.is_lasting and handovers.written_volumes(deployed.trees[each.key])
    ]
    if writers and (unstopped := await _wait_for_no_pods(deployed, writers)):
        raise _still_stopping(deployed.application, unstopped)


async def _run_again(deployed: _Deployed, service: DeployedService) -> None:
    """Replace a Job with one like it, once the pods of the earlier one have stopped."""
    from holdfast.applications.operations.removal import wait_until_gone

    application, metadata = deployed.application, service.workload.message.metadata
    client, namespace = application.client, application.namespace
    job = objects.message_of(deployed.started(service.key, 1))
    job.spec.ClearField("selector")  # It has the UID of the earlier Job.
    for label in ("controller-uid", "batch.kubernetes.io/controller-uid"):
        job.spec.template.metadata.labels.pop(label, None)
    with tolerating(Reason.ALREADY_EXISTS):  # A Job that is refused must not cost the earlier one.
        await client.create("jobs.batch", job, namespace, dry_run=True)
    if not service.is_idle:
        await _write(application, service.key, deployed.stopped(service.key, 1))
    if unstopped := await _wait_for_no_pods(deployed, [service]):
        raise _still_stopping(application, unstopped)
    keeps_files = run_states.CONFIG_HASH in job.spec.template.metadata.annotations
    propagation = "Orphan" if keeps_files else "Background"
    await client.delete(
        "jobs.batch", metadata.name, namespace, uid=metadata.uid, propagation=propagation
    )
    await wait_until_gone(application, "jobs.batch", metadata.name)
    await client.create("jobs.batch", job, namespace)


async def _end_runs(application: ApplicationClient, task: DeployedService) -> None:
    client, namespace = application.client, application.namespace
    for job in await operations.runs_of(application, task.workload.message):
        if not has_ended(job):
            with tolerating(Reason.NOT_FOUND):
                await client.delete(
                    "jobs.batch", job.metadata.name, namespace, uid=job.metadata.uid
                )


async def _wait_for_no_pods(deployed: _Deployed, awaited: Sequence[DeployedService]) -> list[str]:
    """Return the services that still have pods in the end, or at once without an observer."""
    from holdfast.applications.operations.removal import STOP_MARGIN_S

    application, observer = deployed.application, deployed.observer
    grace_s = max(each.workload.template.spec.terminationGracePeriodSeconds for each in awaited)
    grace_s = max(grace_s, deployed.options.grace_s or 0)
    remaining, changes = [each.name for each in awaited], services.follow_pods(application)
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(grace_s + STOP_MARGIN_S), contextlib.aclosing(changes):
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


async def _write(
    application: ApplicationClient, key: ObjectName, workload: Tree, *, dry_run: bool = False
) -> None:
    """Write the fields of a workload that `stops` changes."""
    await _patch(application, key, stops.patch_of(workload), dry_run=dry_run)


async def _patch(
    application: ApplicationClient, key: ObjectName, patch: Tree, *, dry_run: bool = False
) -> None:
    where = records.resource_of(key[0]), key[1], application.namespace
    await application.client.patch(*where, "merge", json.dumps(patch).encode(), dry_run=dry_run)

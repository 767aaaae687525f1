"""Release a project's services and wait for their start, for `compose up`, `create` and `run`."""

from __future__ import annotations

import asyncio
import os
import shlex
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.commands.compose import snapshots, starts
from holdfast.applications.commands.images import progress
from holdfast.applications.commands.projects import project_lookup, targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.releases import follower, following, preparation, startup
from holdfast.applications.commands.releases.release_flags import ChangeOptions
from holdfast.applications.compose import loader
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model import descriptions, names, roles
from holdfast.applications.model.records import ServiceAction
from holdfast.applications.operations import client as applications
from holdfast.cli import confirmation
from holdfast.cli.apply import waiting
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import WarningPrinter

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot, ProjectWatch
    from holdfast.applications.commands.releases.following import ReleaseOutcome
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.model.requests import ReleaseRequest
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer
    from holdfast.applications.operations.services import DeployedService

START_S_MIN = 30.0
"""How long a container may take to start, however little time its health check gets."""
IDLE_FACTOR = 3
"""How many times as long as it has taken to evaluate a snapshot the next one waits."""
ROUND_S = 1.0
"""How often to ask why a service is still waiting."""


@dataclass(frozen=True, slots=True)
class UpOptions:
    """What a command was told about its release. The lists have the names of services."""

    timeout_s: float | None = 300.0
    remove_orphans: bool = False
    allow_detach: bool = False
    allow_host_removal: bool = False
    force_conflicts: bool = False
    recreated: Sequence[str] = ()
    """They get new pods even if nothing has changed."""
    no_recreate: bool = False
    """Whether the services that exist are only started and scaled."""
    renewed: Sequence[str] = ()
    """They get new anonymous volumes."""
    yes: bool = False
    scale: Mapping[str, int] = field(default_factory=dict)
    grace_s: int | None = None
    """How long the pods that are replaced may take to stop."""
    no_start: bool = False
    dormant: Sequence[str] = ()
    """They are only written, so that `run` can make a pod of them."""
    prints_plan: bool = True
    dry_run: bool = False


class Launch(NamedTuple):
    """A release whose objects are written, and whose services are starting."""

    application: ApplicationClient
    before: ProjectSnapshot
    services: Sequence[str]
    spec: ApplicationSpec
    outcome: ReleaseOutcome | None
    """It is None if --no-recreate has left nothing to release."""


async def create_and_start(
    cluster: ApplicationClient,
    project: ComposeProject,
    selected: Sequence[str],
    building: startup.ProjectBuildOptions,
    options: UpOptions,
    *,
    wait: bool = False,
) -> None:
    """Do what `up -d` does, or `up --wait`. Raises ApiError, or exits after it has said why."""
    launch = await release(cluster, project, selected, building, options)
    async with snapshots.watching(launch.application) as watch:
        await wait_for_start(launch, watch, options.timeout_s, awaits_health=wait)


async def release(
    cluster: ApplicationClient,
    project: ComposeProject,
    selected: Sequence[str],
    building: startup.ProjectBuildOptions,
    options: UpOptions,
) -> Launch:
    """Build and write the selected services. A dry run exits instead of writing."""
    await _check_no_override(cluster, project)
    scaled = project.scaled(options.scale)
    scaled.check_container_names([name for name in selected if name not in options.dormant])
    building = (
        replace(building, report_push=None, prints_plan=True) if options.dry_run else building
    )
    warn = WarningPrinter().warn
    source = await startup.open_project(cluster, scaled, selected, building, warn)
    settings = _settings(scaled, source, await snapshots.read(cluster), options)
    # Volumes are renewed before the release, which may yet be refused.
    request = await preparation.prepare(
        cluster, source, settings, warn, is_harmless=None if options.renewed else source.is_built
    )
    _check_single_writers(project, request.spec.description, options.scale)
    if options.dry_run:
        from holdfast.applications.commands.releases import dry_runs

        await dry_runs.show(cluster, request, ChangeOptions(0, dry_run="client"))
        raise click.exceptions.Exit(0)
    before = await snapshots.read(cluster)
    labels = set(map(names.label_value, source.selected))
    existing = [each for each in before.services if names.label_value(each.name) in labels]
    kept = [each for each in existing if options.no_recreate and each.described_replicas]
    if kept:
        request.spec.options.services.extend(sorted({*source.selected} - {s.name for s in kept}))
    if not settings.keepOrphans:
        from holdfast.applications.commands.compose import teardown

        await teardown.remove_ended_one_offs(cluster, before)
    if options.renewed:
        await _renew_volumes(cluster, before, options)
    outcome = None
    if request.spec.options.services or not kept:
        outcome = await _carry_out(cluster, request, before, options)
    elif not settings.keepOrphans:
        await teardown.remove_orphans(cluster, before, project)
    if kept and not options.no_start:
        await _resume(cluster, kept, options)
    # The description in effect has changed, and with it the numbers of replicas.
    current = await applications.locate(cluster.client, cluster.namespace, cluster.layout)
    started = [name for name in source.selected if name not in options.dormant]
    application = replace(cluster, stored=current.stored)
    return Launch(application, before, started, request.spec.description, outcome)


async def wait_for_start(
    launch: Launch, watch: ProjectWatch, timeout_s: float | None, *, awaits_health: bool
) -> None:
    """Report the containers as they start. Raises ApiError if they fail, or are late.

    The time counts from the last container that has made progress.
    """
    application, clock = launch.application, asyncio.get_running_loop().time
    tracker = starts.StartTracker(launch.before, launch.services, awaits_health=awaits_health)
    snapshot, unhealthy = watch.snapshot, set[str]()
    moved_at = asked_at = clock()
    async with StatusLine("starting") as line:
        while True:
            now = time.time()
            state = tracker.advance(snapshot, now, unhealthy)
            for name, event in state.events:
                progress.report("Container", name, event, above=line)
                moved_at = clock()
            if state.error:
                raise ApiError(Reason.NOT_READY, state.error)
            if not (pending := [*state.unstarted, *state.unhealthy]):
                if now >= state.steady_at:
                    break
                snapshot = await watch.next(snapshot, state.steady_at - now)
                continue
            # On a small machine, the containers that start need the processor more.
            await asyncio.sleep(min(ROUND_S, IDLE_FACTOR * (time.time() - now)))
            limit_s = timeout_s and max(timeout_s, START_S_MIN if state.unstarted else 0)
            if limit_s and clock() - moved_at >= limit_s:
                raise await _explain_delay(launch, pending, limit_s, awaits_health=awaits_health)
            if clock() - asked_at >= ROUND_S:
                asked_at = clock()
                line.text(f"waiting for {', '.join(each.name for each in pending)}")
                unhealthy = {each.name for each in state.doubtful if await _fails(launch, each)}
            snapshot = await watch.next(snapshot, ROUND_S)
    if launch.outcome is not None:
        if awaits_health:  # The cluster also knows of first requests, and of the gateway.
            own = {each.key for each in snapshot.services if each.name in launch.services}
            keys = [k for k in launch.outcome.objects if k in own or k[0] == "Ingress"]
            await following.wait_until_ready(application, keys, timeout_s, trusts_starts=True)
        launch.outcome.report()


def _settings(
    project: ComposeProject,
    source: startup.ProjectSource,
    present: ProjectSnapshot,
    options: UpOptions,
) -> ReleaseOptions:
    removes = options.remove_orphans or project.is_set("COMPOSE_REMOVE_ORPHANS")
    inactive = [*source.left_out]
    if project.is_set("COMPOSE_IGNORE_ORPHANS"):
        if removes:
            raise invalid("", "cannot combine COMPOSE_IGNORE_ORPHANS and --remove-orphans")
        inactive += (each.name for each in present.services if each.name not in project.services)
    return ReleaseOptions(
        unwatched=True,
        keepOrphans=not removes,
        inactiveServices=inactive,
        allowDetach=options.allow_detach,
        allowHostRemoval=options.allow_host_removal,
        forceConflicts=options.force_conflicts,
        recreatedServices=sorted({*options.recreated, *options.renewed}),
        scaledServices=sorted(options.scale),
        createdServices=source.selected if options.no_start else (),
        dormantServices=options.dormant,
    )


async def _carry_out(
    cluster: ApplicationClient, request: ReleaseRequest, before: ProjectSnapshot, options: UpOptions
) -> ReleaseOutcome:
    if options.grace_s is not None:
        from holdfast.applications.operations import lifecycle as operations

        plan = await cluster.preview(request)
        changed = {each.name for each in plan.services if each.action != ServiceAction.UNCHANGED}
        leaving = [each for each in before.services if each.name in changed]
        await operations.set_grace_period(cluster, leaving, options.grace_s)
    prints = options.prints_plan and progress.mode() != "quiet"
    outcome = await following.carry_out(cluster, request, options.timeout_s, prints_lines=prints)
    if outcome is None:
        raise click.exceptions.Exit(1)
    written = (item for step in outcome.release.status.steps for item in step.objects)
    for item in (each for each in written if (each.kind, each.verb) == (names.CLAIM, "created")):
        progress.report("Volume", item.name, "Created")
    return outcome


async def _resume(
    cluster: ApplicationClient, kept: Sequence[DeployedService], options: UpOptions
) -> None:
    """Scale and start services as they are, whatever the files say now."""
    from holdfast.applications.operations import lifecycle as operations

    kept = [each for each in kept if each.name not in options.dormant]
    counts = {each.name: options.scale[each.name] for each in kept if each.name in options.scale}
    if idle := [each.name for each in kept if each.is_idle and each.name not in counts]:
        await operations.start(cluster, idle, options=operations.LifecycleOptions(like_docker=True))
    if counts:
        await operations.scale(cluster, counts)


async def _renew_volumes(
    cluster: ApplicationClient, before: ProjectSnapshot, options: UpOptions
) -> None:
    from holdfast.applications.commands.compose import teardown
    from holdfast.applications.operations import removal

    labels = set(map(names.label_value, options.renewed))
    if not (claims := await removal.anonymous_volumes(cluster, labels)):
        return
    if await project_lookup.is_deployed(cluster):
        listed = ", ".join(each.reference for each in claims)
        question = f"{cluster.name} was deployed. Delete the data in {listed}?"
        action = "delete the data of a deployed project"
        confirmation.confirm(question, yes=options.yes, action=action)
    owners = {each.service for each in claims}
    await teardown.set_grace_period(cluster, before, owners, options.grace_s)
    async with teardown.reporting(before) as report:
        await removal.discard_volumes(cluster, claims, report)


async def _check_no_override(cluster: ApplicationClient, project: ComposeProject) -> None:
    """Refuse to give a deployed project an override file that the user has not named."""
    options = replace(targets.load_options(), environment=project.environment)
    if options.files or project.environment.get("COMPOSE_FILE"):
        return
    main, *others = loader.find_files(options, LocalFiles())
    if others and await project_lookup.is_deployed(cluster):
        named = shlex.join(("-f", os.path.relpath(main)))
        raise click.ClickException(
            f"{project.name} was deployed, and {os.path.relpath(others[0])} may be meant for"
            f" development: name the files to apply, as in `holdfast compose {named} up`"
        )


def _check_single_writers(
    project: ComposeProject, spec: ApplicationSpec, scale: Mapping[str, int]
) -> None:
    """Refuse a second pod on a database's files, unless the file itself asks for several."""
    for service in spec.services:
        count = scale.get(service.name, 0)
        if count > 1 >= project.replicas(service.name) and service.name in roles.data_services(
            spec
        ):
            raise invalid(
                "--scale",
                f"a second container of {service.name} would write to the volume"
                f" {min(descriptions.written_volumes(service))} too, which destroys a database. If"
                f" its program can share those files, give it `scale: {count}` in the Compose file",
            )


async def _fails(launch: Launch, container: ProjectContainer) -> bool:
    """Return whether a health check has failed as often as it may. It could also be slow."""
    assert container.pod is not None
    application, events = launch.application, []
    fields = f"involvedObject.name={container.pod.metadata.name},reason=Unhealthy"
    with tolerating(Reason.FORBIDDEN):
        events = (
            await application.client.list("events", application.namespace, fields=fields)
        ).objects
    return sum(each.count for each in events) >= container.spec.readinessProbe.failureThreshold


async def _explain_delay(
    launch: Launch, pending: Iterable[DeployedService], waited_s: float, *, awaits_health: bool
) -> ApiError:
    """Print why services are late, and return the error to end with."""
    application, by_key = launch.application, {each.key: each.name for each in pending}
    awaited = [follower.awaited_object(application, key) for key in by_key]
    reasons = await waiting.pending_now(application.client, awaited, waited_s)
    await waiting.report(
        application.client,
        reasons,
        "is not ready",
        lambda item: by_key[item.kind.kind, item.key.name],
    )
    goal = "healthy" if awaits_health else "started"
    return ApiError(Reason.TIMEOUT, f"application not {goal} after {waited_s:g}s")

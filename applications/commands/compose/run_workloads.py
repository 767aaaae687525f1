"""Find the workload from which `compose run` derives its pod, and start what that needs.

As in Compose, the command gets what the files say now, and a service that runs stays as it is. The
files of a project that `deploy` has made may be ahead of it, so they count only with --build or
--pull, or for a service that it lacks.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
from holdfast.applications.commands.app import one_off_pods
from holdfast.applications.commands.compose import (
    launch,
    service_lifecycle,
    service_selection,
    teardown,
)
from holdfast.applications.commands.projects import known_values, project_lookup, targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.commands.releases import preparation, startup
from holdfast.applications.model import descriptions, names, objects, previews, records
from holdfast.applications.model.reports import DockerState
from holdfast.applications.model.users import has_named_user
from holdfast.cli import session
from holdfast.cli.session import WarningPrinter
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Secret
    from holdfast.applications.commands.compose.service_selection import ServiceSelection
    from holdfast.applications.commands.compose.up_flags import UpFlags
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.model.service_workloads import ServiceWorkload
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.services import DeployedService
    from holdfast.cli.session import ClusterTarget

_NAMED_MAX = 5


class RunWorkload(NamedTuple):
    """What a one-off pod is made from."""

    message: ServiceWorkload
    container: str
    secrets: Sequence[Secret] = ()
    """The changed variables and files that it reads, which have yet to be created."""
    user: str = ""
    """The service's `user`, if that is a name which no release has looked up."""


async def prepare(
    cluster: ApplicationClient, target: ClusterTarget, name: str, flags: UpFlags
) -> RunWorkload:
    """Return the workload of a service, once its dependencies are met. Raises ApiError."""
    has_files = targets.read_outline(targets.load_options()) is not None
    selection = await service_selection.select(cluster, [name], may_be_new=has_files)
    wants_image, found = flags.build or flags.pull != "policy", None
    if wants_image and not has_files:
        raise click.UsageError("--build and --pull need the project's files: name them with -f")
    kept = set[str]()
    if await project_lookup.is_deployed(cluster):
        kept = {each.name for each in selection.deployed if not each.is_dormant}
    if has_files and (wants_image or not any(each.name in kept for each in selection.chosen)):
        selection, found = await _apply_files(selection, target, name, flags, kept)
    elif flags.remove_orphans:
        await teardown.remove_ended_one_offs(cluster, selection.snapshot)
    (service,) = selection.chosen
    if not flags.no_deps:
        await service_lifecycle.start_dependencies(selection, [service])
    return found or RunWorkload(service.workload.message, service.container.name)


async def declared_claims(cluster: ApplicationClient) -> dict[str, str]:
    """Return the claim of each volume that the files declare, if there are any files."""
    if targets.read_outline(options := targets.load_options()) is None:
        return {}
    warn = WarningPrinter().warn
    project = await known_values.load_project(cluster, options, LocalFiles(), warn, is_deploy=True)
    volumes = project.model.get("volumes", {})
    return {key: names.object_name(each["name"]) for key, each in volumes.items()}


async def _apply_files(
    selection: ServiceSelection,
    target: ClusterTarget,
    name: str,
    flags: UpFlags,
    kept: Container[str],
) -> tuple[ServiceSelection, RunWorkload | None]:
    """Release what a service needs. One that has no container gets a workload without pods.

    The `kept` services stay as they are. Return the new selection, and the service's workload
    unless it is the one in the cluster.
    """
    cluster = selection.cluster
    targets.resolve(target, targets.load_options(), need=targets.EnvironmentNeed.ALWAYS)
    project, needed, building, _ = await flags.request(cluster, target, [name])
    await _treat_orphans(selection, project, removes=flags.remove_orphans)
    has_container = any(service_lifecycle.is_created(selection, each) for each in selection.chosen)
    owner = project.pod_of(name)
    dormant = [] if has_container or name in kept else [owner]
    released = [n for n in needed if n not in kept and project.pod_of(n) != owner] + dormant
    if released:
        settings = launch.UpOptions(dormant=dormant, prints_plan=False)
        await launch.create_and_start(cluster, project, released, building, settings)
        cluster = await project_lookup.locate(
            cluster.client, target, cluster.name, ProjectUse.VISIT
        )
        selection = await service_selection.select(cluster, [name])
    if dormant:
        return selection, None
    return selection, await _preview(cluster, project, selection.chosen[0], building)


async def _treat_orphans(
    selection: ServiceSelection, project: ComposeProject, *, removes: bool
) -> None:
    """Remove the project's orphans if that was asked for, or else warn of ended ones.

    The pods of earlier commands pile up, and keep their volumes in use.
    """
    cluster, snapshot = selection.cluster, selection.snapshot
    if removes or project.is_set("COMPOSE_REMOVE_ORPHANS"):
        await teardown.remove_ended_one_offs(cluster, snapshot)
        await teardown.remove_orphans(cluster, snapshot, project)
        return
    ended = [c.name for c in snapshot.containers if not c.number and c.state is DockerState.EXITED]
    if ended and not project.is_set("COMPOSE_IGNORE_ORPHANS"):
        listed = phrases.join_first(ended, _NAMED_MAX)
        advice = "--remove-orphans deletes them, and --rm leaves none"
        session.warn(f"earlier commands have left the orphan containers {listed}: {advice}")


async def _preview(
    cluster: ApplicationClient,
    project: ComposeProject,
    service: DeployedService,
    building: startup.ProjectBuildOptions,
) -> RunWorkload:
    """Return the workload that `up` would write, and create only what it needs and is new."""
    warn = WarningPrinter().warn
    source = await startup.open_project(cluster, project, [service.name], building, warn)
    options = ReleaseOptions(
        unwatched=True,
        keepOrphans=True,
        inactiveServices=source.left_out,
        allowDetach=True,
        allowHostRemoval=True,
    )
    request = await preparation.prepare(cluster, source, options, warn)
    plan = await cluster.preview(request, with_objects=True)
    spec, changes = plan.description, {each.key: each for each in previews.changes_of(plan)}
    described = descriptions.service_of(spec, service.name)
    change = changes.get(descriptions.workload_of(spec, described))
    tree = (change and change.after) or objects.tree_of(service.workload.message)
    sources, secrets, renames = objects.sources_of(tree), [], {}
    for key, (_, _, before, after, *_) in changes.items():
        if after is None:
            continue
        if (
            key[0] == "Secret"
            and key in sources
            and objects.data_of(before) != objects.data_of(after)
        ):
            renames[key] = one_off_pods.secret_name()
            secrets.append(objects.message_of(after | {"metadata": {"name": renames[key]}}))
        elif before is None and key[0] in (names.CLAIM, "NetworkPolicy"):
            resource = records.resource_of(key[0])
            await cluster.client.create(resource, objects.message_of(after), cluster.namespace)
    is_unresolved = has_named_user(described.user) and not described.resolvedImage.user
    return RunWorkload(
        objects.message_of(objects.with_sources(tree, renames)),
        descriptions.container_name(spec, service.name),
        secrets,
        described.user if is_unresolved else "",
    )

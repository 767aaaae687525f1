"""`compose up` and `deploy -f`: build a project's images, and describe it."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.errors import ApiError
from holdfast.applications.commands.images import node_images, prepared_images
from holdfast.applications.commands.images.folder_images import FolderImages
from holdfast.applications.commands.images.project_images import ImageOptions, ProjectImages
from holdfast.applications.commands.images.pull_policies import ImageStep
from holdfast.applications.commands.projects import value_flags
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.releases import host_paths
from holdfast.applications.commands.releases.bind_nodes import BindNodes
from holdfast.applications.compose import extension, secret_files
from holdfast.applications.compose.description import (
    DescribeOptions,
    describe_project,
    with_pod_mates,
)
from holdfast.applications.compose.errors import invalid, located
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.reading import HostFlags
from holdfast.applications.compose.value_rule import Disagreement, ValueAnswer
from holdfast.applications.model import names, placement
from holdfast.applications.model.facts import CompileFacts

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.commands.releases.preparation import DeployedState
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.operations.client import ApplicationClient

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, slots=True)
class ProjectBuildOptions(ImageOptions):
    """What `compose up` or `deploy -f` was told about a project's images and files."""

    bind_mounts: str = "auto"
    """One of "auto", "host" and "copy"."""
    bind_nodes: Sequence[str] = ()
    promoted: Description | None = None
    """What runs in the environment whose images and folders are to be used."""
    files: LocalFiles | None = None
    """What to read the mounted files with, if not all on this machine count."""
    host_flags: HostFlags = field(default_factory=HostFlags)


class ProjectSource:
    """The `ApplicationSource` of some services of a project. Get one from `open_project`."""

    def __init__(
        self,
        application: ApplicationClient,
        project: ComposeProject,
        selected: Sequence[str],
        options: ProjectBuildOptions,
        nodes: Sequence[Node],
        images: ProjectImages,
        warn: Callable[[str], None],
    ) -> None:
        self.application, self.directory = application, project.directory
        self.selected = with_pod_mates(project, selected)
        self.left_out = sorted(project.services.keys() - self.selected)
        """The services in the files that this release leaves as they are."""
        self._project, self._options, self._warn = project, options, warn
        self._nodes = nodes  # Empty if the user may not list them.
        self._files, self._folders = options.files or LocalFiles(), FolderImages()
        self._images = images
        self._answers: dict[Disagreement, ValueAnswer] = {}
        self._bind_nodes: Mapping[str, Sequence[str]] | None = None
        self._described: tuple[object, tuple[Description, list[str]]] | None = None
        """The inputs and the result of the last `describe`, until something is built."""

    def describe(self, state: DeployedState) -> tuple[Description, list[str]]:
        """Return the description and the warnings. Raises ApiError."""
        options = self._describe_options(state)
        if self._options.is_deploy and self._options.no_build:
            self._check_images(options)
        project = self._images.project_for(_running(state))
        if self._described is not None and self._described[0] == (project, options):
            return self._described[1]
        description, warnings = describe_project(project, self._files, options)
        if state.previous is not None and self._was_deployed():
            description = self._with_settled_secrets(description, state.previous)
        description = self._images.with_arguments(description, state.previous)
        if self.left_out:
            whole = self._with_left_out(description.spec, state)
            groups = placement.find_groups(whole, _facts_of(state))
            peers = {name: g.claims for g in groups if len(g.services) > 1 for name in g.claims}
            for volume in description.spec.volumes:
                volume.colocateWith.extend(sorted(peers.get(volume.name, ())))
        self._described = (project, options), (description, warnings)
        return description, warnings

    def is_built(self, state: DeployedState) -> bool:
        """Return whether the project is deployed, and `build` has no image to make."""
        if state.previous is None:
            return False
        steps, spec = (
            self._images.plan(self.selected, _running(state)),
            self.describe(state)[0].spec,
        )
        needs_image = {*steps.values()} & {ImageStep.BUILD, ImageStep.TRY_PULL}
        return not (needs_image or self._folders.has_new(spec, _running(state)))

    async def build(self, state: DeployedState) -> None:
        """Check the bind mounts, build the images that are needed, and choose the nodes."""
        application, is_dry_run = self.application, self._options.report_push is None
        spec = self.describe(state)[0].spec
        await host_paths.check_single_writer(application, spec, self.directory, state.observed)
        if any(service.backup for service in spec.services) and not is_dry_run:
            from holdfast.cli.features.backups import team_backups

            with located("x-holdfast.backup"):
                await team_backups.require_offer(application.client, application.namespace)
        self._check_nodes("--bind-node", self._options.bind_nodes)
        steps = self._images.plan(self.selected, _running(state))
        self._images.check([name for name in steps if steps[name] is ImageStep.BUILD])
        if not self.is_built(state):
            self._described = None
        if not is_dry_run and state.previous is None:
            await node_images.create_namespace(application)
        await self._images.obtain(steps, _running(state))
        await self._folders.store(
            application, spec, _running(state), self._options.report_push, self._nodes
        )
        if not is_dry_run:
            self._bind_nodes = await self._choose_nodes(spec, state)

    def _describe_options(self, state: DeployedState) -> DescribeOptions:
        options, services, running = self._options, self._project.services, _running(state)
        has_command = any(extension.settings_of(services[name]).release for name in self.selected)
        nodes = self._bind_nodes
        if nodes is None:
            nodes = {each.name: each.pod.nodes for each in running.services if each.pod.nodes}
        claims = {name for kind, name in state.observed.own if kind == names.CLAIM}
        return DescribeOptions(
            services=self.selected,
            builds=self._images.builds_for(running),
            previous=state.previous and state.previous.spec,
            rolls_back=options.is_deploy or has_command,
            leaves_stopped=not (options.is_deploy or self._was_deployed()),
            shares_files=self._shares_files(),
            claims=() if options.bind_mounts == "host" else claims,
            host_paths=host_paths.written(state.observed),
            leaves_nodes=options.bind_mounts == "copy",
            pack=self._folders.name,
            private_files=[os.path.abspath(path) for path in options.private_files],  # noqa: PTH100
            nodes=nodes,
            promoted=options.promoted,
            host_flags=options.host_flags,
            namespace=self.application.namespace,
            policy=state.observed.policy,
        )

    def _was_deployed(self) -> bool:
        return self.application.stored is not None and self.application.stored.status.deployed

    def _with_settled_secrets(self, description: Description, previous: Description) -> Description:
        """Return a description whose secret files are those that its author has chosen."""
        found = [*secret_files.changed(self._project, self._files, description, previous)]
        if unsettled := {each.disagreement for each in found} - self._answers.keys():
            self._answers |= dict.fromkeys(unsettled, value_flags.answer(unsettled))
        kept = (each for each in found if self._answers[each.disagreement] is ValueAnswer.KEEP)
        return secret_files.kept(description, kept) if found else description

    def _check_images(self, options: DescribeOptions) -> None:
        """Raise ApiError for a service that could get its image only from a build."""
        for name in self.selected:
            if name not in options.builds and "image" not in self._project.services[name]:
                hint = "give it an image to pull, or deploy it once with a build"
                raise invalid(f"services.{name}", f"it has no image yet: {hint}")

    def _shares_files(self) -> bool:
        """Return whether to mount this machine's paths, which needs all nodes to run on it."""
        if self._options.bind_mounts != "auto":
            return self._options.bind_mounts == "host"
        return not self._options.is_deploy and self._is_one_machine()

    def _is_one_machine(self) -> bool:
        return 0 < len(self._nodes) == len(self._local_nodes())

    def _local_nodes(self) -> list[str]:
        return local_nodes(self._nodes)

    def _check_nodes(self, key: str, nodes: Sequence[str]) -> None:
        """Raise ApiError if it is certain that none of the nodes exists."""
        if nodes and self._nodes and not any(n.metadata.name in nodes for n in self._nodes):
            hint = "name the node that has the files with --bind-node"
            raise invalid(key, f'there is no node "{nodes[0]}"; {hint}')

    def _with_left_out(self, spec: ApplicationSpec, state: DeployedState) -> ApplicationSpec:
        """Return the spec of all services, or `spec` if the others cannot be described.

        A service that is not selected may start later, and share the files of those that are.
        """
        if self.left_out:
            everything = self._describe_options(state)._replace(services=[*self._project.services])
            with contextlib.suppress(ApiError):
                return describe_project(self._project, self._files, everything)[0].spec
        return spec

    async def _choose_nodes(
        self, spec: ApplicationSpec, state: DeployedState
    ) -> dict[str, Sequence[str]]:
        """Return the nodes of the services that bind mounts tie to some."""
        described = {service.name for service in spec.services}
        spec = self._with_left_out(spec, state)
        groups = placement.find_groups(spec, _facts_of(state))
        requested, is_one_machine = (
            self._options.bind_nodes,
            self._options.bind_mounts != "copy" and self._is_one_machine(),
        )
        chooser = BindNodes(self.application, spec, requested, self._local_nodes(), is_one_machine)
        chosen = await chooser.choose([each for each in groups if each.services & described])
        for name in sorted(chosen.keys() & described):
            key, listed = f"services.{name}.volumes", " or ".join(chosen[name])
            self._check_nodes(key, chosen[name])
            if not requested:
                hint = "if the files are on another node, pass --bind-node"
                self._warn(f"{key}: a bind mount keeps the service on {listed}; {hint}")
        return chosen


def select(
    project: ComposeProject, services: Sequence[str], *, with_dependencies: bool = True
) -> list[str]:
    """Return the services to start, of which there must be one."""
    if not (selected := project.select(services, with_dependencies=with_dependencies)):
        message = f"{project.source}: no service is defined or has an active profile"
        raise click.ClickException(message)
    return selected


def local_nodes(nodes: Sequence[Node]) -> list[str]:
    """Return the names of the nodes that run on this machine."""
    boot_id = BOOT_ID.read_text().strip() if BOOT_ID.exists() else None
    return sorted(n.metadata.name for n in nodes if n.status.nodeInfo.bootID == boot_id)


def check_profiles(project: ComposeProject, profiles: Sequence[str]) -> None:
    """Raise ApiError for a profile that no service has, which would be enabled in vain."""
    known = {each for service in project.services.values() for each in service.get("profiles", ())}
    if unknown := sorted({*profiles} - known - {"*"}):
        hint = f", only {', '.join(sorted(known))}" if known else ""
        raise invalid(project.source, f'there is no profile "{unknown[0]}"{hint}')


async def open_project(
    application: ApplicationClient,
    project: ComposeProject,
    selected: Sequence[str],
    options: ProjectBuildOptions,
    warn: Callable[[str], None],
) -> ProjectSource:
    """Return the source of the selected services. Raises ApiError."""
    nodes, prepared = await asyncio.gather(
        node_images.list_nodes(application), prepared_images.read(application)
    )
    images = ProjectImages(
        application, project, options, nodes, {} if options.is_deploy else prepared
    )
    return ProjectSource(application, project, selected, options, nodes, images, warn)


def _facts_of(state: DeployedState) -> CompileFacts:
    observed = state.observed
    return CompileFacts(observed.namespace, has_pool=observed.has_pool).with_live(observed.own)


def _running(state: DeployedState) -> ApplicationSpec:
    return state.previous.spec if state.previous else ApplicationSpec()

"""Get the images of a project's services: keep an earlier build, pull, or build."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.api.applications.v1.applications_pb2 import BuildArgument
from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.images import (
    builds,
    node_images,
    prepared_images,
    progress,
    pull_policies,
)
from holdfast.applications.commands.images.pull_policies import BuildableService, ImageStep
from holdfast.applications.compose import processes
from holdfast.applications.compose.description import BuiltImage
from holdfast.applications.compose.errors import located
from holdfast.applications.model import build_arguments, names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.commands.images.prepared_images import PreparedImage
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.cli.features.images.publisher import BuildRequest


@dataclass(frozen=True, slots=True)
class ImageOptions:
    """What a command was told about a project's images."""

    build: bool = False
    no_build: bool = False
    builder: str | None = None
    _: KW_ONLY
    pull: str = ""
    """The `pull_policy` of all services, or "" for their own."""
    rebuilt: Collection[str] = ()
    """The services that are built as if by `build`."""
    is_deploy: bool = False
    report_push: Callable[[str], None] | None = click.echo
    """It gets the summary of each push. None stands for a dry run, which writes nothing."""
    private_files: Sequence[Path] = ()
    """The env files and kubeconfigs that the command has read, which no image may get unasked."""
    build_args: Mapping[str, str] = field(default_factory=dict)
    no_cache: bool = False
    pulls_bases: bool = False
    builder_flags: Sequence[str] = ()
    promoted_builds: Mapping[str, BuiltImage] = field(default_factory=dict)
    is_quiet: bool = False
    """Whether the builder's output appears only if it fails."""
    prints_plan: bool = False
    """Whether it is a dry run that prints no manifests, and so needs no image's exact name."""


class ProjectImages:
    """The images of one release. `running` is always the spec in effect. Methods raise ApiError."""

    def __init__(
        self,
        application: ApplicationClient,
        project: ComposeProject,
        options: ImageOptions,
        nodes: Sequence[Node],
        prepared: Mapping[str, PreparedImage],
    ) -> None:
        self._application, self._project, self._options = application, project, options
        self._nodes, self._prepared = nodes, prepared
        self._built: dict[str, BuiltImage] = {}
        self._pulled: set[str] = set()

    def project_for(self, running: ApplicationSpec) -> ComposeProject:
        """Return the project with the pull policies of this release."""
        services = dict(self._project.services)
        for name, service in services.items():
            if self._policy(name, running) == "always":
                services[name] = service | {"pull_policy": "always"}
            elif service.get("pull_policy") == "always":  # "never" would replace the pods.
                services[name] = service | {"pull_policy": "missing"}
        return replace(self._project, model=self._project.model | {"services": services})

    def builds_for(self, running: ApplicationSpec) -> dict[str, BuiltImage]:
        """Return the built image of each service that has one so far."""
        project = self._project
        kept = {k: v for k, v in self._kept(running).items() if k not in self._pulled}
        built = {**kept, **self._built, **self._options.promoted_builds}
        # A service without a build can name the image that another one builds.
        by_name = {processes.image_name(project, name): built[name] for name in built}
        return {
            name: by_name[service["image"]]
            for name, service in project.services.items()
            if service.get("image") in by_name
        } | built

    def with_arguments(self, description: Description, previous: Description | None) -> Description:
        """Return a description that records the arguments with which its images were built."""
        flags, known = self._options.build_args, build_arguments.by_image(previous)
        new: dict[str, build_arguments.BuildArguments] = {
            entry.built: [BuildArgument(name=name) for name in entry.arguments.split()]
            for entry in self._prepared.values()
            if entry.built not in known
        }
        for name, built in self._built.items():
            new[built.image] = builds.arguments_of(self._project, name, flags)
        return build_arguments.recorded(description, previous, new)

    def plan(self, selected: Collection[str], running: ApplicationSpec) -> dict[str, ImageStep]:
        """Return the step of each selected service that has a `build`."""
        options, project, stored = self._options, self._project, self._application.stored
        if options.no_build:
            return {}
        is_production = options.is_deploy or (stored is not None and stored.status.deployed)
        deployed, kept = builds.deployed(project, running), self._kept(running)
        images, steps = {each.name: each.image for each in running.services}, {}
        for name in (each for each in sorted(selected) if "build" in project.services[each]):
            service = project.services[name]
            facts = BuildableService(
                policy=self._policy(name, running),
                has_image="image" in service,
                has_code=builds.has_code(project, name),
                is_remote=not service["build"]["context"].startswith("/"),
                was_built=name in deployed,
                has_current_build=name in kept,
                was_pulled=images.get(name, "") == service.get("image"),
            )
            steps[name] = pull_policies.choose(
                facts, is_deploy=options.is_deploy, is_production=is_production
            )
        return steps

    def check(self, needed: Sequence[str]) -> None:
        """Refuse the builds of some services if one could not start."""
        if needed:
            builds.find_builder(self._options.builder, needed)
            for name in builds.with_bases(self._project, needed):
                builds.check_context(self._project, name)

    async def obtain(self, steps: Mapping[str, ImageStep], running: ApplicationSpec) -> None:
        """Carry out a `plan`. A dry run takes every pull to succeed.

        It builds to find out whether a service changes, which is needless before the first release.
        """
        needed, is_dry_run = [], self._options.report_push is None
        for name, step in steps.items():
            is_tried = step is ImageStep.TRY_PULL and not is_dry_run
            if step is ImageStep.BUILD or (is_tried and not await self._try_pull(name, running)):
                needed.append(name)
            elif step is not ImageStep.KEEP:
                self._pulled.add(name)
        if self._options.prints_plan and not (running.services or self._options.build):
            for name in needed:
                repository = names.PUSHED_IMAGE_PREFIX + names.object_name(self._project.name, name)
                own_name = processes.image_name(self._project, name)
                self._built[name] = BuiltImage(repository, own_name, "")
        elif needed:
            await self.build(needed, running)
            if not is_dry_run:
                await prepared_images.write(self._application, dict.fromkeys(needed))

    async def build(self, wanted: Sequence[str], running: ApplicationSpec) -> dict[str, BuiltImage]:
        """Build services after those that are their contexts, and store the wanted ones."""
        from holdfast.applications.commands.images.builder import open_builder
        from holdfast.cli.features.images import publisher

        project, options = self._project, self._options
        self.check(wanted)
        program, previous = (
            builds.find_builder(options.builder, wanted),
            builds.deployed(project, running),
        )
        async with open_builder(
            program, self._application, options.report_push, self._nodes
        ) as builder:
            prefix = names.BUILT_IMAGE_PREFIX if builder.imports else names.PUSHED_IMAGE_PREFIX
            platforms = builds.choose_platforms(project, wanted, builder.platforms, previous)
            # Web, workers and tasks often share a build.
            inputs = {
                name: (project.services[name]["build"], platforms[name]) for name in platforms
            }
            for name, platform in platforms.items():
                twins = [other for other in inputs if inputs[other] == inputs[name]]
                own_name = processes.image_name(project, name)
                self._report(own_name, "Building")
                with located(f"services.{name}.build"):
                    request = self._request(program, name, platform, twins)
                    if name in wanted:
                        repository = prefix + names.object_name(project.name, name)
                        image = await builder.build(request, repository, inputs[name])
                        # Where all nodes are alike, a node selector would only replace the pods.
                        chosen = platform.split("/")[1] if len(builder.platforms) > 1 else ""
                        architecture = processes.architecture_of(project.services[name]) or chosen
                        self._built[name] = BuiltImage(image, own_name, architecture)
                    else:
                        await publisher.build_base(program, request)
                self._report(own_name, "Built")
        return self._built

    def _request(
        self, program: str, name: str, platform: str, twins: Sequence[str]
    ) -> BuildRequest:
        options = self._options
        request = builds.request_of(
            program,
            self._project,
            name,
            platform,
            options.private_files,
            build_args=options.build_args,
            no_cache=options.no_cache,
        )
        tags = (tag for each in (name, *twins) for tag in builds.tags_of(self._project, each))
        return replace(
            request,
            flags=[*request.flags, *options.builder_flags],
            quiet_name=name if options.is_quiet else "",
            tags=[*dict.fromkeys(tags)],
            pulls=request.pulls or options.pulls_bases,
        )

    async def _try_pull(self, name: str, running: ApplicationSpec) -> bool:
        service = self._project.services[name]
        policy = pull_policies.NODE_POLICIES.get(self._policy(name, running), "IfNotPresent")
        progress.report("Image", service["image"], "Pulling")
        try:
            await node_images.pull(self._application, service, policy)
        except ApiError as error:
            # The namespace may admit only the cluster's own images.
            if error.reason not in (Reason.NOT_FOUND, Reason.FORBIDDEN, Reason.INVALID):
                raise
            progress.report("Image", service["image"], "Warning", error.message)
            return False
        progress.report("Image", service["image"], "Pulled")
        return True

    def _report(self, image: str, event: str) -> None:
        if not self._options.is_deploy:
            progress.report("Image", image, event)

    def _policy(self, name: str, running: ApplicationSpec) -> str:
        options, service = self._options, self._project.services[name]
        if "build" in service and (options.build or name in options.rebuilt):
            return "build"
        prepared = self._prepared_for(name, running)
        is_pulled = prepared is not None and not prepared.built
        return options.pull or ("always" if is_pulled else service.get("pull_policy", ""))

    def _prepared_for(self, name: str, running: ApplicationSpec) -> PreparedImage | None:
        entry = self._prepared.get(name)
        now = (
            processes.image_name(self._project, name),
            prepared_images.running_image(running, name),
        )
        return entry if entry is not None and (entry.name, entry.replaces) == now else None

    def _kept(self, running: ApplicationSpec) -> dict[str, BuiltImage]:
        project = self.project_for(running)
        prepared = {
            name: BuiltImage(entry.built, entry.name, entry.architecture)
            for name, service in project.services.items()
            if "build" in service and (entry := self._prepared_for(name, running)) and entry.built
        }
        return {
            name: build
            for name, build in (builds.deployed(project, running) | prepared).items()
            if build.image != prepared_images.REMOVED
            if builds.is_current(project, name, build, no_build=self._options.no_build)
        }

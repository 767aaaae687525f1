"""Read the release that is promoted, and describe the destination with its images.

The destination gets its own copy of each image that the cluster keeps, so it depends on nothing in
the origin afterwards.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

import click

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.app.promote_files import PromotedFiles
from holdfast.applications.commands.images import builds
from holdfast.applications.commands.projects import known_values
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.releases import startup
from holdfast.applications.compose import environments, procfiles
from holdfast.applications.compose.description import SiteFlags, describe_site
from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.promoted_images import ImageSubstitution
from holdfast.applications.model import descriptions, layouts, promoted_files, promotion, records
from holdfast.applications.model.promotion import PromotionChoices, PromotionSides
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.model.templates import Interpolator
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import operations, variables
from holdfast.cli.features.images import copies
from holdfast.cli.progress import StatusLine
from holdfast.system.process import concurrency
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ReleaseOptions
    from holdfast.api.client import Client
    from holdfast.applications.commands.projects.targets import ApplicationTarget
    from holdfast.applications.commands.releases.preparation import DeployedState
    from holdfast.applications.compose.loader import LoadOptions
    from holdfast.applications.model.build_arguments import BuildArguments
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.operations.client import ApplicationClient

_NAMED_MAX = 5


class PromotedRelease(NamedTuple):
    """The release that is in effect in the origin, which has succeeded."""

    origin: ApplicationTarget
    application: ApplicationClient
    number: int
    commit: str
    description: Description

    @property
    def title(self) -> str:
        """Its name in messages, such as "release 7 of staging"."""
        return f"release {self.number} of {_place_of(self.origin)}"


class DestinationProject(NamedTuple):
    """The destination's part of the Compose file, with the source's images."""

    source: startup.ProjectSource
    arguments: Mapping[str, BuildArguments]
    """What the destination would build each service with."""
    held: Mapping[str, Sequence[str]]
    """The stored variables that give a service another image than the source's."""
    image_variables: Sequence[str]
    """The variables in the images that were replaced, which the next deploy fills in again."""


@dataclass(frozen=True, slots=True)
class PromotedSource:
    """The `ApplicationSource` of a promotion. `open_source` returns one."""

    application: ApplicationClient
    promoted: PromotedRelease
    project: DestinationProject | None
    """Without one, the destination's last description is used."""
    choices: PromotionChoices
    image_origin: copies.ImageOrigin | None
    """None in a dry run."""
    directory: str = ""
    """The release names the origin's commit, and not that of this folder."""

    def describe(self, state: DeployedState) -> tuple[Description, list[str]]:
        """Return the description and the warnings. Raises ApiError."""
        source, project, application = self.promoted.description, self.project, self.application
        if project is not None:
            description, warnings = project.source.describe(state)
            if state.previous is None:  # Later, the planner refuses a missing value.
                self._check_values(description)
        elif state.previous is None:
            raise ApiError(
                Reason.NOT_FOUND,
                f'the namespace "{self.application.namespace}" has no {self.application.title}'
                " whose hosts and settings to keep: deploy it there once",
            )
        elif self.application.layout.kind == layouts.SITE:
            description, warnings = describe_site(self._site_flags(), state.previous)
        else:
            description, warnings = promotion.with_code(
                state.previous, source, self.choices.upgraded
            )
        name = application.environment or application.namespace
        description, more = promotion.settled(
            promotion.with_digests(description, source),
            PromotionSides(source, _place_of(self.promoted.origin), state.previous, name),
            self.choices,
            project.arguments if project else None,
            project.held if project else None,
        )
        if project is not None:
            fixed = description.values.fixed
            fixed[:] = sorted({*fixed, *project.image_variables})
        return description, [*warnings, *more]

    async def build(self, state: DeployedState) -> None:
        """Copy the images. Raises ApiError."""
        if self.project is not None:
            await self.project.source.build(state)
        if self.image_origin is not None:
            spec, application = self.describe(state)[0].spec, self.application
            wanted = promotion.stored_images(spec, self.promoted.description.spec)
            await copies.copy(self.image_origin, application.client, application.namespace, wanted)

    def _check_values(self, description: Description) -> None:
        if missing := promotion.missing_values(description, self.promoted.description):
            origin, destination = self.promoted.origin.environment, self.application.environment
            raise ApiError(
                Reason.BAD_REQUEST,
                f"{destination} has no value for {phrases.join_first(missing, _NAMED_MAX)}, and"
                f" gets none from {origin}: run `holdfast app set {' '.join(missing)}"
                f" {self.application.flags}`",
            )

    def _site_flags(self) -> SiteFlags:
        """Return the flags that describe the destination like the promoted site.

        A Procfile is part of the code, so its commands come along.
        """
        source = self.promoted.description

        def words(service: str, templates: Sequence[str]) -> list[str]:
            return [*map(Interpolator(descriptions.references_of(source, service)).text, templates)]

        web = descriptions.service_of(source.spec, source.spec.name)
        processes = {each.process: words(each.name, each.command) for each in source.spec.services}
        processes[procfiles.RELEASE] = words(web.name, web.releaseCommand)
        return SiteFlags(
            web.name,
            web.image,
            processes=processes,
            is_built=web.HasField("build"),
            architecture=web.build.architecture,
            namespace=self.application.namespace,
        )


async def read(
    client: Client, origin: ApplicationTarget, timeout_s: float | None
) -> PromotedRelease:
    """Return what runs in the origin, once its release has ended. Raises ApiError."""
    try:
        application = await origin.find(client)
        history = await _settled_history(application, _place_of(origin), timeout_s)
        basis = await application.basis(
            ApplicationReleaseSpec(description=application.identity), history
        )
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN:
            raise
        namespace = origin.cluster.namespace
        message = f'promoting from "{namespace}" needs the role edit there: {error.message}'
        raise ApiError(error.reason, message) from None
    release = records.in_effect(history)
    if release is None or basis.previous is None:
        raise ApiError(Reason.NOT_FOUND, f"{_place_of(origin)} has no release: deploy there first")
    if release.status.phase == ReleasePhase.FAILED:
        raise _failed(_place_of(origin), release)
    commit = promotion.commit_of(history, release)
    description = basis.previous.description
    return PromotedRelease(origin, application, release.status.number, commit, description)


async def open_source(
    client: Client,
    chosen: ApplicationTarget,
    loading: LoadOptions,
    promoted: PromotedRelease,
    settings: ReleaseOptions,
    warn: Callable[[str], None],
    *,
    choices: PromotionChoices,
    is_dry_run: bool,
) -> PromotedSource:
    """Return the source of the destination's release, and add to its settings. Raises ApiError."""
    origin, project = promoted.application, None
    namespace = chosen.cluster.namespace
    found = await applications.locate(client, namespace, origin.layout)
    application = chosen.annotate(found)
    if origin.layout.web_service:
        settings.keptSettings.extend(SiteFlags(origin.name, "").omitted)
    elif chosen.environment:
        await chosen.check_name(application)
        project = await _open_project(application, chosen, loading, promoted, warn, is_dry_run)
        settings.inactiveServices.extend(project.source.left_out)
    is_same_cluster = origin.client is client or (
        promoted.origin.cluster.endpoint.ca_pem == chosen.cluster.endpoint.ca_pem
    )
    image_origin = copies.ImageOrigin(origin.client, origin.namespace, is_same_cluster)
    return PromotedSource(
        application, promoted, project, choices, None if is_dry_run else image_origin
    )


async def _open_project(
    application: ApplicationClient,
    chosen: ApplicationTarget,
    loading: LoadOptions,
    promoted: PromotedRelease,
    warn: Callable[[str], None],
    is_dry_run: bool,
) -> DestinationProject:
    assert chosen.outline is not None
    both = chosen.outline.environments, promoted.origin.environment, chosen.environment
    own_images, spec = environments.differing(*both, "image"), promoted.description.spec
    images = {s.name: s.build.name or s.image for s in spec.services if s.name not in own_images}
    stored, files = (await variables.read_stored(application)).values, LocalFiles()
    substitution = ImageSubstitution(images, promotion.own_variables(stored, promoted.description))
    project = await known_values.load_for_release(
        application,
        replace(loading, rewrite=substitution),
        files,
        warn,
        is_deploy=True,
        keeps_values=True,
    )
    startup.check_profiles(project, loading.profiles)
    selected, built = startup.select(project, ()), builds.promoted(project, spec, own_images)
    if different := sorted(environments.differing(*both, "build") & built.keys() & {*selected}):
        raise invalid(
            project.source,
            f"{both[1]} and {both[2]} build {phrases.join_first(different, _NAMED_MAX)} in"
            f" different ways, so no image suits both: run `holdfast deploy --to {both[2]}`",
        )
    for name in selected:
        if "build" in project.services[name] and name not in built:
            warn(f"{both[1]} has not built {name}, so that keeps its image")
    running = await operations.latest_description(application)
    mounted = PromotedFiles(project, running, chosen.environment, warn)
    options = startup.ProjectBuildOptions(
        no_build=True,
        is_deploy=True,
        report_push=None if is_dry_run else _report_push,
        private_files=[*files.env_files(), *chosen.cluster.files],
        files=mounted,
        promoted=promoted_files.with_own_files(promoted.description, running, mounted.stays),
        promoted_builds=built,
    )
    services = {name: project.services[name] for name in selected}
    return DestinationProject(
        await startup.open_project(application, project, selected, options, warn),
        {n: builds.arguments_of(project, n, {}) for n in services if "build" in services[n]},
        {
            name: names
            for name, names in substitution.held.items()
            if name in (services.keys() & images.keys()) - built.keys()
            if services[name].get("image") != images[name]
        },
        sorted(substitution.replaced_variables),
    )


async def _settled_history(
    application: ApplicationClient, place: str, timeout_s: float | None
) -> list[ApplicationRelease]:
    """Wait for the releases that are under way, none of which may fail."""
    awaited: set[str] = set()
    try:
        async with (
            StatusLine(f"reading {place}") as status,
            concurrency.timeout(timeout_s),
            aclosing(application.follow()) as updates,
        ):
            async for releases in updates:
                for each in (each for each in releases if each.metadata.name in awaited):
                    if each.status.phase in (*records.FAILING, ReleasePhase.REFUSED):
                        raise _failed(place, each)
                if not (busy := [each for each in releases if not records.is_finished(each)]):
                    return records.history(releases)
                awaited.update(each.metadata.name for each in busy)
                status.text(f"waiting for the release in {place} to end")
    except TimeoutError:
        pass
    raise ApiError(Reason.TIMEOUT, f"a release in {place} has not ended yet: try again when it has")


def _failed(place: str, release: ApplicationRelease) -> ApiError:
    reason = records.describe_failure(release)
    return ApiError(Reason.CONFLICT, f"nothing was promoted, because in {place}, {reason}")


def _place_of(target: ApplicationTarget) -> str:
    return target.environment or target.cluster.namespace


def _report_push(summary: str) -> None:
    """Print what was pushed. Only a folder that the origin does not mount is sent."""
    click.echo(summary, err=True)

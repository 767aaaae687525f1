"""`holdfast compose push`, which sends built images to their registries."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError
from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.images import build_flags, progress
from holdfast.applications.commands.projects import targets
from holdfast.applications.compose.errors import invalid
from holdfast.cli.features.images import builders, publisher

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject


@click.command("push")
@invocation.services_argument
@build_flags.builder
@click.option("--include-deps", is_flag=True, help="Also push the dependencies of SERVICE.")
@click.option("--ignore-push-failures", is_flag=True, help="Succeed even if a push fails.")
@click.option("-q", "--quiet", is_flag=True, help="Print only errors.")
@targets.option
def command(
    services: tuple[str, ...],
    builder: str | None,
    *,
    include_deps: bool,
    ignore_push_failures: bool,
    quiet: bool,
) -> None:
    """Push the last build of each service to the registry that its `image` names.

    It uses the builder's own credentials. The cluster needs no push: it gets every build.
    """
    if quiet:
        progress.silence()
    project = invocation.load()
    selected = project.select(services, with_dependencies=include_deps)
    check(project, selected)
    asyncio.run(push(project, selected, builder, may_fail=ignore_push_failures))


def check(project: ComposeProject, services: Sequence[str]) -> None:
    """Raise ApiError if a push would replace an image for several platforms by one for a single."""
    for name in services:
        service = project.services[name]
        if "image" in service and len(service.get("build", {}).get("platforms", ())) > 1:
            reason = "only one is built, so publish this image with `docker buildx bake --push`"
            raise invalid(f"services.{name}.build.platforms", reason)


async def push(
    project: ComposeProject,
    services: Sequence[str],
    builder: str | None,
    *,
    may_fail: bool = False,
) -> None:
    """Push each tag of those services that have an `image` and a `build`. Raises ApiError."""
    from holdfast.applications.commands.images import builds

    is_quiet = progress.mode() == "quiet"
    named = [name for name in services if {"image", "build"} <= project.services[name].keys()]
    for name in (each for each in services if each not in named):
        progress.report("Service", name, "Skipped")
    for tag in dict.fromkeys(tag for name in named for tag in builds.tags_of(project, name)):
        program = builders.find(builder, tag)
        progress.report("Image", tag, "Pushing")
        try:
            await publisher.push_to_registry(program, tag, is_quiet=is_quiet)
        except ApiError as error:
            if not may_fail:
                raise invalid(tag, error.message) from None
            progress.report("Image", tag, "Warning", error.message)
        else:
            progress.report("Image", tag, "Pushed")

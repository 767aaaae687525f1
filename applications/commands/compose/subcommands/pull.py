"""`holdfast compose pull`, which fetches images to the nodes for the next `up`."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.values import names
from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.images import node_images, progress
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.compose.errors import invalid_keys
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
    from holdfast.applications.commands.images.prepared_images import PreparedImage
    from holdfast.applications.compose.reading import Tree
    from holdfast.applications.operations.client import ApplicationClient

PULLS_MAX = 4
"""The most images that are pulled at a time."""


@click.command("pull")
@invocation.services_argument
@click.option("--include-deps", is_flag=True, help="Also pull the dependencies of SERVICE.")
@click.option("--ignore-buildable", is_flag=True, help="Skip the services that have a build.")
@click.option("--ignore-pull-failures", is_flag=True, help="Succeed even if a pull fails.")
@click.option(
    "--policy", type=click.Choice(["missing", "always"]), help="Replaces each `pull_policy`."
)
@click.option("-q", "--quiet", is_flag=True, help="Print only errors.")
@targets.releasing_project_flags
def command(
    target: ClusterTarget, services: tuple[str, ...], policy: str | None, **flags: bool
) -> None:
    """Have the nodes pull the services' images. The next `up` replaces those that have changed."""
    from holdfast.applications.commands.projects import known_values

    async def work(cluster: ApplicationClient) -> None:
        loading, warn = targets.load_options(), WarningPrinter().warn
        project = await known_values.load_project(
            cluster, loading, LocalFiles(), warn, is_deploy=False
        )
        wanted = {}
        for name in project.select(services, with_dependencies=flags["include_deps"]):
            service = project.services[name] | ({"pull_policy": policy} if policy else {})
            if "image" not in service:
                progress.report("Service", name, "Skipped", "No image to be pulled")
            elif service.get("pull_policy") in ("never", "build"):
                progress.report("Image", service["image"], "Skipped")
            elif "build" in service and flags["ignore_buildable"]:
                progress.report("Image", service["image"], "Skipped", "Image can be built")
            else:
                wanted[name] = service
        if (errors := await _pull_all(cluster, wanted)) and not flags["ignore_pull_failures"]:
            raise invalid_keys("", errors)

    if flags["quiet"]:
        progress.silence()
    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)


async def _pull_all(cluster: ApplicationClient, services: Mapping[str, Tree]) -> list[str]:
    """Pull each image once, record those that are new, and return the errors."""
    from holdfast.applications.commands.images import prepared_images
    from holdfast.applications.commands.images.prepared_images import PreparedImage

    if not services:
        return []
    await node_images.create_namespace(cluster)
    slots, keys = asyncio.Semaphore(PULLS_MAX), {name: _key(s) for name, s in services.items()}
    distinct = {keys[name]: service for name, service in services.items()}
    pulls = (_pull(cluster, service, slots) for service in distinct.values())
    results = dict(zip(distinct, await asyncio.gather(*pulls), strict=True))
    running = await prepared_images.running_spec(cluster)
    digests = {each.name: each.resolvedImage.digest for each in running.services}
    entries: dict[str, PreparedImage | None] = {}
    failed = {}
    for name, service in services.items():
        if isinstance(result := results[keys[name]], ApiError):
            failed[name] = f"services.{name}.image: {result.message}"
        elif result is not None:
            is_new = name in digests and digests[name] not in (result.id, *result.digests)
            replaces = prepared_images.running_image(running, name)
            entries[name] = PreparedImage(service["image"], replaces) if is_new else None
    await prepared_images.write(cluster, entries)
    if buildable := [name for name in failed if "build" in services[name]]:
        session.warn(
            "Some service image(s) must be built from source by running:"
            f" holdfast compose build {' '.join(buildable)}"
        )
    return [*failed.values()]


def _key(service: Tree) -> tuple[str, str, bool]:
    from holdfast.applications.compose import processes

    return service["image"], processes.architecture_of(service), _may_skip(service)


def _may_skip(service: Tree) -> bool:
    """Return whether an image that a node has need not be pulled again.

    Only an explicit "missing" spares a present image, and never one whose tag is `latest`.
    """
    is_latest = names.image_name(service["image"]).endswith(":latest")
    return service.get("pull_policy") == "missing" and not is_latest


async def _pull(
    cluster: ApplicationClient, service: Tree, slots: asyncio.Semaphore
) -> PulledImage | ApiError | None:
    """Return None if the image was skipped."""
    image = service["image"]
    async with slots:
        try:
            if _may_skip(service):
                with tolerating(Reason.NOT_FOUND):
                    await node_images.pull(cluster, service, "Never")
                    progress.report("Image", image, "Skipped", "Image is already present locally")
                    return None
            progress.report("Image", image, "Pulling")
            policy = "IfNotPresent" if _may_skip(service) else "Always"
            pulled = await node_images.pull(cluster, service, policy)
        except ApiError as error:
            progress.report("Image", image, "Error", error.message)
            return error
    progress.report("Image", image, "Pulled")
    return pulled

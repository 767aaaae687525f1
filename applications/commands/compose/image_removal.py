"""`compose down --rmi`: discard a project's images, so that the next `up` builds or pulls them.

A node shares its copy of an image among all namespaces, and deletes it when it needs the space.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.images import images
from holdfast.applications.commands.images import prepared_images, progress
from holdfast.applications.commands.images.prepared_images import REMOVED, PreparedImage
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient


async def find(
    application: ApplicationClient, labels: Collection[str] | None, kind: str | None
) -> dict[str, PreparedImage]:
    """Return by service the images that `--rmi KIND` means. Call it before the services go."""
    if kind is None:
        return {}
    found = {
        each.name: PreparedImage(each.build.name, "", each.image)
        if each.HasField("build")
        else PreparedImage(each.image, "")
        for each in (await prepared_images.running_spec(application)).services
    }
    return {
        name: image
        for name, image in (found | await prepared_images.read(application)).items()
        if labels is None or names.label_value(name) in labels
        if kind == "all" or (image.built and image.name == f"{application.name}-{name}")
        if image.built != REMOVED
    }


async def remove(application: ApplicationClient, found: Mapping[str, PreparedImage]) -> None:
    """Discard the results of `find`. A build that something else uses stays in the store."""
    if not found:
        return
    running = await prepared_images.running_spec(application)
    entries: dict[str, PreparedImage | None] = {}
    for name, image in found.items():
        replaces = prepared_images.running_image(running, name)
        entry = PreparedImage(image.name, replaces, image.built and REMOVED)
        entries[name] = entry if replaces or not image.built else None
    await prepared_images.write(application, entries)
    for stored in {each.built for each in found.values()}:
        if stored.startswith(names.PUSHED_IMAGE_PREFIX):
            with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN, Reason.CONFLICT):
                name = images.object_name(stored)
                await application.client.delete(images.RESOURCE, name, application.namespace)
    for name in sorted({each.name for each in found.values()}):
        progress.report("Image", name, "Removed")

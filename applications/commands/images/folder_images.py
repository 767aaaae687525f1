"""Pack files and folders of a project into images, and store those in the cluster.

The tag of such an image comes from the files' names, contents and modes, so an unchanged folder
replaces no pod and is not sent again. The files keep their times, from which web servers derive
the validators of browsers' caches.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.images import images
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.core.v1.core_pb2 import Node
    from holdfast.applications.compose.folders import PackedFolder
    from holdfast.applications.operations.client import ApplicationClient


class FolderImages:
    """The images that the description of a project has asked for."""

    def __init__(self) -> None:
        self._prefix = names.PUSHED_IMAGE_PREFIX
        self._folders: dict[str, PackedFolder] = {}

    def name(self, folder: PackedFolder) -> str:
        """Return the name of a folder's image. It may be another one after `store`."""
        image = f"{self._prefix}{folder.name}:{folder.tag}"
        self._folders[image] = folder
        return image

    def has_new(self, spec: ApplicationSpec, running: ApplicationSpec) -> bool:
        """Return whether a spec needs the image of a folder that the running one does not have."""
        return bool((_images_in(spec) & self._folders.keys()) - _images_in(running))

    async def store(
        self,
        application: ApplicationClient,
        spec: ApplicationSpec,
        running: ApplicationSpec,
        report: Callable[[str], None] | None,
        nodes: Sequence[Node],
    ) -> None:
        """Store the images of a spec that the cluster lacks. Raises ApiError.

        `report` and `nodes` are those of `open_builder`.
        """
        wanted = _images_in(spec) & self._folders.keys()
        # The collector may be about to delete an image that no release has, unless it is pushed.
        if kept := wanted & _images_in(running):
            with tolerating(Reason.FORBIDDEN):
                stored = await application.client.list(images.RESOURCE, application.namespace)
                wanted -= kept & {each.spec.image for each in stored.objects}
        if not wanted:
            return
        from holdfast.applications.commands.images import folder_archives
        from holdfast.applications.commands.images.builder import open_builder
        from holdfast.cli.features.images.archives import open_archive
        from holdfast.cli.features.images.publisher import FinishedBuild

        async with open_builder("", application, report, nodes) as builder:
            if builder.imports:
                self._prefix = names.BUILT_IMAGE_PREFIX
            if report is None:
                return
            for folder in (self._folders[image] for image in sorted(wanted)):
                image = self.name(folder)
                platforms = builder.platforms[: 1 if builder.imports else None] or ["linux/amd64"]
                with tempfile.TemporaryDirectory(prefix="holdfast-folder-") as directory:
                    path = Path(directory, "image.tar")
                    await asyncio.to_thread(
                        folder_archives.write_archive, folder, image, platforms, path
                    )
                    with open_archive(path) as archive:
                        await builder.store(FinishedBuild(image, path, archive))


def _images_in(spec: ApplicationSpec) -> set[str]:
    mounted = (mount.source.image.reference for each in spec.services for mount in each.mounts)
    return {*mounted, *(volume.seed for volume in spec.volumes)}

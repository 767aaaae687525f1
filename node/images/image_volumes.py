"""Mount image volumes, which expose an image's files to a pod's containers.

The container runtime provides an image's files as a filesystem snapshot, and keeps it until
`release` is called. The snapshot's key consists of the pod's UID and the volume's name, so cleanup
can derive it from the pod's directory.
"""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.values.names import image_on_node
from holdfast.node.images.puller import ImagePuller, RecordEvent
from holdfast.node.machine import events
from holdfast.node.volumes import mountpoints
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime.interface import ContainerRuntimeError, ImageMount, Runtime

FOLDER = "image"
"""The subdirectory of a pod's volumes that holds its image volumes."""


async def mount(
    runtime: Runtime,
    images: ImagePuller,
    report: RecordEvent,
    pod: core.Pod,
    volume: core.Volume,
    path: Path,
    *,
    pull_only: bool = False,
) -> None:
    """Pull the image according to its policy and mount it at `path`.

    `pull_only` is for a runtime that mounts images itself. Raises VolumeError or OSError.
    """
    source = volume.volumeSource.image
    container = core.Container(
        name=volume.name, image=source.reference, imagePullPolicy=source.pullPolicy
    )
    event = await images.ensure(pod, container, report)
    if isinstance(event, events.ImageFailed):
        raise VolumeError(event.message)
    if pull_only:
        return
    if await asyncio.to_thread(mountpoints.list_under, path):  # the volume is already mounted
        return
    try:
        image = image_on_node(pod.metadata.namespace, source.reference)
        image_mount = await _snapshot(runtime, image, _key(pod.metadata.uid, volume.name), path)
        await images.check_origins([source.reference])
    except ContainerRuntimeError as failure:
        with contextlib.suppress(ContainerRuntimeError):  # The next attempt would reuse the view.
            await runtime.release_image(_key(pod.metadata.uid, volume.name))
        raise VolumeError(failure.message) from None
    await asyncio.to_thread(mountpoints.mount_image, path, image_mount)


async def view(runtime: Runtime, image_id: str, uid: str, path: Path) -> None:
    """Mount an image of the node as a volume of `uid`. Raises ContainerRuntimeError or OSError."""
    image_mount = await _snapshot(runtime, image_id, _key(uid, path.name), path)
    await asyncio.to_thread(mountpoints.mount_image, path, image_mount)


async def _snapshot(runtime: Runtime, image: str, key: str, path: Path) -> ImageMount:
    # Create the directory before the snapshot, because `release` finds snapshots by directory.
    await asyncio.to_thread(path.mkdir, parents=True, exist_ok=True)
    return await runtime.view_image(image, key)


async def release(runtime: Runtime, uid: str, directory: Path) -> None:
    """Unmount the image volumes in a pod's `directory` and release their snapshots.

    Raises ContainerRuntimeError or OSError.
    """
    for path in await asyncio.to_thread(_paths, directory):
        await release_view(runtime, uid, path)


async def release_view(runtime: Runtime, uid: str, path: Path) -> None:
    """Unmount one image and release its snapshot. Raises ContainerRuntimeError or OSError."""
    for mount_point in await asyncio.to_thread(mountpoints.list_under, path):
        await asyncio.to_thread(mountpoints.unmount, mount_point)
    await runtime.release_image(_key(uid, path.name))


def _paths(directory: Path) -> list[Path]:
    return list((directory / "volumes" / FOLDER).glob("*"))


def referenced_images(pod: core.Pod) -> set[str]:
    """Return the images that a pod's volumes refer to."""
    return {volume.volumeSource.image.reference for volume in pod.spec.volumes} - {""}


def _key(uid: str, name: str) -> str:
    return f"holdfast-{uid}-{name}"

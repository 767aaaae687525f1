"""Determine which images are in use or needed by Holdfast, for image GC and pruning.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from holdfast.api.values.names import image_repository
from holdfast.runtime.images.builtin import DEMO, PAUSE
from holdfast.runtime.interface import RuntimeContainer, RuntimeImage


def image_references(containers: Iterable[RuntimeContainer]) -> set[str]:
    """Return the image names, digests and IDs of containers, including exited ones."""
    return {name for container in containers for name in (container.image, container.image_ref)}


def names_of(images: Iterable[RuntimeImage]) -> list[str]:
    """Return every ID, name and digest by which a pod can refer to one of the images."""
    return [name for image in images for name in (image.id, *image.tags, *image.digests)]


def has_registry_digests(image: RuntimeImage) -> bool:
    """Return whether each tag's repository has a digest, which in containerd shows a pull."""
    repositories = set(map(image_repository, image.digests))
    return bool(image.tags) and repositories.issuperset(map(image_repository, image.tags))


def is_used(used: Collection[str], image: RuntimeImage) -> bool:
    """Return whether any name, digest or ID of the image is in `used`."""
    return not {image.id, *image.tags, *image.digests}.isdisjoint(used)


def is_needed(image: RuntimeImage, sandbox: str) -> bool:
    """Return whether an image is built in, pinned by the runtime, or the sandbox image.

    `sandbox` is the name of the sandbox image.
    """
    return image.pinned or not {DEMO, PAUSE, sandbox}.isdisjoint(image.tags)

"""Copy stored images from one namespace to another, which then keeps them by itself."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images import images
from holdfast.api.values import names
from holdfast.cli.features.images.push import ImagePusher
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage


class ImageOrigin(NamedTuple):
    """The namespace from which images are copied."""

    client: Client
    namespace: str
    is_same_cluster: bool


async def copy(
    origin: ImageOrigin, client: Client, namespace: str, digests: Mapping[str, str]
) -> None:
    """Copy some images, each by its full name and its digest, if that is known. Raises ApiError.

    The cluster does that by itself. Only between two clusters, or two users, do the layers pass
    through this machine.
    """
    if not digests:
        return
    listed = (await origin.client.list(images.RESOURCE, origin.namespace)).objects
    found = {image: _find(listed, origin.namespace, image, digests[image]) for image in digests}
    pusher = ImagePusher(client, namespace)
    async with StatusLine("copying the images") as status:
        for image, (stored, manifest) in sorted(found.items()):
            status.text(f"copying {image}")
            if origin.is_same_cluster:
                with tolerating(*[Reason.FORBIDDEN] * (origin.client is not client)):
                    await pusher.commit(image, manifest, origin.namespace)
                    continue
            await pusher.relay(origin.client, stored)
            await pusher.commit(image, manifest)


def _find(
    listed: list[StoredImage], namespace: str, image: str, digest: str
) -> tuple[StoredImage, ImageBlob]:
    """A tag may have moved since a release, so the digest comes first."""
    wanted = f"{names.image_repository(image)}@{digest}" if digest else image
    for stored in (each for each in listed if wanted in images.names_of(each)):
        for blob in stored.spec.blobs:
            if blob.mediaType and wanted.partition("@")[2] in ("", blob.digest):
                return stored, blob
    message = f'the namespace "{namespace}" no longer has {image}: deploy there again'
    raise ApiError(Reason.NOT_FOUND, message)

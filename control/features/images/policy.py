"""Finds StoredImages, and decides who may use them and how long they stay.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import names, quantity, times
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.control.access.authorization import authorize
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.identity import Identity
    from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
    from holdfast.control.controllers.reconcile import ClusterView


def require(view: ClusterView, caller: Identity, verb: str, namespace: str) -> None:
    """Raise ApiError unless the caller may pull ("get") or push ("create") in a namespace."""
    if problem := names.label(namespace):
        raise ApiError(Reason.BAD_REQUEST, f"the namespace's name is invalid: {problem}")
    authorize(caller, verb, images.RESOURCE, namespace=namespace, view=view)
    require_format(view)


def require_format(view: ClusterView) -> None:
    """Raise ApiError while a control node may not know StoredImages."""
    if formats.in_view(view) < formats.STORED_IMAGES:
        message = f"the cluster cannot keep images {formats.until(formats.STORED_IMAGES)}"
        raise ApiError(Reason.METHOD_NOT_ALLOWED, message)


def find(view: ClusterView, namespace: str, image: str) -> tuple[StoredImage, ImageBlob]:
    """Return the object and the manifest that have this full name. Raises ApiError."""
    for entry in view.by_index(images.RESOURCE, images.BY_NAME, f"{namespace} {image}"):
        blobs, digest = entry.message.spec.blobs, image.partition("@")[2]
        for blob in blobs:
            if blob.mediaType and digest in ("", blob.digest):
                return entry.message, blob
    message = f'{image} was not found in the namespace "{namespace}": push it there'
    raise ApiError(Reason.NOT_FOUND, message)


def digests_in(view: ClusterView, namespace: str) -> list[str]:
    """Return the blobs of all images in a namespace, sorted."""
    entries = view.list(images.RESOURCE, namespace)
    return sorted({blob.digest for entry in entries for blob in entry.message.spec.blobs})


def quota_bytes(namespace: Namespace) -> int:
    """Return how much a namespace's images may take. Raises ValueError before admission."""
    return quantity.to_int(namespace.metadata.annotations.get(images.QUOTA, images.QUOTA_DEFAULT))


def retention_s(namespace: Namespace) -> float:
    """Return how long a namespace's unused images stay. Raises ValueError before admission."""
    annotations = namespace.metadata.annotations
    return times.parse_field_duration_s(annotations.get(images.RETENTION, images.RETENTION_DEFAULT))


def has_expired(stored: StoredImage, namespace: Namespace, now: float) -> bool:
    """Return whether an image has been neither used nor pushed for its namespace's retention."""
    since = stored.status.unusedSince.seconds
    return since > 0 and now >= max(since, stored.spec.pushTime.seconds) + retention_s(namespace)

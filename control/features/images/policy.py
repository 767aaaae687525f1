"""Finds StoredImages, and decides who may use them and how long they stay.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import holdfast.control.registry.image_references as image_references
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.api.values import names, quantity, times
from holdfast.control.access.authorization import authorize
from holdfast.control.cache.served_kinds import established_crds

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.identity import Identity
    from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.store.commands import Key


def require(view: ClusterView, caller: Identity, verb: str, namespace: str) -> None:
    """Raise ApiError unless the caller may pull ("get") or push ("create") in a namespace."""
    if problem := names.label(namespace):
        raise ApiError(Reason.BAD_REQUEST, f"the namespace's name is invalid: {problem}")
    authorize(caller, verb, images.RESOURCE, namespace=namespace, view=view)


def find(view: ClusterView, namespace: str, image: str) -> tuple[StoredImage, ImageBlob]:
    """Return the object and the manifest that have this full name. Raises ApiError."""
    for entry in view.by_index(images.RESOURCE, images.BY_NAME, f"{namespace} {image}"):
        blobs, digest = entry.message.spec.blobs, image.partition("@")[2]
        for blob in blobs:
            if blob.mediaType and digest in ("", blob.digest):
                return entry.message, blob
    message = f'{image} was not found in the namespace "{namespace}": push it there'
    raise ApiError(Reason.NOT_FOUND, message)


def find_user(view: ClusterView, stored: StoredImage) -> Key | None:
    """Return a workload, revision, release, pod or custom resource that names an image."""
    full_names = set(images.names_of(stored))
    namespace = (
        stored.metadata.namespace if stored.spec.image.startswith(names.STORED_IMAGES) else ""
    )
    # Every spelling of a name contains one of these, so most objects need not be decoded.
    last_part = stored.spec.image.rpartition("/")[2].removesuffix(":latest").encode()
    digests = [name.partition("@")[2].encode() for name in full_names if "@" in name]
    custom = (resource for resource, _ in established_crds(view))
    for resource in (*image_references.RESOURCES, *custom):
        for entry in view.list(resource, namespace):
            data = entry.data
            if last_part in data or (b"@sha256:" in data and any(d in data for d in digests)):
                named = map(names.image_name, image_references.images_of(entry))
                if not entry.is_deleting and not full_names.isdisjoint(named):
                    return entry.key
    return None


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

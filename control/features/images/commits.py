"""Turns uploaded blobs into a StoredImage, on the leader and with the permissions of the pusher."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images, oci
from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
from holdfast.api.values import names
from holdfast.control.features.images import policy
from holdfast.control.features.images.store import with_digest
from holdfast.control.offload import run_offloaded
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.api.rpc.v1.image_store_pb2 import CommitImageRequest
    from holdfast.control.cluster.manager import ControlManager
    from holdfast.control.features.images.replication import BlobReplicator

ATTEMPTS_MAX = 5


async def commit(
    manager: ControlManager, blobs: BlobReplicator, request: CommitImageRequest, caller: Identity
) -> StoredImage:
    """Verify and replicate an image, and store its object. Raises ApiError."""
    namespace, image = request.namespace, request.image
    if problem := images.name_problem(image):
        raise ApiError(Reason.BAD_REQUEST, f"the image's name {problem}")
    if image.partition("@")[2] not in ("", request.manifest.digest):
        raise ApiError(Reason.BAD_REQUEST, f"the manifest has the digest {request.manifest.digest}")
    if request.source_namespace:
        await _copy(manager, blobs, request, caller)
    stored = _named(namespace, image)
    stored.spec.blobs.extend(await _contents(blobs, namespace, request.manifest))
    stored.spec.pushTime.seconds = int(manager.clock())
    await blobs.replicate_to_majority(namespace, [blob.digest for blob in stored.spec.blobs])
    for _ in range(ATTEMPTS_MAX):  # Another push or a new status may come between.
        results = await manager.registry.commit(
            _writes(manager, stored, caller), caller, atomic=True
        )
        errors = [result for result in results if isinstance(result, ApiError)]
        if not errors:
            return stored
        if any(error.reason not in (Reason.CONFLICT, Reason.ALREADY_EXISTS) for error in errors):
            break
    raise errors[0]


async def _copy(
    manager: ControlManager, blobs: BlobReplicator, request: CommitImageRequest, caller: Identity
) -> None:
    """Give a namespace its own blobs of another's image. They count against its quota."""
    source, store = request.source_namespace, blobs.store
    digests = [blob.digest for blob in await _contents(blobs, source, request.manifest)]
    for digest in await store.missing(request.namespace, digests):
        policy.require(manager.cache, caller, "get", source)  # A large image takes a while (I15).
        await store.add(request.namespace, with_digest(store.read(source, digest), digest))


def _named(namespace: str, image: str) -> StoredImage:
    stored = StoredImage()
    stored.metadata.namespace, stored.metadata.name = namespace, images.object_name(image)
    stored.spec.image = image
    return stored


def _writes(manager: ControlManager, stored: StoredImage, caller: Identity) -> list[Intent]:
    """Return the writes of a push. If it moves a tag, the previous image stays under its digest."""
    cache, namespace, name = manager.cache, stored.metadata.namespace, stored.metadata.name
    policy.require(cache, caller, "create", namespace)
    if (entry := cache.get(images.RESOURCE, namespace, name)) is None:
        return [Intent(IntentVerb.CREATE, images.RESOURCE, namespace, name, stored)]
    updated, before = entry.copy_message(), entry.message.spec.blobs
    updated.spec.CopyFrom(stored.spec)
    updated.metadata.annotations.pop(images.SOURCE_NAMESPACE, None)
    updated.metadata.annotations.pop(images.DELETE_IN_USE, None)
    writes = [Intent.update_of(entry, updated)]
    if before[0].digest != stored.spec.blobs[0].digest:
        policy.require(cache, caller, "update", namespace)
        previous = _named(
            namespace, f"{names.image_repository(stored.spec.image)}@{before[0].digest}"
        )
        previous.spec.blobs.extend(before)
        key = images.RESOURCE, namespace, previous.metadata.name
        if cache.get(*key) is None:
            writes.append(Intent(IntentVerb.CREATE, *key, previous))
    return writes


async def _contents(blobs: BlobReplicator, namespace: str, top: ImageBlob) -> list[ImageBlob]:
    """Return a manifest and all that it refers to, which this control node then has."""
    found, pending = {top.digest: top}, [top]
    while pending:
        blob = pending.pop()
        if (size := await blobs.ensure(namespace, blob.digest)) != blob.size:
            message = f"the blob {blob.digest} has {size} bytes, but its manifest says {blob.size}"
            raise ApiError(Reason.BAD_REQUEST, message)
        if not blob.mediaType:
            continue
        if size > oci.JSON_BYTES_MAX:
            raise ApiError(Reason.TOO_LARGE, f"a manifest may have {oci.JSON_BYTES_MAX} bytes")
        data = b"".join([chunk async for chunk in blobs.store.read(namespace, blob.digest)])
        for child, _ in await run_offloaded(size, oci.children, blob.mediaType, data):
            if found.setdefault(child.digest, child) is child:
                pending.append(child)
        if len(found) > images.BLOBS_MAX:
            raise ApiError(Reason.TOO_LARGE, f"an image may have {images.BLOBS_MAX} blobs")
    return list(found.values())

"""Implements holdfast.api.rpc.v1.ImageStore, for the command line, the nodes and control nodes."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.images import images
from holdfast.api.identity import MEMBERS, Identity
from holdfast.api.images.v1.images_pb2 import StoredImage
from holdfast.api.rpc.v1 import image_store_pb2 as wire
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.values import names
from holdfast.control.features.images import policy
from holdfast.control.features.images.node_pulls import NodePuller
from holdfast.control.informer import wait_until
from holdfast.control.registry import image_references
from holdfast.control.rpc.interceptors import bidirectional_handler, leader_only, unary
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import RpcGuards
    from holdfast.control.features.images.component import ImageComponent

STALL_S = 60.0
"""How long an upload may send nothing."""
RECOVERY_S = 300.0
"""How long a pull waits for layers that are being read from a backup."""


class ImageStoreService:
    """Authorizes each call, and only then starts the store."""

    def __init__(self, component: ImageComponent) -> None:
        self._blobs = component.blobs
        self._manager = component.manager
        self._cache = component.manager.cache

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        pull_on_leader = leader_only(rpc.require, self._pull)
        puller = NodePuller(self._manager)

        async def pull(request: wire.PodImageRequest, caller: Identity) -> wire.BlobChunk:
            return await (self._pull if request.pod else pull_on_leader)(request, caller)

        methods = {
            name: unary(f"ImageStore/{name}", rpc.authenticate, request_type, method)
            for name, request_type, method in (
                ("FindMissing", wire.BlobDigests, self._find_missing),
                ("Commit", wire.CommitImageRequest, leader_only(rpc.require, self._commit)),
                ("Download", wire.BlobChunk, self._download),
                ("Resolve", wire.PodImageRequest, leader_only(rpc.require, self._resolve)),
                ("Pull", wire.PodImageRequest, pull),
                ("PullOnNodes", wire.NodePullRequest, leader_only(rpc.require, puller.pull)),
                ("Replicate", wire.BlobDigests, self._replicate),
                ("ReadBlob", wire.BlobChunk, self._read_blob),
            )
        }
        methods["WriteBlob"] = bidirectional_handler(
            "ImageStore/WriteBlob", rpc.authenticate, wire.BlobChunk, self._write_blob
        )
        yield ServiceHandler(images.SERVICE, methods)

    async def _find_missing(self, request: wire.BlobDigests, caller: Identity) -> wire.MissingBlobs:
        policy.require(self._cache, caller, "create", request.namespace)
        store, nodes = (await self._blobs()).store, self._cache.list("nodes")
        counts = Counter(node.message.status.nodeInfo.architecture for node in nodes)
        with store.transfer(request.namespace):
            return wire.MissingBlobs(
                digests=await store.missing(request.namespace, request.digests),
                architectures=[name for name, _ in counts.most_common() if name],
            )

    async def _write_blob(self, caller: Identity, stream: ServerCall) -> None:
        first = await _receive(stream)
        policy.require(self._cache, caller, "create", first.namespace)

        async def chunks(chunk: wire.BlobChunk) -> AsyncIterator[bytes | str]:
            yield chunk.data
            while not chunk.digest:
                chunk = await _receive(stream)
                yield chunk.data
            yield chunk.digest

        store = (await self._blobs()).store
        with store.transfer(first.namespace):
            await store.add(first.namespace, chunks(first))

    async def _commit(self, request: wire.CommitImageRequest, caller: Identity) -> StoredImage:
        policy.require(self._cache, caller, "create", request.namespace)
        if request.source_namespace:
            policy.require(self._cache, caller, "get", request.source_namespace)
        blobs = await self._blobs()
        from holdfast.control.features.images import commits

        with blobs.store.transfer(request.namespace):
            return await commits.commit(self._manager, blobs, request, caller)

    async def _download(self, request: wire.BlobChunk, caller: Identity) -> wire.BlobChunk:
        namespace, digest = request.namespace, request.digest
        policy.require(self._cache, caller, "get", namespace)
        if request.offset < 0:
            raise ApiError(Reason.BAD_REQUEST, "the offset must not be negative")
        blobs = await self._blobs()
        with blobs.store.transfer(namespace):
            await blobs.ensure(namespace, digest)
            data = await blobs.store.read_chunk(namespace, digest, request.offset)
        return wire.BlobChunk(data=data)

    async def _resolve(self, request: wire.PodImageRequest, caller: Identity) -> StoredImage:
        if not caller.node or not self._needs_image(caller.node, request):
            raise ApiError(Reason.FORBIDDEN, "a node may read only the images of its own pods")
        home = images.home_of(request.namespace, request.image)
        return policy.find(self._cache, home, names.image_name(request.image))[0]

    def _needs_image(self, node: str, request: wire.PodImageRequest) -> bool:
        if not request.pod:
            return self._manager.node_images.is_pulling(node, request.namespace, request.image)
        entry = self._cache.get("pods", request.namespace, request.pod)
        return (
            entry is not None
            and entry.message.spec.nodeName == node
            and request.image in image_references.images_in(entry.message.spec)
        )

    async def _pull(self, request: wire.PodImageRequest, caller: Identity) -> wire.BlobChunk:
        stored = await self._resolve(request, caller)
        if all(blob.digest != request.digest for blob in stored.spec.blobs):
            raise ApiError(Reason.CONFLICT, "the image was replaced during the pull")
        blobs, home = await self._blobs(), stored.metadata.namespace
        if not request.offset and await blobs.fetch(home, [request.digest]):
            await self._wait_for_recovery(stored)
            await blobs.fetch(home, [request.digest])
        return wire.BlobChunk(
            data=await blobs.store.read_chunk(home, request.digest, request.offset)
        )

    async def _wait_for_recovery(self, stored: StoredImage) -> None:
        """Wait until the leader has looked for the layers of a restored image.

        A pull that failed instead would be repeated only after the node's back-off.
        """

        def is_examined() -> bool:
            entry = self._cache.get(
                images.RESOURCE, stored.metadata.namespace, stored.metadata.name
            )
            return entry is None or bool(
                entry.message.status.copies or entry.message.status.message
            )

        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(RECOVERY_S):
                await wait_until(self._cache, is_examined, images.RESOURCE)

    async def _replicate(self, request: wire.BlobDigests, caller: Identity) -> wire.MissingBlobs:
        _require_member(caller)
        await self._manager.engine.barrier()  # The namespace may be new.
        blobs = await self._blobs()
        return wire.MissingBlobs(digests=await blobs.fetch(request.namespace, request.digests))

    async def _read_blob(self, request: wire.BlobChunk, caller: Identity) -> wire.BlobChunk:
        _require_member(caller)
        store = (await self._blobs()).store
        return wire.BlobChunk(
            data=await store.read_chunk(request.namespace, request.digest, request.offset)
        )


async def _receive(stream: ServerCall) -> wire.BlobChunk:
    try:
        async with concurrency.timeout(STALL_S):
            chunk = await stream.read()
    except TimeoutError:
        raise ApiError(Reason.TIMEOUT, f"the upload sent nothing for {STALL_S:g} s") from None
    if not isinstance(chunk, wire.BlobChunk):
        raise ApiError(Reason.BAD_REQUEST, "the upload ended before its digest")
    return chunk


def _require_member(caller: Identity) -> None:
    if MEMBERS not in caller.groups:
        raise ApiError(Reason.FORBIDDEN, "only control nodes may copy blobs")

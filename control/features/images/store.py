"""The blobs of one control node: their quota, their transfers and their deletion.

A namespace's scope in the engine is its UID, so a later namespace of that name inherits nothing.
A blob stays while a StoredImage lists it, or while it has the lease that a push takes.
All methods raise ApiError.
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import AsyncGenerator, AsyncIterable, Iterable
from typing import TYPE_CHECKING

import structlog

from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.features.images import images
from holdfast.control.features.images import policy
from holdfast.control.features.images._transfers import TransferLimiter
from holdfast.control.features.images.engine import NO_SUCH_BLOB, ContentEngine
from holdfast.control.features.images.verification import BlobVerifier
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from pathlib import Path

    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.images.v1.images_pb2 import StoredImage
    from holdfast.control.cluster.manager import ControlManager

LEASE_S = 3600.0
"""How long an upload, or a blob that no image lists, is kept after its last use."""
SPARE_BYTES = 1 << 30
"""The space that images leave for the cluster's state, which is on the same disk."""
BLOB_BYTES_MIN = 256 << 10
"""Each blob and upload counts this much at least, so that the quota also limits their number."""
TRANSFERS_MAX, NAMESPACE_TRANSFERS_MAX = 64, 16

log = structlog.get_logger()


class BlobStore:
    """The blobs on this control node."""

    def __init__(self, manager: ControlManager, directory: Path) -> None:
        self.name = manager.config.name
        self.engine = ContentEngine(directory)
        self._cache = manager.cache
        self._clock = manager.clock
        self._random_bytes = manager.random_bytes
        self._leased_at: dict[tuple[str, str], float] = {}  # by scope, and digest or upload
        self._used_bytes: dict[str, int] = {}  # by scope
        self._transfers = TransferLimiter(TRANSFERS_MAX, NAMESPACE_TRANSFERS_MAX)
        self._verifier = BlobVerifier()

    def new_upload(self) -> str:
        """Return an ID for `append`."""
        return self._random_bytes(16).hex()

    def scope(self, namespace: str) -> str:
        """Return a namespace's scope in the engine."""
        return self._namespace(namespace).metadata.uid

    def transfer(self, namespace: str) -> contextlib.AbstractContextManager[None]:
        """Return a context that counts a user's request against the limits on transfers.

        Entering it raises ApiError if the namespace or the control node has reached its limit. The
        limits bound memory, because each request holds a few megabytes.
        """
        return self._transfers.hold(namespace)

    async def wait_for_place(self, namespace: str) -> None:
        """Wait until `transfer` succeeds. Call it only for a request whose body is still unread."""
        await self._transfers.wait(namespace)

    async def size(self, namespace: str, digest: str) -> int | None:
        """Return the size of a blob and lease it, or return None if it is absent."""
        scope = self.scope(namespace)
        if (size := await self.engine.size(scope, _checked(digest))) is not None:
            self._leased_at[scope, digest] = self._clock()
        return size

    async def missing(self, namespace: str, digests: Iterable[str]) -> list[str]:
        """Return the absent ones among some blobs, and lease the others."""
        scope, wanted = self.scope(namespace), dict.fromkeys(digests)
        present = await self.engine.blobs(scope)
        for digest in (wanted.keys() & present) - self._listed(namespace):
            self._leased_at[scope, digest] = self._clock()
        return [digest for digest in wanted if digest not in present]

    async def read(
        self, namespace: str, digest: str, offset: int = 0
    ) -> AsyncGenerator[bytes, None]:
        """Yield a blob from an offset on."""
        while data := await self.read_chunk(namespace, digest, offset):
            yield data
            offset += len(data)

    async def read_chunk(self, namespace: str, digest: str, offset: int) -> bytes:
        """Return the part of a blob at an offset, which is empty at its end.

        A blob that turns out to be damaged is discarded, so that it is copied or pushed again.
        """
        scope, data = self.scope(namespace), b""
        if offset:
            data = await self.engine.read(scope, _checked(digest), offset)
        elif (size := await self.engine.size(scope, _checked(digest))) is None:
            raise ApiError(Reason.NOT_FOUND, NO_SUCH_BLOB)
        else:
            self._verifier.begin(digest, size)
            with tolerating(Reason.NOT_FOUND):  # Its file is gone, which is damage too.
                data = await self.engine.read(scope, digest, 0)
        is_suspect = await self._verifier.shows_damage(digest, offset, data)
        if is_suspect and await self.engine.discard_if_damaged(digest):
            log.warning("discarded a damaged blob", digest=digest)
            message = f"{self.name} has discarded its damaged copy of the blob {digest}: try again"
            raise ApiError(Reason.INTERNAL, message)
        return data

    async def add(
        self, namespace: str, chunks: AsyncIterable[bytes | str], *, is_copy: bool = False
    ) -> None:
        """Like `append`, for a whole blob, of which nothing remains after a failure."""
        upload = self.new_upload()
        try:
            await self.append(namespace, upload, chunks, is_copy=is_copy)
        finally:
            await self.abort(namespace, upload)

    async def append(
        self,
        namespace: str,
        upload: str,
        chunks: AsyncIterable[bytes | str],
        *,
        is_copy: bool = False,
    ) -> int:
        """Begin or continue an upload, and return its size. A string is the digest, and ends it.

        The quota does not apply to a copy of what the cluster has already accepted.
        """
        scope = self.scope(namespace)
        try:
            await self._reserve(namespace, 0, is_copy=is_copy)
            self._leased_at[scope, upload] = self._clock()
            async with self.engine.writer(scope, upload) as writer:
                async for chunk in chunks:
                    self._leased_at[scope, upload] = self._clock()
                    if isinstance(chunk, bytes):
                        await self._reserve(namespace, len(chunk), is_copy=is_copy)
                        await writer.write(chunk)
                        continue
                    self._leased_at[scope, _checked(chunk)] = self._clock()
                    if not await writer.commit(chunk):
                        self._leased_at.pop((scope, chunk), None)
                        message = f"the uploaded data does not have the digest {chunk}"
                        raise ApiError(Reason.BAD_REQUEST, message)
                    self._leased_at.pop((scope, upload), None)
                    break
                return writer.offset
        except ApiError:
            await self.abort(namespace, upload)
            raise
        finally:
            self._used_bytes.pop(scope, None)

    async def abort(self, namespace: str, upload: str) -> None:
        """Discard an upload."""
        scope = self.scope(namespace)
        self._leased_at.pop((scope, upload), None)
        await self.engine.abort(scope, upload)

    def end_leases(self, stored: StoredImage) -> None:
        """End the leases of a deleted image's blobs, so that its quota is free at once."""
        with tolerating(Reason.NOT_FOUND):
            scope = self.scope(stored.metadata.namespace)
            for blob in stored.spec.blobs:
                self._leased_at.pop((scope, blob.digest), None)

    async def prune(self) -> None:
        """Delete what is neither listed nor leased. The cache must be up to date."""
        oldest = self._clock() - LEASE_S
        self._leased_at = {key: at for key, at in self._leased_at.items() if at > oldest}
        scopes = await self.engine.scopes()
        names = {
            item.message.metadata.uid: item.key.name for item in self._cache.list("namespaces")
        }
        for scope in scopes:
            present = await self.engine.blobs(scope)
            listed = self._listed(names[scope]) if scope in names else set()
            for digest in present:
                if digest not in listed and (scope, digest) not in self._leased_at:
                    await self.engine.delete(scope, digest)
            for upload in await self.engine.uploads(scope):
                if (scope, upload) not in self._leased_at:
                    await self.engine.abort(scope, upload)
            self._used_bytes.pop(scope, None)

    def _listed(self, namespace: str) -> set[str]:
        return set(policy.digests_in(self._cache, namespace))

    def _namespace(self, name: str) -> Namespace:
        if (entry := self._cache.get("namespaces", "", name)) is None:
            raise not_found("namespaces", name)
        namespace: Namespace = entry.message
        return namespace

    async def _reserve(self, namespace: str, size: int, *, is_copy: bool) -> None:
        scope = self.scope(namespace)
        if not is_copy:
            if scope not in self._used_bytes:
                sizes = await self.engine.blobs(scope) | await self.engine.uploads(scope)
                self._used_bytes[scope] = sum(max(each, BLOB_BYTES_MIN) for each in sizes.values())
            self._used_bytes[scope] += size
            if self._used_bytes[scope] > (quota := policy.quota_bytes(self._namespace(namespace))):
                message = (
                    f'the images of the namespace "{namespace}" would exceed {size_text(quota)}:'
                    f" delete some StoredImages, or have its annotation {images.QUOTA} raised"
                )
                raise ApiError(Reason.FORBIDDEN, message)
        if size and shutil.disk_usage(self.engine.directory).free < size + SPARE_BYTES:
            message = (
                f"the control node {self.name} takes no images while {self.engine.directory} has"
                f" less than {size_text(SPARE_BYTES)} of free space"
            )
            raise ApiError(Reason.FORBIDDEN, message)


async def with_digest(
    chunks: AsyncIterable[bytes] | bytes, digest: str
) -> AsyncGenerator[bytes | str, None]:
    """Yield what `BlobStore.append` takes. Without a digest, the upload stays open."""
    if isinstance(chunks, bytes):
        yield chunks
    else:
        async for chunk in chunks:
            yield chunk
    if digest:
        yield digest


def _checked(digest: str) -> str:
    if not images.DIGEST.fullmatch(digest):
        raise ApiError(Reason.BAD_REQUEST, f'the digest "{digest[:80]}" is not sha256:HEX')
    return digest

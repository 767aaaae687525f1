"""Copies blobs between control nodes. The one that lacks a blob reads it from any other."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images.images import TRANSFER_S
from holdfast.api.rpc.v1.image_store_pb2 import BlobChunk, BlobDigests
from holdfast.api.rpc.v1.image_store_pb2_grpc import ImageStoreStub
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError
from holdfast.control.cluster.peers import PeerCredentials
from holdfast.control.features.images.store import BlobStore
from holdfast.control.store.replicated.members import MemberRole, RaftMember
from holdfast.system.process.concurrency import TaskSet

if TYPE_CHECKING:
    from holdfast.control.cluster.manager import ControlManager

CONNECT_S = 3.0
CHUNK_S = 30.0
DIGESTS_MAX = 10_000
"""The most digests in one request."""


class BlobReplicator:
    """One control node's access to the blobs of all. Its methods raise ApiError."""

    def __init__(self, manager: ControlManager, store: BlobStore) -> None:
        self.store = store
        self.tasks = TaskSet()
        self._group = manager.group
        self._credentials = PeerCredentials(manager.ca, lambda: manager.group.member)
        self._fetching = WeakValueDictionary[tuple[str, str], asyncio.Lock]()

    async def fetch(self, namespace: str, digests: Sequence[str]) -> list[str]:
        """Copy the absent blobs to this control node, and return those that no other has sent."""
        missing = await self.store.missing(namespace, digests)
        # The leader comes first, because it has every new image and is alive.
        for status in sorted(
            self._group.members(), key=lambda each: (not each.leads, not each.replicating)
        ):
            if missing and status.member.id != self._group.member:
                with tolerating(Reason.UNAVAILABLE):
                    async with self._connect(status.member) as stub:
                        for digest in missing:
                            await self._copy(stub, namespace, digest)
                missing = await self.store.missing(namespace, missing)
        return missing

    async def ensure(self, namespace: str, digest: str) -> int:
        """Return the size of a blob, after copying it to this control node if necessary."""
        if (size := await self.store.size(namespace, digest)) is None:
            await self.fetch(namespace, [digest])
            size = await self.store.size(namespace, digest)
        if size is None:
            raise ApiError(Reason.NOT_FOUND, f"no control node has the blob {digest}")
        return size

    async def replicate(
        self, member: RaftMember, namespace: str, digests: Sequence[str]
    ) -> list[str]:
        """Have a control node `fetch` blobs."""
        if member.id == self._group.member:
            return await self.fetch(namespace, digests)
        missing = []
        async with self._connect(member) as stub:
            for start in range(0, len(digests), DIGESTS_MAX):
                request = BlobDigests(
                    namespace=namespace, digests=digests[start : start + DIGESTS_MAX]
                )
                missing += (await stub.Replicate(request, timeout=TRANSFER_S)).digests
        return missing

    async def replicate_to_majority(self, namespace: str, digests: Sequence[str]) -> None:
        """Return once most voters have these blobs. The others continue in the background."""

        async def attempt(member: RaftMember) -> str:
            try:
                missing = await self.replicate(member, namespace, digests)
            except ApiError as error:
                return error.message
            return f"{member.name} cannot read it from the others" if missing else ""

        voters = [each.member for each in self._group.members() if each.role is MemberRole.VOTER]
        results = []
        for result in asyncio.as_completed([self.tasks.spawn(attempt(each)) for each in voters]):
            results.append(await result)
            if results.count("") > len(voters) // 2:
                return
        raise ApiError(Reason.CONFLICT, f"too few control nodes can keep the image: {max(results)}")

    async def _copy(self, stub: ImageStoreStub, namespace: str, digest: str) -> None:
        request = BlobChunk(namespace=namespace, digest=digest)

        async def chunks(data: bytes) -> AsyncIterator[bytes | str]:
            while data:
                yield data
                request.offset += len(data)
                data = await read()
            yield digest

        async def read() -> bytes:
            try:
                return bytes((await stub.ReadBlob(request, timeout=CHUNK_S)).data)
            except RpcError as error:
                reason = Reason.NOT_FOUND if grpc_status.has_status(error) else Reason.UNAVAILABLE
                raise ApiError(reason, str(error.details())) from None

        async with self._fetching.setdefault((namespace, digest), asyncio.Lock()):
            with tolerating(Reason.NOT_FOUND, Reason.BAD_REQUEST):  # It is absent or damaged there.
                if await self.store.size(namespace, digest) is None:
                    await self.store.add(namespace, chunks(await read()), is_copy=True)

    @contextlib.asynccontextmanager
    async def _connect(self, member: RaftMember) -> AsyncIterator[Any]:
        for address in member.endpoints:
            channel = GrpcChannel(address, self._credentials.current(), ping_after_s=CONNECT_S)
            try:
                try:
                    await asyncio.wait_for(channel.connect(), CONNECT_S)
                except (TimeoutError, RpcError):
                    continue
                yield ImageStoreStub(channel)
            except RpcError as error:
                message = f"{member.name}: {grpc_status.from_rpc_error(error).message}"
                raise ApiError(Reason.UNAVAILABLE, message) from None
            else:
                return
            finally:
                await channel.close()
        raise ApiError(Reason.UNAVAILABLE, f"{member.name} does not answer")

"""A private containerd, of which only the content store runs. It needs no privileges.

containerd verifies digests, resumes uploads, syncs its files, and stores a blob once although it
shows it only in the namespaces that have uploaded it. Those are called scopes here. It starts at
the first call, and again after it has died. All methods raise ApiError.

Every machine has containerd already, and its API lists and deletes blobs while pushes go on.
Debian's docker-registry must stop writes to collect garbage, and would still need a proxy for RBAC,
the quota and replication.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from google.protobuf.empty_pb2 import Empty

from holdfast.api.containerd.v1 import content_pb2 as content
from holdfast.api.containerd.v1.content_pb2_grpc import ContentStub
from holdfast.api.containerd.v1.namespaces_pb2_grpc import NamespacesStub
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images.images import CHUNK_BYTES, STORE_UNUSABLE
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.system.packages import installed_programs, outside_programs
from holdfast.system.process import concurrency

CALL_S = 60.0
NO_SUCH_BLOB = "the namespace has no such blob"
_BLOB_FILES = "root/io.containerd.content.v1.content/blobs"
_KEEP = {"containerd.io/gc.root": "holdfast"}
_CONFIG = """\
version = 2
imports = []
root = "{path}/root"
state = "{path}/state"
disabled_plugins = [
  "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images", "io.containerd.cri.v1.runtime",
  "io.containerd.internal.v1.opt", "io.containerd.internal.v1.restart", "io.containerd.nri.v1.nri",
  "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.overlayfs",
]
[grpc]
address = "{path}/socket"
uid = {uid}
gid = {gid}
[plugins."io.containerd.metadata.v1.bolt"]
content_sharing_policy = "isolated"
[plugins."io.containerd.gc.v1.scheduler"]
deletion_threshold = 1
"""


class ContentEngine:
    """The blobs in one directory. The owner must close it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._starting = asyncio.Lock()
        self._resources = contextlib.AsyncExitStack()
        self._running: tuple[asyncio.subprocess.Process, GrpcChannel] | None = None

    async def close(self) -> None:
        """Stop containerd."""
        self._running = None
        await self._resources.aclose()

    async def scopes(self) -> list[str]:
        """Return the scopes that have been written to."""
        async with self._channel() as channel:
            reply = await NamespacesStub(channel).List(Empty(), timeout=CALL_S)
        return [item.name for item in reply.namespaces]

    async def blobs(self, scope: str) -> dict[str, int]:
        """Return the sizes of the complete blobs, by digest."""
        async with self._content() as stub:
            replies = stub.List(Empty(), **_options(scope))
            return {item.digest: item.size async for reply in replies for item in reply.info}

    async def size(self, scope: str, digest: str) -> int | None:
        """Return the size of a blob, or None if it is absent."""
        with tolerating(Reason.NOT_FOUND):
            async with self._content() as stub:
                reply = await stub.Info(content.ContentDigest(digest=digest), **_options(scope))
                return int(reply.info.size)
        return None

    async def uploads(self, scope: str) -> dict[str, int]:
        """Return the sizes of the unfinished uploads, by ID."""
        async with self._content() as stub:
            reply = await stub.ListStatuses(Empty(), **_options(scope))
        return {item.ref: item.offset for item in reply.statuses}

    async def read(self, scope: str, digest: str, offset: int) -> bytes:
        """Return up to `CHUNK_BYTES` of a blob."""
        request = content.ReadContentRequest(digest=digest, offset=offset, size=CHUNK_BYTES)
        async with self._content() as stub:
            return b"".join([reply.data async for reply in stub.Read(request, **_options(scope))])

    @contextlib.asynccontextmanager
    async def writer(self, scope: str, upload: str) -> AsyncIterator[UploadWriter]:
        """Begin or continue an upload. Continuing reads all that it has so far."""
        async with self._content() as stub:
            call = stub.Write(metadata=_options(scope)["metadata"])
            try:
                writer = UploadWriter(call)
                await writer.send(content.WriteContentRequest(ref=upload))
                yield writer
            finally:
                try:  # containerd locks the upload until the call has ended.
                    with contextlib.suppress(RpcError, TimeoutError):
                        await call.done_writing()
                        await asyncio.wait_for(call.ended(), CALL_S)
                finally:
                    call.cancel()

    async def abort(self, scope: str, upload: str) -> None:
        """Discard an upload, if it exists."""
        with tolerating(Reason.NOT_FOUND):
            async with self._content() as stub:
                await stub.Abort(content.AbortRequest(ref=upload), **_options(scope))

    async def delete(self, scope: str, digest: str) -> None:
        """Delete a blob, if it exists."""
        with tolerating(Reason.NOT_FOUND):
            async with self._content() as stub:
                await stub.Delete(content.ContentDigest(digest=digest), **_options(scope))

    async def discard_if_damaged(self, digest: str) -> bool:
        """Delete a blob in all scopes unless their shared file is intact. Return whether it did."""
        path = self.directory / _BLOB_FILES / digest.replace(":", "/")
        if await asyncio.to_thread(_digest_of, path) == digest:
            return False
        for scope in await self.scopes():
            await self.delete(scope, digest)
        # containerd deletes the file only later, and until then would prefer it to a new upload.
        await asyncio.to_thread(path.unlink, missing_ok=True)
        return True

    @contextlib.asynccontextmanager
    async def _content(self) -> AsyncIterator[Any]:
        async with self._channel() as channel:
            yield ContentStub(channel)

    @contextlib.asynccontextmanager
    async def _channel(self) -> AsyncIterator[Any]:
        async with self._starting:
            is_alive = self._running is not None and self._running[0].returncode is None
            if self._running is None or not (is_alive and (self.directory / "socket").exists()):
                await self.close()
                try:
                    self._running = await self._start()
                except OSError as error:
                    raise self._unusable(error.strerror) from None
        try:
            yield self._running[1]
        except RpcError as error:
            if error.code() is StatusCode.NOT_FOUND:
                raise ApiError(Reason.NOT_FOUND, NO_SUCH_BLOB) from None
            if error.code() is StatusCode.UNIMPLEMENTED:
                self._running = None  # containerd runs on without the plugins that failed to load.
                raise self._unusable("containerd cannot open its files there") from None
            raise self._unusable(error.details()) from None

    def _unusable(self, cause: str | None) -> ApiError:
        return ApiError(Reason.INTERNAL, f"{STORE_UNUSABLE}{self.directory}: {cause}")

    async def _start(self) -> tuple[asyncio.subprocess.Process, GrpcChannel]:
        program = await asyncio.to_thread(installed_programs.find, outside_programs.CONTAINERD)
        if not program.path:
            message = "a control node needs containerd to keep images: install that package there"
            raise ApiError(Reason.NOT_BUILT, message)
        self.directory.mkdir(mode=0o700, exist_ok=True)
        # The directory's own path may be too long for a socket, so both sides use /proc.
        descriptor = os.open(self.directory, os.O_RDONLY)
        self._resources.callback(os.close, descriptor)
        config = _CONFIG.format(path="/proc/self/cwd", uid=os.geteuid(), gid=os.getegid())
        (self.directory / "config.toml").write_text(config)
        log_path = self.directory / "containerd.log"
        with log_path.open("wb") as output:
            child = await asyncio.create_subprocess_exec(
                *("setpriv", "--pdeathsig", "KILL", program.path),
                *("--config=config.toml", "--log-level=fatal"),
                cwd=self.directory,
                env={"PATH": os.environ.get("PATH", os.defpath)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._resources.push_async_callback(_kill, child)
        channel = GrpcChannel(f"unix:/proc/self/fd/{descriptor}/socket")
        self._resources.push_async_callback(channel.close)
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(CALL_S):
                while child.returncode is None:
                    with contextlib.suppress(RpcError):
                        await channel.connect()
                        return child, channel
                    await asyncio.sleep(0.05)
        raise self._unusable(f"containerd does not start; see {log_path.name} there")


class UploadWriter:
    """An open upload, which has `offset` bytes."""

    def __init__(self, call: Any) -> None:
        self._call = call
        self.offset = 0

    async def send(self, request: content.WriteContentRequest) -> None:
        """Send one request, and wait for its reply."""
        await self._call.write(request)
        self.offset = (await self._call.read()).offset

    async def write(self, data: bytes) -> None:
        """Append at most a few megabytes."""
        await self.send(
            content.WriteContentRequest(action=content.WRITE, offset=self.offset, data=data)
        )

    async def commit(self, digest: str) -> bool:
        """Turn the upload into a blob. Return False if it has another digest."""
        request = content.WriteContentRequest(
            action=content.COMMIT, offset=self.offset, expected=digest, labels=_KEEP
        )
        try:
            await self.send(request)
        except RpcError as error:
            if error.code() is StatusCode.FAILED_PRECONDITION:
                return False
            if error.code() is not StatusCode.ALREADY_EXISTS:
                raise
        return True


def _digest_of(path: Path) -> str:
    """Return the digest of a file, or "" if it is missing."""
    try:
        with path.open("rb") as file:
            return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise ApiError(Reason.INTERNAL, f"cannot read {path}: {error.strerror}") from None


def _options(scope: str) -> dict[str, Any]:
    return {"metadata": (("containerd-namespace", scope),), "timeout": CALL_S}


async def _kill(child: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        child.kill()
    await child.wait()

"""Expose an image's files through containerd's snapshot service, for image volumes.

The CRI of containerd 1.6 and 1.7 cannot mount images, but reports an image's chain ID. A view is a
read-only snapshot of that chain, and keeps the layers even if the image is removed. The gc.root
label protects it from containerd's garbage collector.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from holdfast.api.containerd.v1 import snapshots_pb2 as wire
from holdfast.api.containerd.v1 import snapshots_pb2_grpc
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.runtime.interface import ContainerRuntimeError, ImageMount, RuntimeErrorCode
from holdfast.runtime.processes import NAMESPACE, ContainerdCall

TIMEOUT_S = 30.0
_GC_ROOT_LABELS = {"containerd.io/gc.root": "holdfast"}


class SnapshotViews:
    """Manages read-only snapshots of images under keys that the caller chooses.

    `call` awaits a containerd call, and converts a gRPC error into ContainerRuntimeError.
    """

    def __init__(self, channel: GrpcChannel, call: ContainerdCall) -> None:
        self._snapshots = snapshots_pb2_grpc.SnapshotsStub(channel)
        self._call = call

    async def make(self, snapshotter: str, chain: str, key: str) -> ImageMount:
        """Create a view, or reuse the one with this key, and return its mount.

        `chain` is the image's chain ID. Raises ContainerRuntimeError.
        """
        request = wire.ViewSnapshotRequest(
            snapshotter=snapshotter, key=key, parent=chain, labels=_GC_ROOT_LABELS
        )
        try:
            reply = await self._snapshots.View(request, metadata=NAMESPACE, timeout=TIMEOUT_S)
        except RpcError as error:
            if error.code() is not StatusCode.ALREADY_EXISTS:
                is_missing = error.code() is StatusCode.UNIMPLEMENTED
                code = RuntimeErrorCode.NOT_SUPPORTED if is_missing else RuntimeErrorCode.FAILED
                raise ContainerRuntimeError(code, error.details() or error.code().name) from None
            reply = await self._mounts(snapshotter, key)
        (mount,) = reply.mounts  # A view always has exactly one mount.
        return ImageMount(mount.type, mount.source, tuple(mount.options))

    async def upper_directory(self, snapshotter: str, container_id: str) -> Path:
        """Return the upper directory of a container's overlay. Raises ContainerRuntimeError."""
        for mount in (await self._mounts(snapshotter, container_id)).mounts:
            for name, _, value in (option.partition("=") for option in mount.options):
                if name == "upperdir":
                    return Path(value)
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, "the snapshot is no overlay")

    async def _mounts(self, snapshotter: str, key: str) -> wire.MountsResponse:
        request = wire.MountsRequest(snapshotter=snapshotter, key=key)
        return await self._call(
            self._snapshots.Mounts(request, metadata=NAMESPACE, timeout=TIMEOUT_S)
        )

    async def remove(self, snapshotter: str, key: str) -> None:
        """Remove an unmounted view, if it exists. Raises ContainerRuntimeError."""
        request = wire.RemoveSnapshotRequest(snapshotter=snapshotter, key=key)
        try:
            call = self._snapshots.Remove(request, metadata=NAMESPACE, timeout=TIMEOUT_S)
            await self._call(call)
        except ContainerRuntimeError as failure:
            if failure.code is not RuntimeErrorCode.NOT_FOUND:
                raise


def chain(info: Mapping[str, str]) -> str:
    """Return an image's chain ID from a verbose ImageStatus. Raises ContainerRuntimeError."""
    try:
        return str(json.loads(info["info"])["chainID"])
    except (KeyError, ValueError, TypeError):
        message = "the runtime does not report the image's layers"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message) from None

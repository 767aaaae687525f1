"""The built-in class as a CSI driver, so that the snapshot controllers treat it like any other.

Each call becomes a VolumeTask of the node that has the data. A copy can take hours, so a call waits
only briefly, and the controller repeats it until the copy is complete.

| Call | Meaning |
|---|---|
| CreateSnapshot | Copy a volume, whose ID is its PersistentVolume's name, to a new directory. |
| ListSnapshots, DeleteSnapshot | Look for that directory, or remove it. |
| CreateVolume | Copy a snapshot or volume to the directory `name`. Until then, return no volume. |
| DeleteVolume | Stop that copy, and remove it. |
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects.storage import claims, directories, matching
from holdfast.api.objects.storage.directories import DirectoryState
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeCopy, VolumeLocation, VolumeTask
from holdfast.control.controllers.csi.requests import RESERVED_PREFIX
from holdfast.control.sessions.drivers import CsiCaller, CsiDriverError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.sessions.volume_tasks import OnProgress, VolumeAgents

MAX_PAUSE = "maxPauseSeconds"
"""The VolumeSnapshotClass parameter that limits how long a copy may pause the volume's pods."""
PAUSE_S_DEFAULT, PAUSE_S_MAX = 10, 600
FOLLOW_S = 5.0
"""How long one call waits for a copy."""
CALL_S = 120.0
"""How long one call waits for any other task."""
RETRY_S = 300.0
"""How long a failed copy is not repeated, because each attempt loads the disk and pauses pods."""
_INVALID_ARGUMENT, _FAILED_PRECONDITION, _UNAVAILABLE = 3, 9, 14
"""gRPC status codes."""


class LocalCsiDriver:
    """A `CsiCaller` that serves the built-in class, and passes other calls on to `drivers`."""

    def __init__(
        self,
        view: ClusterView,
        agents: VolumeAgents,
        drivers: CsiCaller,
        clock: Callable[[], float],
    ) -> None:
        self._view = view
        self._agents = agents
        self._drivers = drivers
        self._clock = clock
        self._failures: dict[str, tuple[float, str]] = {}
        """The time of the next attempt and the error of each recently failed copy, by directory."""

    async def call(self, node: str, driver: str, method: str, request: Any) -> Any:
        """See `CsiCaller.call`."""
        if driver != claims.LOCAL:
            return await self._drivers.call(node, driver, method, request)
        handlers: dict[str, Callable[[str, Any], Awaitable[Any]]] = {
            "CreateSnapshot": self._create_snapshot,
            "ListSnapshots": self._list_snapshots,
            "DeleteSnapshot": self._delete_snapshot,
            "CreateVolume": self._create_volume,
            "DeleteVolume": self._delete_volume,
        }
        if method not in handlers:
            raise CsiDriverError(_INVALID_ARGUMENT, f"{claims.LOCAL} is not a CSI driver")
        try:
            async with concurrency.timeout(CALL_S):
                return await handlers[method](node, request)
        except TimeoutError:
            raise CsiDriverError(_UNAVAILABLE, "the node has not finished yet") from None
        except ApiError as error:
            code = _UNAVAILABLE if error.reason is Reason.UNAVAILABLE else _FAILED_PRECONDITION
            raise CsiDriverError(code, error.message) from None

    async def _create_snapshot(
        self, _node: str, request: wire.CreateSnapshotRequest
    ) -> wire.CreateSnapshotResponse:
        pause_s = _parse_pause_s(request.parameters)
        volume = self._source_volume(request.source_volume_id)
        place = snapshots.LocalSnapshot(node_of(volume), request.name)
        snapshot = wire.Snapshot(
            snapshot_id=place.handle,
            size_bytes=int(matching.capacity_bytes(volume)),
            ready_to_use=await self._copy_volume(place.node, volume, place.directory, pause_s),
        )
        return wire.CreateSnapshotResponse(snapshot=snapshot)

    async def _list_snapshots(
        self, _node: str, request: wire.ListSnapshotsRequest
    ) -> wire.ListSnapshotsResponse:
        response = wire.ListSnapshotsResponse()
        if place := snapshots.parse_local_handle(request.snapshot_id):
            task = VolumeTask(id=f"check-{place.directory}", check_copy=place.directory)
            await self._run(place.node, task)
            await self._agents.cancel(place.node, task.id)  # The node forgets the result.
            response.entries.add(snapshot={"snapshot_id": place.handle, "ready_to_use": True})
        return response

    async def _delete_snapshot(
        self, _node: str, request: wire.DeleteSnapshotRequest
    ) -> wire.DeleteSnapshotResponse:
        if place := snapshots.parse_local_handle(request.snapshot_id):
            await self._remove(*place)
        return wire.DeleteSnapshotResponse()

    async def _create_volume(
        self, node: str, request: wire.CreateVolumeRequest
    ) -> wire.CreateVolumeResponse:
        source = request.volume_content_source
        if place := snapshots.parse_local_handle(source.snapshot.snapshot_id):
            location = VolumeLocation(directory=place.directory)
            is_done = await self._copy(node, VolumeCopy(source=location, target=request.name))
        else:
            volume = self._source_volume(source.volume.volume_id)
            is_done = await self._copy_volume(node, volume, request.name, PAUSE_S_DEFAULT)
        created = wire.Volume(volume_id=request.name) if is_done else None
        return wire.CreateVolumeResponse(volume=created)

    async def _delete_volume(
        self, node: str, request: wire.DeleteVolumeRequest
    ) -> wire.DeleteVolumeResponse:
        await self._remove(node, request.volume_id)
        return wire.DeleteVolumeResponse()

    def _source_volume(self, name: str) -> core.PersistentVolume:
        """Return a built-in volume whose data is complete and will stay. Raises ApiError."""
        entry = self._view.get(claims.VOLUMES, "", name)
        if entry is None or not claims.is_builtin(entry.message):
            raise ApiError(Reason.NOT_FOUND, f'the built-in volume "{name}" does not exist')
        volume: core.PersistentVolume = entry.message
        is_protected = claims.VOLUME_PROTECTION in volume.metadata.finalizers
        if volume.metadata.HasField("deletionTimestamp") and not is_protected:
            raise ApiError(Reason.CONFLICT, f'the volume "{name}" is being deleted')
        if directories.state(volume, ()) is DirectoryState.POPULATING:
            claim = volume.spec.claimRef.name
            raise ApiError(Reason.CONFLICT, f'the data of claim "{claim}" is not complete yet')
        return volume

    async def _copy_volume(
        self, node: str, volume: core.PersistentVolume, target: str, pause_s: int
    ) -> bool:
        """Like `_copy`, and reject the copy if the node may have been removing the source."""
        reference = volume.spec.claimRef
        request = VolumeCopy(
            source=VolumeLocation(
                namespace=reference.namespace,
                claim=reference.name,
                directory=volume.spec.persistentVolumeSource.local.path,
            ),
            target=target,
            source_may_be_missing=directories.state(volume, ()) is DirectoryState.PENDING,
            max_pause_s=pause_s,
        )
        if not await self._copy(node, request):
            return False
        try:
            if node_of(self._source_volume(volume.metadata.name)) != node:
                raise ApiError(Reason.CONFLICT, "the volume was moved while it was being copied")
        except ApiError:
            await self._remove(node, target)
            raise
        return True

    async def _copy(self, node: str, request: VolumeCopy) -> bool:
        """Start or follow a copy, and return whether it is complete. Raises ApiError."""
        now = self._clock()
        self._failures = {k: failure for k, failure in self._failures.items() if failure[0] > now}
        if failure := self._failures.get(request.target):
            raise ApiError(Reason.CONFLICT, failure[1])
        task = VolumeTask(id=_copy_id(request.target), copy=request)
        loop = asyncio.get_running_loop()

        def on_progress(_update: object) -> None:
            if following.when() is None:
                following.reschedule(loop.time() + FOLLOW_S)

        try:
            # The time counts from the node's first report, so that silence is an error.
            async with concurrency.timeout(None) as following:
                await self._run(node, task, on_progress)
        except TimeoutError:
            return False
        except ApiError as error:
            if error.reason not in (Reason.UNAVAILABLE, Reason.NOT_BUILT):
                self._failures[request.target] = (self._clock() + RETRY_S, error.message)
            raise
        return True

    async def _remove(self, node: str, directory: str) -> None:
        """Stop a copy and remove it. A node that has left the cluster keeps it. Raises ApiError."""
        self._failures.pop(directory, None)
        if self._view.get("nodes", "", node) is None:
            return
        task = VolumeTask(id=f"remove-{directory}", remove_copy=directory)
        try:
            await self._run(node, VolumeTask(id=_copy_id(directory), cancel=True))
            await self._run(node, task)
        except ApiError as error:
            if error.reason is not Reason.NOT_BUILT:  # Such an agent has made no copy.
                raise
        await self._agents.cancel(node, task.id)  # The node forgets the result.

    async def _run(
        self, node: str, task: VolumeTask, on_progress: OnProgress | None = None
    ) -> None:
        if self._view.get("nodes", "", node) is None:
            raise ApiError(Reason.NOT_FOUND, f'node "{node}" is not in the cluster')
        try:
            await self._agents.run(node, task, on_progress)
        except ApiError as error:
            if error.reason is not Reason.NOT_BUILT:
                raise
            text = f'node "{node}" cannot copy volumes: it is hollow, or its agent needs an upgrade'
            raise ApiError(Reason.NOT_BUILT, text) from None


def _copy_id(directory: str) -> str:
    return f"copy-{directory}"


def _parse_pause_s(parameters: Mapping[str, str]) -> int:
    """Check the parameters of a VolumeSnapshotClass, and return the pause. Raises ApiError."""
    for name in sorted(parameters):
        if name != MAX_PAUSE and not name.startswith(RESERVED_PREFIX):
            text = (
                f"parameters.{name} of the VolumeSnapshotClass is unknown: only {MAX_PAUSE} exists"
            )
            raise ApiError(Reason.INVALID, text)
    text = parameters.get(MAX_PAUSE, str(PAUSE_S_DEFAULT))
    if not (text.isdecimal() and len(text) < 5 and int(text) <= PAUSE_S_MAX):
        rule = f"must be a whole number from 0 to {PAUSE_S_MAX}"
        raise ApiError(Reason.INVALID, f"parameters.{MAX_PAUSE} of the VolumeSnapshotClass {rule}")
    return int(text)

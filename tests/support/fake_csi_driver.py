"""A fake CSI driver that enforces the CSI specification, and its registration on nodes."""

from __future__ import annotations

import random
from typing import Any

from holdfast.api.csi.v1 import csi_pb2 as wire
from holdfast.api.objects.storage import csi
from holdfast.api.storage.v1 import storage_pb2 as storage
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions.drivers import CsiDriverError
from tests.support.world import World

NAME = "disks.test"
NOT_FOUND, EXISTS, FAILED, UNAVAILABLE = 5, 6, 9, 14
"""The gRPC status codes NOT_FOUND, ALREADY_EXISTS, FAILED_PRECONDITION and UNAVAILABLE."""


class FakeCsiDriver:
    """An in-memory CSI driver.

    `volumes` maps a volume ID to its name and size. `attached` holds pairs of volume ID and node
    ID. `failure_rate` is the probability that a call fails before it takes effect. With the same
    probability, a call takes effect but its reply is lost.
    """

    def __init__(self, seed: int = 0, name: str = NAME) -> None:
        self.name = name
        self.volumes: dict[str, tuple[str, int]] = {}
        self.attached: set[tuple[str, str]] = set()
        self.snapshots: dict[str, wire.Snapshot] = {}  # By ID. Each is ready at the second call.
        self.calls: list[tuple[str, str, Any]] = []
        self.free_bytes: dict[str, int] = {}  # By rack, the driver's only topology key.
        self.failure_rate = 0.0
        self.error: CsiDriverError | None = None
        self._rng = random.Random(seed)

    async def call(self, node: str, driver: str, method: str, request: Any) -> Any:
        """Handle a call, with the interface of `CsiCaller`."""
        assert driver == self.name
        self.calls.append((node, method, request))
        if self.error is not None:
            raise self.error
        if self._rng.random() < self.failure_rate:
            raise CsiDriverError(UNAVAILABLE, "the call failed before it took effect")
        reply = getattr(self, f"_{method}")(request)
        if self._rng.random() < self.failure_rate:
            raise CsiDriverError(UNAVAILABLE, "the call took effect, but its reply was lost")
        return reply

    def _CreateVolume(self, request: wire.CreateVolumeRequest) -> Any:  # noqa: N802
        size = request.capacity_range.required_bytes
        volume_id = next(
            (i for i, record in self.volumes.items() if record[0] == request.name), None
        )
        if volume_id is None:
            volume_id = f"disk-{len(self.calls)}"
            self.volumes[volume_id] = (request.name, size)
        elif self.volumes[volume_id][1] < size:
            raise CsiDriverError(EXISTS, "a smaller volume with this name exists")
        volume = wire.Volume(volume_id=volume_id, capacity_bytes=size)
        return wire.CreateVolumeResponse(volume=volume)

    def _CreateSnapshot(self, request: wire.CreateSnapshotRequest) -> Any:  # noqa: N802
        snapshot_id = f"id-of-{request.name}"
        if snapshot_id in self.snapshots:
            self.snapshots[snapshot_id].ready_to_use = True
        elif request.source_volume_id not in self.volumes:
            raise CsiDriverError(NOT_FOUND, "no such volume")
        else:
            size = self.volumes[request.source_volume_id][1]
            self.snapshots[snapshot_id] = wire.Snapshot(snapshot_id=snapshot_id, size_bytes=size)
        return wire.CreateSnapshotResponse(snapshot=self.snapshots[snapshot_id])

    def _ListSnapshots(self, request: wire.ListSnapshotsRequest) -> Any:  # noqa: N802
        snapshot = self.snapshots.get(request.snapshot_id)
        return wire.ListSnapshotsResponse(entries=[{"snapshot": snapshot}] if snapshot else [])

    def _DeleteSnapshot(self, request: wire.DeleteSnapshotRequest) -> Any:  # noqa: N802
        self.snapshots.pop(request.snapshot_id, None)
        return wire.DeleteSnapshotResponse()

    def _GetCapacity(self, request: wire.GetCapacityRequest) -> Any:  # noqa: N802
        rack = request.accessible_topology.segments.get(f"{self.name}/rack", "")
        return wire.GetCapacityResponse(available_capacity=self.free_bytes[rack])

    def _DeleteVolume(self, request: wire.DeleteVolumeRequest) -> Any:  # noqa: N802
        if any(volume == request.volume_id for volume, _ in self.attached):
            raise CsiDriverError(FAILED, "it is attached")
        self.volumes.pop(request.volume_id, None)
        return wire.DeleteVolumeResponse()

    def _ControllerPublishVolume(self, request: Any) -> Any:  # noqa: N802
        if request.volume_id not in self.volumes:
            raise CsiDriverError(NOT_FOUND, "no such volume")
        if any(v == request.volume_id and n != request.node_id for v, n in self.attached):
            raise CsiDriverError(FAILED, "it is attached to another node")
        self.attached.add((request.volume_id, request.node_id))
        return wire.ControllerPublishVolumeResponse(publish_context={"device": "sdb"})

    def _ControllerUnpublishVolume(self, request: Any) -> Any:  # noqa: N802
        self.attached.discard((request.volume_id, request.node_id))
        return wire.ControllerUnpublishVolumeResponse()

    def _ControllerExpandVolume(self, request: Any) -> Any:  # noqa: N802
        name, size = self.volumes[request.volume_id]
        size = max(size, request.capacity_range.required_bytes)
        self.volumes[request.volume_id] = (name, size)
        return wire.ControllerExpandVolumeResponse(
            capacity_bytes=size, node_expansion_required=True
        )

    def _ControllerModifyVolume(self, request: Any) -> Any:  # noqa: N802
        assert request.volume_id in self.volumes
        return wire.ControllerModifyVolumeResponse()

    def _NodeExpandVolume(self, request: Any) -> Any:  # noqa: N802
        assert request.capacity_range.required_bytes == self.volumes[request.volume_id][1]
        return wire.NodeExpandVolumeResponse()


async def register(
    world: World,
    node: str,
    *abilities: str,
    topology: str = "",
    limit: int = 0,
    name: str = NAME,
) -> None:
    """Create a CSINode that reports the driver and its controller capabilities on `node`.

    `abilities` lists the capabilities, and defaults to create, publish and expand. `topology` is
    the node's rack, and `limit` is its maximum number of attached volumes (0 for no limit).
    """
    csi_node = storage.CSINode()
    csi_node.metadata.name = node
    segments = {f"{name}/rack": topology} if topology else {}
    capabilities = csi.CsiNodeCapabilities(
        frozenset(abilities or (csi.CREATE, csi.PUBLISH, csi.EXPAND)), segments
    )
    csi_node.metadata.annotations[csi.CAPABILITIES_PREFIX + name] = capabilities.text()
    entry = csi_node.spec.drivers.add(name=name, nodeID=f"id-of-{node}")
    entry.topologyKeys.extend(segments)
    if limit:
        entry.allocatable.count = limit
    await world.do(Intent(IntentVerb.CREATE, csi.NODES, "", node, csi_node))

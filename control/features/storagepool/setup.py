"""Adds the storage pool to a control node. Most of its code is loaded only once a pool exists."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any

from holdfast.api.csi.v1.csi_pb2 import ControllerModifyVolumeRequest, DeleteVolumeResponse
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.storagepool import pools
from holdfast.api.objects.storage import claims, deleted, replicated
from holdfast.api.objects.storage.replicated import DRIVER
from holdfast.api.rpc.v1.storage_reports_pb2 import (
    PoolMeasurement,
    PoolUsageReply,
    PoolUsageRequest,
    StorageAssignment,
    StorageReport,
    VolumeKey,
    VolumeKeyRequest,
)
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.control.access.authorization import authorize
from holdfast.control.cluster.manager import ControllerInputs, ControlManager, LeaderTerm, RpcGuards
from holdfast.control.features.storagepool import caller, deleted_volumes
from holdfast.control.informer import wait_until
from holdfast.control.rpc.interceptors import leader_only, unary
from holdfast.control.sessions.drivers import CsiCaller, CsiDriverError
from holdfast.system.process.imports import preload

if TYPE_CHECKING:
    from holdfast.api.csi.v1.csi_pb2 import DeleteVolumeRequest
    from holdfast.api.identity import Identity
    from holdfast.control.features.storagepool.keeper import PoolKeeper

NO_POOL_INTERVAL_S = 10.0
_FAILED_PRECONDITION = 9
"""The gRPC status code."""


def register(manager: ControlManager) -> None:
    """Add the service, the leader's component and the way to the pool's CSI driver."""
    service = StorageService(manager)
    manager.hooks.services.append(service.handlers)
    manager.hooks.controller_inputs.append(service.intercept_calls)
    manager.hooks.leader_components["storage-pool"] = service.lead
    manager.planner.hooks.live_data.append(service.measurement)


class StorageService:
    """Implements holdfast.api.rpc.v1.Storage. It is also the controllers' `CsiCaller`."""

    def __init__(self, manager: ControlManager) -> None:
        self._manager = manager
        self._cache = manager.cache
        self._drivers: CsiCaller = manager.drivers
        self._keeper: PoolKeeper | None = None

    def handlers(self, rpc: RpcGuards) -> Iterator[ServiceHandler]:
        """Yield the handler to register with the gRPC server."""
        report, key = leader_only(rpc.require, self._report), leader_only(rpc.require, self._key)
        usage = leader_only(rpc.require, self._usage)
        methods = {
            "Report": unary("Storage/Report", rpc.authenticate, StorageReport, report),
            "GetVolumeKey": unary("Storage/GetVolumeKey", rpc.authenticate, VolumeKeyRequest, key),
            "GetUsage": unary("Storage/GetUsage", rpc.authenticate, PoolUsageRequest, usage),
        }
        yield ServiceHandler(pools.SERVICE, methods)

    async def lead(self, term: LeaderTerm) -> None:
        """Keep the pool whenever there is one, until cancelled."""
        while True:
            await wait_until(
                self._cache, lambda: self._cache.get(*replicated.POOL_KEY), replicated.POOLS
            )
            await preload(f"{__package__}.keeper")
            from holdfast.control.features.storagepool.keeper import PoolKeeper

            if entry := self._cache.get(*replicated.POOL_KEY):
                self._keeper = PoolKeeper(self._manager, term)
                try:
                    await self._keeper.run(entry.message.metadata.uid)
                finally:
                    self._keeper = None

    def measurement(self) -> PoolMeasurement | None:
        """Return the volumes' last known usage, for the health rule."""
        return self._keeper.meter.result if self._keeper else None

    def intercept_calls(self, inputs: ControllerInputs) -> None:
        """Put `call` in front of the other drivers."""
        self._drivers, inputs.drivers = inputs.drivers, self

    async def call(self, node: str, driver: str, method: str, request: Any) -> Any:
        """See `CsiCaller.call`."""
        if driver != DRIVER or method.startswith("Node"):
            return await self._drivers.call(node, driver, method, request)
        if self._keeper is None:
            raise CsiDriverError(caller.UNAVAILABLE, "the storage pool is not running")
        gate = self._keeper.snapshot_gate
        if method == "CreateSnapshot" and (excess := gate.admit(self._cache, request.name)):
            raise CsiDriverError(_FAILED_PRECONDITION, excess)
        if method == "DeleteVolume":
            return await self._delete_volume(self._keeper, request)
        reports, inventory = self._keeper.reports, self._keeper.inventory
        reply = await caller.call_controller(self._cache, reports, self._drivers, method, request)
        if method == "DeleteSnapshot":
            inventory.note_erased(request.snapshot_id)
        return reply

    async def _delete_volume(
        self, keeper: PoolKeeper, request: DeleteVolumeRequest
    ) -> DeleteVolumeResponse:
        """Erase a volume, or have the monitors record it as deleted."""
        view, handle = self._cache, request.volume_id
        send = partial(caller.call_controller, view, keeper.reports, self._drivers)
        if record := deleted_volumes.record_to_keep(view, handle, self._manager.clock()):
            parameters = {deleted.ANNOTATION: deleted.encode([record])}
            change = ControllerModifyVolumeRequest(volume_id=handle, mutable_parameters=parameters)
            await send("ControllerModifyVolume", change)
        # It may have been discarded meanwhile.
        if not (record and deleted_volumes.record_to_keep(view, handle, self._manager.clock())):
            record = None
            await send("DeleteVolume", request)
        keeper.inventory.note_erased(handle, record)
        await keeper.list_deleted_volumes()
        return DeleteVolumeResponse()

    async def _report(self, report: StorageReport, identity: Identity) -> StorageAssignment:
        name, entry = _node_of(identity), self._cache.get(*replicated.POOL_KEY)
        node, current = (
            self._cache.get("nodes", "", name),
            entry.message.metadata.uid if entry else "",
        )
        lost = node.message.metadata.annotations.get(pools.DECLARED_LOST, "") if node else ""
        if lost not in ("", current) and report.cluster_id == lost and not report.erased:
            return StorageAssignment(cluster_id=lost, erase=True, interval_s=NO_POOL_INTERVAL_S)
        if entry is None:
            return StorageAssignment(interval_s=NO_POOL_INTERVAL_S)
        return self._running().receive(name, report, entry.message)

    async def _key(self, request: VolumeKeyRequest, identity: Identity) -> VolumeKey:
        name, entry = _node_of(identity), self._cache.get(*replicated.POOL_KEY)
        if entry is None:
            raise ApiError(Reason.NOT_FOUND, "the cluster has no storage pool")
        return self._running().volume_key(name, request.volume_id, entry.message)

    async def _usage(self, request: PoolUsageRequest, identity: Identity) -> PoolUsageReply:
        authorize(identity, "list", claims.CLAIMS, namespace=request.namespace, view=self._cache)
        if self._cache.get(*replicated.POOL_KEY) is None:
            raise ApiError(Reason.NOT_FOUND, "the cluster has no storage pool")
        return self._running().usage_of(request.namespace)

    def _running(self) -> PoolKeeper:
        if self._keeper is None:
            raise ApiError(Reason.UNAVAILABLE, "the leader is starting")
        return self._keeper


def _node_of(identity: Identity) -> str:
    if not identity.node:
        raise ApiError(Reason.FORBIDDEN, "only nodes may use the storage service")
    return identity.node

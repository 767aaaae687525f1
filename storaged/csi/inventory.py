"""Compares the pool's contents with what the cluster knows, when the leader asks for that."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

import structlog

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.features.storagepool import adoption, keys
from holdfast.api.features.storagepool.pools import UNKNOWN_MAX
from holdfast.api.messages import copy_of
from holdfast.api.objects.storage import deleted
from holdfast.api.rpc.v1.storage_reports_pb2 import PoolInventory, PoolInventoryRequest
from holdfast.storaged.commands import EngineError
from holdfast.storaged.csi import claim_records, deletion_records, handles
from holdfast.system.process.concurrency import wait_for_event

if TYPE_CHECKING:
    from holdfast.storaged.ceph.user import CephUser
    from holdfast.storaged.csi.controller import ReplicatedController, VolumeBackend

RETRY_S = 10.0

log = structlog.get_logger()


class InventoryTaker:
    """Answers the leader's latest request."""

    def __init__(
        self, admin: CephUser, controller: ReplicatedController, backends: Sequence[VolumeBackend]
    ) -> None:
        self._admin = admin
        self._controller = controller
        self._backends = backends
        self._request = PoolInventoryRequest()
        self._asked = asyncio.Event()
        self.answer = PoolInventory()
        """What to report."""

    def ask(self, request: PoolInventoryRequest) -> None:
        """Take the request of an assignment. An empty one withdraws the last."""
        if request.id != self._request.id:
            self._request, self.answer = copy_of(request), PoolInventory(id=request.id)
            self._asked.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._asked.clear()
            if (answer := self.answer).id and not answer.complete:
                try:
                    answer.CopyFrom(await self._take(self._request))
                except (EngineError, OSError, LookupError, ValueError) as error:
                    answer.error = str(error)
                    log.warning("cannot list the pool's volumes", why=answer.error)
            await wait_for_event(self._asked, RETRY_S)

    async def _take(self, request: PoolInventoryRequest) -> PoolInventory:
        for user in request.revoked_users:
            detach = csi.ControllerUnpublishVolumeRequest(
                volume_id=user.partition(".")[0], secrets={keys.USER_FIELD: user}
            )
            await self._controller.unpublish_volume(detach)
        records = set(await deletion_records.read_all(self._admin))
        for record in records.intersection(deleted.decode(request.adopted)):
            await deletion_records.remove(self._admin, record.handle)
            records.remove(record)
        found = {
            handle: backend
            for backend in self._backends
            for volume_id in await backend.list_volumes()
            for handle in await backend.list_handles(volume_id)
            if handles.is_for_users(handle)
        }
        missing = (h for h in request.handles if h not in found and not adoption.is_snapshot(h))
        users = set(await self._controller.list_users()).difference(request.users)
        answer = PoolInventory(
            id=request.id,
            complete=True,
            missing=sorted(missing)[:UNKNOWN_MAX],
            unknown_users=sorted(users)[:UNKNOWN_MAX],
            deleted=deleted.encode(deleted.within_limits(records)),
        )
        names = {*map(adoption.object_name, request.handles), *(each.name for each in records)}
        for handle in sorted(h for h in found if adoption.object_name(h) not in names)[
            :UNKNOWN_MAX
        ]:
            claim, mode = await claim_records.read(self._admin, handle.partition("@")[0])
            size = None if adoption.is_snapshot(handle) else await found[handle].size_bytes(handle)
            answer.unknown.add(handle=handle, claim=claim, volumeMode=mode, sizeBytes=size)
        return answer

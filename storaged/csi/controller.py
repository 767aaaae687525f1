"""CSI's controller service. The leader calls it only on nodes with a monitor.

Attaching a volume creates a Ceph user who can reach only that volume (I9). Detaching revokes that
and shuts the user's clients out, so it is safe while the node may still have the volume mounted.
"""

from __future__ import annotations

import contextlib
import errno
import time
from typing import TYPE_CHECKING, Protocol

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.features.storagepool import keys
from holdfast.api.objects.storage import deleted
from holdfast.storaged.ceph import config
from holdfast.storaged.commands import EngineError, ignoring
from holdfast.storaged.csi import claim_records, deletion_records, fencing, handles, requests

if TYPE_CHECKING:
    from holdfast.storaged.pool.member import PoolMember

_REVOKED = ["mon", "allow r", "osd", "allow r pool=none", "mds", "allow r path=/none"]
"""A client that could not log in would wait for ever. With these, its requests fail instead."""


class VolumeBackend(Protocol):
    """One type of volume. The methods can be repeated, and raise EngineError."""

    async def create(self, volume: requests.NewVolume) -> str:
        """Create a volume with all its data, and return its ID."""

    async def delete(self, volume_id: str) -> None:
        """Delete a volume, and keep its snapshots."""

    async def expand(self, volume_id: str, size_bytes: int) -> int:
        """Give a volume at least this size, and return its size."""

    async def create_snapshot(self, volume_id: str, name: str) -> int:
        """Take a snapshot, and return the size that a copy needs."""

    async def delete_snapshot(self, volume_id: str, name: str) -> None:
        """Delete a snapshot, if it exists."""

    async def access(self, volume_id: str) -> tuple[dict[str, str], dict[str, str]]:
        """Return Ceph's permissions for using a volume, and what a node must know to mount it."""

    async def shut_out(self, volume_id: str, user: str) -> bool:
        """Blocklist the clients of a user who has lost access. Return whether there were any."""

    async def list_volumes(self) -> list[str]:
        """Return the IDs of all volumes, including incomplete ones and deleted ones' remains."""

    async def list_handles(self, volume_id: str) -> list[str]:
        """Return the IDs of a volume's snapshots, and its own if it can be mounted."""

    async def size_bytes(self, volume_id: str) -> int:
        """Return a volume's capacity."""


class ReplicatedController:
    """Each method serves the CSI call of the same name."""

    def __init__(self, member: PoolMember, block: VolumeBackend, shared: VolumeBackend) -> None:
        self._member = member
        self._admin = member.admin
        self._block = block
        self._shared = shared

    def _backend(self, volume_id: str) -> VolumeBackend:
        if self._member.monitor is None or not self._admin.path.exists():
            raise EngineError(errno.EAGAIN, f"node {self._member.name} has no monitor")
        return self._shared if handles.is_shared(volume_id) else self._block

    async def create_volume(self, request: csi.CreateVolumeRequest) -> csi.CreateVolumeResponse:
        """Create an empty volume, or an independent copy."""
        wanted = requests.new_volume(request)
        volume_id = await self._backend(wanted.id).create(wanted)
        parts = (f"csi.storage.k8s.io/pvc/{part}" for part in ("namespace", "name"))
        claim = "/".join(request.parameters.get(part, "") for part in parts)
        is_raw = any(each.HasField("block") for each in request.volume_capabilities)
        with contextlib.suppress(EngineError):  # Attaching the volume records it too.
            await claim_records.write(self._admin, volume_id, claim, is_raw=is_raw)
        source = request.volume_content_source if wanted.source else None
        return csi.CreateVolumeResponse(
            volume=csi.Volume(
                volume_id=volume_id, capacity_bytes=wanted.size_bytes, content_source=source
            )
        )

    async def delete_volume(self, request: csi.DeleteVolumeRequest) -> None:
        """Delete a volume. The users that were shut out of it stay, because they may return."""
        await self._backend(request.volume_id).delete(request.volume_id)
        await claim_records.remove(self._admin, request.volume_id)
        await deletion_records.remove(self._admin, request.volume_id)

    async def modify_volume(self, request: csi.ControllerModifyVolumeRequest) -> None:
        """Record a volume as deleted. The driver does not offer this call for anything else."""
        self._backend(request.volume_id)
        records = deleted.decode(request.mutable_parameters.get(deleted.ANNOTATION, ""))
        if [record.handle for record in records] != [request.volume_id]:
            raise handles.VolumeRequestError("mutable_parameters: a volume cannot be modified")
        await deletion_records.write(self._admin, records[0])

    async def publish_volume(
        self, request: csi.ControllerPublishVolumeRequest
    ) -> csi.ControllerPublishVolumeResponse:
        """Create the attachment's user. The node gets the key from the leader."""
        requests.check_use(request.volume_id, request.volume_capability)
        permissions, context = await self._backend(request.volume_id).access(request.volume_id)
        await deletion_records.remove(self._admin, request.volume_id)
        user = request.secrets.get(keys.USER_FIELD, "")
        entity = f"client.{user}"
        key = keys.derive_for_attachment(self._member.assignment.root_secret, user)
        # Unlike `auth import`, this cannot restore the permissions of a user who was shut out.
        caps = [word for pair in permissions.items() for word in pair]
        try:
            await self._admin.send(
                "auth add", config.keyring(entity, key), entity=entity, caps=caps
            )
        except EngineError as error:
            if error.code not in (errno.EEXIST, errno.EINVAL):
                raise
            # If the user exists with another key or was shut out, the node reports its rejection,
            # and the leader replaces the attachment.
            await self._admin.send("auth get", entity=entity)
        claim, capability = request.secrets.get(keys.CLAIM_FIELD, ""), request.volume_capability
        await claim_records.write(
            self._admin, request.volume_id, claim, is_raw=capability.HasField("block")
        )
        return csi.ControllerPublishVolumeResponse(publish_context=context)

    async def unpublish_volume(self, request: csi.ControllerUnpublishVolumeRequest) -> None:
        """Return once no client of the attachment can write any more."""
        backend, user = self._backend(request.volume_id), request.secrets.get(keys.USER_FIELD, "")
        with ignoring(errno.ENOENT):
            await self._admin.send("auth caps", entity=f"client.{user}", caps=_REVOKED)
        had_clients = await backend.shut_out(request.volume_id, user)
        if not had_clients and request.reason == request.NODE_CLEANUP_SUCCEEDED:
            await self._admin.send("auth rm", entity=f"client.{user}")
        else:
            await fencing.wait_for_disks(self._admin)

    async def list_users(self) -> list[str]:
        """Return the attachments' users that have not been shut out. This is no call of CSI."""
        entries = (await self._admin.query("auth ls"))["auth_dump"]
        active = (each["entity"] for each in entries if each["caps"].get("osd") not in _REVOKED)
        names = (entity.removeprefix("client.") for entity in active)
        return [
            name for name in names if "." in name and handles.is_for_users(name.partition(".")[0])
        ]

    async def expand_volume(
        self, request: csi.ControllerExpandVolumeRequest
    ) -> csi.ControllerExpandVolumeResponse:
        """Grow an image, or raise a quota."""
        volume_id, size = request.volume_id, requests.size_of(request.capacity_range)
        return csi.ControllerExpandVolumeResponse(
            capacity_bytes=await self._backend(volume_id).expand(volume_id, size),
            node_expansion_required=not handles.is_shared(volume_id),
        )

    async def create_snapshot(
        self, request: csi.CreateSnapshotRequest
    ) -> csi.CreateSnapshotResponse:
        """Take a snapshot, which is ready at once."""
        snapshot_id = f"{request.source_volume_id}@{request.name}"
        volume_id, name = handles.split_snapshot(snapshot_id)
        snapshot = csi.Snapshot(
            snapshot_id=snapshot_id,
            source_volume_id=volume_id,
            size_bytes=await self._backend(volume_id).create_snapshot(volume_id, name),
            creation_time=csi.Snapshot.Time(seconds=int(time.time())),
            ready_to_use=True,
        )
        return csi.CreateSnapshotResponse(snapshot=snapshot)

    async def delete_snapshot(self, request: csi.DeleteSnapshotRequest) -> None:
        """Delete a snapshot."""
        volume_id, name = handles.split_snapshot(request.snapshot_id)
        await self._backend(volume_id).delete_snapshot(volume_id, name)

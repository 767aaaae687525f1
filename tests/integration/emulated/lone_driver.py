"""Serve the driver of replicated volumes on a machine that is not a node of the pool's cluster.

`test_kernel_clients.py` runs this program in the storage daemon's unit. Files in /root take the
leader's place: `attachment` has the UID of the attachments, and `broken` gets the broken pods.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from holdfast.api.features.storagepool import keys
from holdfast.api.local import storage_files
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment, VolumeKey
from holdfast.storaged.clients import kernel
from holdfast.storaged.csi.controller import ReplicatedController
from holdfast.storaged.csi.images import BlockVolumes
from holdfast.storaged.csi.node import ReplicatedMounter
from holdfast.storaged.csi.server import ReplicatedDriver
from holdfast.storaged.csi.subvolumes import SharedVolumes
from holdfast.storaged.pool.member import PoolMember
from holdfast.system.files import atomic_files
from holdfast.system.process import ready

NODE_DIR = Path("/var/lib/holdfast/node")
SOCKET, ATTACHMENT, BROKEN = (Path("/root", name) for name in ("csi", "attachment", "broken"))


async def main() -> None:
    assert await kernel.is_available()
    member, own_dir = PoolMember("", NODE_DIR), NODE_DIR / storage_files.DIRECTORY
    assignment, admin = member.assignment, member.admin
    member.name = assignment.monitors[0].node  # Only such a node makes clones.
    admin.configure(assignment, keys.derive(assignment.root_secret, admin.name))

    async def login(volume_id: str) -> tuple[StorageAssignment, VolumeKey]:
        user = keys.attachment_user(volume_id, ATTACHMENT.read_text())
        return assignment, VolumeKey(user=user, key=keys.derive(assignment.root_secret, user))

    mounter = ReplicatedMounter(own_dir / "volumes", "kernel", login)
    shared = SharedVolumes(admin, kernel.KernelClient, own_dir / "copies")
    controller = ReplicatedController(member, BlockVolumes(admin), shared)
    async with asyncio.TaskGroup() as group:
        group.create_task(ReplicatedDriver("emulated", controller, mounter).serve(SOCKET))
        group.create_task(mounter.probe_forever())
        ready.announce()
        while True:
            text = " ".join(mounter.broken_pods())
            atomic_files.write(BROKEN, text.encode(), atomic_files.Durability.NONE)
            await asyncio.sleep(3)


if __name__ == "__main__":
    asyncio.run(main())

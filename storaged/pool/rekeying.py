"""A node's part in rotating the pool's keys. The leader's module `rotation` has the steps.

A node never goes back to older keys, which a leader from an older backup file would send.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool import keys
from holdfast.storaged.ceph import config
from holdfast.storaged.ceph.user import REJECTED, CephUser
from holdfast.storaged.commands import EngineError, ignoring

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment


def keep_newer_keys(assignment: StorageAssignment, saved: StorageAssignment) -> bool:
    """Copy the saved keys into an assignment that has older ones. Return whether it had."""
    if keys.progress(assignment.keys) >= keys.progress(saved.keys):
        return False
    assignment.keys.CopyFrom(saved.keys)
    assignment.root_secret = saved.root_secret or assignment.root_secret
    assignment.disk_keys.update(saved.disk_keys)
    return True


def admin_key(assignment: StorageAssignment) -> str:
    """Return the administrator's key, which is the first to change."""
    return keys.derive(assignment.keys.next_root or assignment.root_secret, config.ADMIN)


async def set_key(admin: CephUser, entity: str, key: str) -> None:
    """Change an existing user's key, and keep its permissions. Raises EngineError."""
    (entry,) = await admin.query("auth get", entity=entity)
    if entry["key"] != key:
        await admin.send("auth import", config.keyring(entity, key, **entry["caps"]))


class KeyImporter:
    """Tells the monitors the keys of the administrator and of all disks."""

    def __init__(self, admin: CephUser) -> None:
        self._admin = admin
        self._imported: dict[str, str] = {}
        """The keys that Ceph is known to have, by a disk's UID or the administrator's name."""

    def pending(self, assignment: StorageAssignment) -> dict[str, str]:
        """Return the keys that Ceph may not have yet."""
        return {name: key for name, key in _wanted(assignment) if self._imported.get(name) != key}

    async def sync(self, assignment: StorageAssignment) -> None:
        """Import the pending keys. Raises EngineError or OSError."""
        if not (pending := self.pending(assignment)):
            return
        try:
            osds = (await self._admin.query("osd dump"))["osds"]
        except EngineError as error:
            if error.code not in REJECTED or not assignment.keys.next_root:
                raise
            await self._change_admin_key(assignment)
            return
        if config.ADMIN in pending:
            # Ceph creates these users. Nothing needs them, and the old key could read theirs.
            for user in (await self._admin.query("auth ls"))["auth_dump"]:
                if user["entity"].startswith("client.bootstrap-"):
                    await self._admin.send("auth rm", entity=user["entity"])
        for osd in osds:
            if key := pending.get(osd["uuid"]):
                with ignoring(errno.ENOENT):  # It has just been removed.
                    await set_key(self._admin, f"osd.{osd['osd']}", key)
        self._imported = dict(_wanted(assignment))

    async def _change_admin_key(self, assignment: StorageAssignment) -> None:
        former = CephUser(config.ADMIN, self._admin.path.with_suffix(".former"))
        former.configure(assignment, keys.derive(assignment.root_secret, config.ADMIN))
        try:
            with ignoring(*REJECTED):  # Another node has just changed it.
                await set_key(former, f"client.{config.ADMIN}", admin_key(assignment))
        finally:
            former.forget()


def _wanted(assignment: StorageAssignment) -> Iterator[tuple[str, str]]:
    state = assignment.keys
    if not (state.root and any(keys.progress(state))):
        return
    yield config.ADMIN, admin_key(assignment)
    for disk in assignment.disks:
        # Another node may know of a later step, so the keys of unswitched nodes are left alone.
        if disk.formatted and (disk.disk.node in state.switched_nodes or not state.next_root):
            yield disk.uid, keys.derive(keys.root_of(state, disk.disk.node), disk.uid)

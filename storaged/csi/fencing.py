"""Shuts a node out of a block volume, so that it can never write to that again (I5).

Revoking a key is not enough, because a connection outlives it. Ceph must also put the client's
instance on its blocklist, and it forgets the instances of a silent machine after 30 s. Each image
therefore lists its clients in its metadata.

A node (1) connects, (2) adds itself to the list, (3) logs in again, and only then mounts. A detach
(a) revokes the node's permissions, (b) reads the list, and blocklists the node's entry. If (3)
succeeded, it came before (a), so (2) came before (b). This holds wherever the node pauses.

Before it connects, a node also blocklists all earlier clients, including its own from before a
crash. An image thus has one writer even if the control plane has forgotten an attachment.

The blocklist has instances, not addresses. The machine's own servers and other machines behind the
same NAT are thus unaffected, and nothing has to be lifted when the machine returns.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import json
import re
import time
from collections.abc import Iterable

from holdfast.storaged.ceph import config
from holdfast.storaged.ceph.user import CephUser
from holdfast.storaged.commands import EngineError, ignoring

INSTANCE = "^[^/ ]+:0/[1-9][0-9]*$"
"""The address of one client. With another port or with nonce 0, it is a server or a machine."""
BLOCKLIST_PERMISSION = (
    "allow command 'osd blocklist' with blocklistop=add addr regex '^[^/ ]+:0/[1-9][0-9]{3,9}$'"
)
"""Nonces are random 32-bit numbers. A short one could be read as the length of a network prefix."""
_UNREGISTER_S = 5.0
_DISKS_S = 30.0
_POLL_S = 0.1


def image_of(volume_id: str, name: str = config.IMAGE) -> str:
    """Return a volume's image as `rbd` names it."""
    return f"{config.BLOCK_POOL}/{volume_id}/{name}"


async def metadata(user: CephUser, volume_id: str) -> dict[str, str]:
    """Log in, and return the image's metadata."""
    return dict(await user.query_rbd("image-meta", "list", image_of(volume_id)))


def _clients(entries: dict[str, str], volume_id: str) -> dict[str, str]:
    """Return the addresses by user. A clone inherits its source's entries, which do not count."""
    return {name: text for name, text in entries.items() if name.startswith(f"{volume_id}.")}


async def blocklist(user: CephUser, addresses: Iterable[str]) -> None:
    """Have Ceph reject all further requests of these clients."""
    for address in addresses:
        if re.match(INSTANCE, address):
            await user.send("osd blocklist", blocklistop="add", addr=address)


async def wait_for_disks(admin: CephUser) -> None:
    """Return once each disk has the current blocklist, or is down. Raises EngineError.

    The monitors tell only some disks of a change. The others accept a blocklisted client's writes
    until a peer or a newer client tells them, which can take seconds.
    """
    admin = CephUser(admin.name, admin.path)  # Older connections may be stalled by an outage.
    osd_map, deadline = await admin.query("osd dump"), time.monotonic() + _DISKS_S
    epoch, behind = osd_map["epoch"], {osd["osd"] for osd in osd_map["osds"]}

    async def update(number: int) -> None:
        with contextlib.suppress(EngineError):
            await admin.ask_disk(number, "get_latest_osdmap")
            status = json.loads(await admin.ask_disk(number, "status"))
            if int(status["newest_map"]) >= epoch:  # Ceph 20 prints it as a string.
                behind.remove(number)

    while behind := behind & {osd["osd"] for osd in osd_map["osds"] if osd["up"]}:
        if time.monotonic() > deadline:
            raise EngineError(errno.ETIMEDOUT, "a disk of the storage pool did not answer")
        await asyncio.gather(*map(update, behind))
        await asyncio.sleep(_POLL_S)
        osd_map = await admin.query("osd dump")


async def shut_out_earlier_clients(user: CephUser, volume_id: str) -> None:
    """Blocklist all listed clients. Connect afterwards, to start from a map that has them."""
    for name, addresses in _clients(await metadata(user, volume_id), volume_id).items():
        await blocklist(user, addresses.split())
        with ignoring(errno.ENOENT):
            await user.rbd("image-meta", "remove", image_of(volume_id), name)


async def register(user: CephUser, volume_id: str) -> dict[str, str]:
    """Take steps (2) and (3), and return the image's metadata. Raises EngineError."""
    watchers = (await user.query_rbd("status", image_of(volume_id)))["watchers"]
    addresses = " ".join(watcher["address"] for watcher in watchers)
    if not addresses:
        raise EngineError(errno.ENOTCONN, "the connection to the volume was lost")
    await user.rbd("image-meta", "set", image_of(volume_id), user.name, addresses)
    entries = await metadata(user, volume_id)
    if _clients(entries, volume_id) != {user.name: addresses}:
        raise EngineError(errno.EBUSY, "another node is connecting to the volume")
    return entries


async def unregister(user: CephUser, volume_id: str) -> None:
    """Leave the list after an orderly disconnect, which only keeps the blocklist short."""
    with ignoring(errno.ENOENT, errno.EPERM, errno.EACCES, errno.ETIMEDOUT):
        arguments = ("image-meta", "remove", image_of(volume_id), user.name)
        await user.rbd(*arguments, timeout_s=_UNREGISTER_S)

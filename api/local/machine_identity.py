"""Tells the machine that is a node from a clone, which was booted from a copy of its disk.

The agent records its machine in the node's directory once the leader has admitted it. A machine is
a clone if its boot, its hardware and its address all differ from that record, or if the leader has
found the node alive elsewhere. Every program of a node checks this before it uses saved state,
which needs no control plane. Without a readable record, only the leader can recognize a clone.

A clone never takes over after a timeout, because its data is older than the original's.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from enum import StrEnum
from pathlib import Path
from typing import Any, NamedTuple

import orjson
import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import gateway_files
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import host_addresses
from holdfast.system.process import ready
from holdfast.system.process.concurrency import in_background, wait_for_event

FILE = "machine-identity.json"
CHECK_S = 5.0
"""How often a program reads the record, and how often a clone reports to the leader."""
EXPLANATION = "this machine is a clone of another node, so it runs nothing: run `holdfast repair`"
_RANDOM_MAC = "1"
"""The kernel's NET_ADDR_RANDOM. Such an address changes with every boot."""

log = structlog.get_logger()


class MachineIdentity(NamedTuple):
    """What a copy of a disk does not take along, unlike the host name and /etc/machine-id."""

    boot_id: str
    mac_addresses: tuple[str, ...]
    product_uuid: str
    """The UUID in the firmware, or "" if there is none."""
    address: str = ""
    """The node's IP address."""
    is_rejected: bool = False
    """Whether the leader has found the node alive on another machine."""


class MachineMatch(StrEnum):
    """How this machine compares with the record on its disk."""

    SAME = "same"
    UNKNOWN = "unknown"
    CLONE = "clone"


def compare(saved: MachineIdentity, own: MachineIdentity, *, has_address: bool) -> MachineMatch:
    """Compare a record with this machine. `has_address` says whether it has the recorded one."""
    if saved.is_rejected:
        return MachineMatch.CLONE
    if saved.boot_id == own.boot_id or set(saved.mac_addresses) & set(own.mac_addresses):
        return MachineMatch.SAME
    has_firmware = saved.product_uuid and saved.product_uuid == own.product_uuid
    if has_address or has_firmware or not (saved.mac_addresses and own.mac_addresses):
        return MachineMatch.UNKNOWN
    return MachineMatch.CLONE


def observe(address: str = "", root: Path = Path("/")) -> MachineIdentity:
    """Return the identity of this machine, whose node has this address."""
    links = list(root.glob("sys/class/net/*"))
    physical = [link for link in links if (link / "device").exists()]
    # A container has only virtual interfaces, and sees the firmware of its host.
    uplinks = physical or [link for link in links if link.name.startswith(("eth", "host"))]
    fixed = (link for link in uplinks if _read(link / "addr_assign_type") != _RANDOM_MAC)
    return MachineIdentity(
        _read(root / "proc/sys/kernel/random/boot_id"),
        tuple(sorted({_read(link / "address") for link in fixed} - {""})),
        _read(root / "sys/class/dmi/id/product_uuid") if physical else "",
        address,
    )


def load(directory: Path) -> MachineIdentity | None:
    """Return the record in a directory, or None if it is missing or damaged."""
    with contextlib.suppress(ValueError, KeyError, TypeError):
        fields = orjson.loads(_read(directory / FILE))
        saved = MachineIdentity._make(fields[name] for name in MachineIdentity._fields)
        return saved._replace(mac_addresses=tuple(saved.mac_addresses))
    return None


def save(directory: Path, identity: MachineIdentity) -> None:
    """Write the record into a node's directory, unless it is there already. Raises OSError."""
    for folder in _folders(directory):
        if folder.is_dir() and load(folder) != identity:
            atomic_files.write(folder / FILE, orjson.dumps(identity._asdict()), Durability.NEW)


def forget(directory: Path) -> None:
    """Let this machine become the node, unless that is alive elsewhere. Raises OSError."""
    for folder in _folders(directory):
        (folder / FILE).unlink(missing_ok=True)


def examine(directory: Path) -> MachineMatch:
    """Compare this machine with the record in a directory."""
    if (saved := load(directory)) is None:
        return MachineMatch.UNKNOWN
    return compare(saved, observe(), has_address=host_addresses.is_local(saved.address))


def is_clone(directory: Path) -> bool:
    """Return whether the state in a directory belongs to another machine."""
    return examine(directory) is MachineMatch.CLONE


def is_rejected(directory: Path) -> bool:
    """Return whether it was the leader that recognized this machine as a clone."""
    return (saved := load(directory)) is not None and saved.is_rejected


async def run_unless_clone(
    directory: Path,
    work: Callable[[], Coroutine[Any, Any, None]],
    stop: Callable[[], Awaitable[object]],
) -> None:
    """Run a program's `work`, but wait for as long as this machine is a clone.

    If the leader rejects the machine later, this cancels the work, calls `stop` to end what
    outlives the program, and raises ApiError.
    """
    if is_clone(directory):
        log.error(EXPLANATION)
        ready.announce()
        while is_clone(directory):  # noqa: ASYNC110
            await asyncio.sleep(CHECK_S)
    ended = asyncio.Event()
    async with in_background(work()) as task:
        task.add_done_callback(lambda _: ended.set())
        while not is_rejected(directory):
            await wait_for_event(ended, CHECK_S)
            if task.done():
                return task.result()
    await stop()
    raise ApiError(Reason.CONFLICT, EXPLANATION)


def _folders(directory: Path) -> tuple[Path, Path]:
    """Return where the record is kept. The gateway can see only its own directory."""
    return directory, (directory / gateway_files.DATA_PLANE).parent


def _read(path: Path) -> str:
    try:
        return path.read_text("utf-8", errors="replace").strip()
    except OSError:
        return ""

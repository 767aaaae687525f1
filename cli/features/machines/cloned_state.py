"""Separate a clone of a worker from its original, so that it can join as a node of its own.

The record that marks the machine as a clone goes last, so an interrupted separation is repeated.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import machine_identity
from holdfast.api.objects import conditions
from holdfast.api.values import names
from holdfast.cli.features.machines import (
    cluster_calls,
    host,
    layout,
    purge,
    settings,
    systemd,
    units,
)
from holdfast.cli.features.machines.installation import report
from holdfast.cli.features.machines.quarantine import quarantine
from holdfast.cli.features.machines.settings import MachineSettings
from holdfast.system.files.mount_table import _mounts_below
from holdfast.system.network import host_addresses, ip_families

_KEPT = ("volumes", "seccomp", "lost+found", machine_identity.FILE, host_addresses.DETECTION_MARKER)
_STEM_CHARACTERS_MAX = 56
"""With a suffix, the name still fits into a label."""


def is_clone() -> bool:
    """Return whether this machine has a copy of another node's state."""
    return machine_identity.is_clone(layout.NODE_DIR)


def runs_elsewhere(name: str) -> bool:
    """Return whether the cluster says that another machine's agent is answering for a node."""
    with contextlib.suppress(ApiError):
        node = cluster_calls.call(cluster_calls.as_node(), lambda client: client.get("nodes", name))
        is_other = node.status.nodeInfo.bootID not in ("", machine_identity.observe().boot_id)
        ready = conditions.condition(node.status.conditions, "Ready")
        return is_other and ready is not None and ready.status != "Unknown"
    return False


def own_settings(
    copied: MachineSettings, given: Mapping[str, Any], is_taken: Callable[[str], bool]
) -> MachineSettings:
    """Return the settings with a name and an address of this machine's own. Raises ApiError."""
    if copied.is_control:
        message = (
            f"this machine is a clone of the control node {copied.name}: run `holdfast repair`"
        )
        raise ApiError(Reason.CONFLICT, message)
    if "ipv6_address" in host.lost_addresses(copied) and "ipv6_address" not in given:
        message = "this clone needs its own IPv6 address: join with --set ipv6_address=ADDRESS"
        raise ApiError(Reason.BAD_REQUEST, message)
    address = given.get("address") or host.default_address(towards=copied.address)
    derived = f"{copied.name[:_STEM_CHARACTERS_MAX]}-{zlib.crc32(address.encode()) >> 8:06x}"
    usual = [name for name in (host.default_name(), derived) if not names.subdomain(name)]
    for name in [given["name"]] if "name" in given else usual:
        if name != copied.name and not is_taken(name):
            own = dict(copied.values)
            if ip_families.is_routable(own["external_address"].partition(",")[0]):
                del own["external_address"]
            return settings.parse(
                {**own, **given, "name": name, "address": address, "roles": own["roles"]}
            )
    raise ApiError(Reason.CONFLICT, "this clone needs a name that no node has: join with --name")


def separate(machine: MachineSettings) -> None:
    """Set the copied state aside, and install these settings. The machine must join afterwards."""
    report(f"this machine is a clone, and becomes the node {machine.name}")
    purge.stop_programs(purge.installed_units())
    for path in (copied := sorted(p for p in layout.NODE_DIR.iterdir() if p.name not in _KEPT)):
        # A move to another file system would empty mounted volumes, and fail at a socket.
        for point in _mounts_below(path):
            systemd.run("umount", "--lazy", point)
        for socket in filter(Path.is_socket, list(path.rglob("*"))):
            socket.unlink()
    quarantine(*copied)
    settings.save(machine)
    units.write(machine)
    machine_identity.forget(layout.NODE_DIR)
    units.enable(machine)
    if any((volumes := layout.NODE_DIR / "volumes").glob("[!.]*")):
        report(f"the copies of the original's volumes stay unused in {volumes}")

"""What this machine has of a cluster, and the lock and the marker of a change to that.

`init`, `join` and `leave` consist of steps that can be repeated. The marker says which command was
interrupted, so that its next run skips the checks that its own first steps would fail.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import socket
from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.tls import credentials
from holdfast.cli.cluster.plan import BRIDGE
from holdfast.cli.features.machines import layout, settings, systemd
from holdfast.cli.features.machines.purge import PurgeError
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability
from holdfast.system.network import host_addresses
from holdfast.system.packages.package_files import ReleaseError

_LOCK = Path("/run/holdfast-install.lock")
JOINING = layout.CONTROL_DIR / "joining.json"
"""The control node keeps this file until it has joined."""


class HostCommand(StrEnum):
    """A command that changes which cluster this machine belongs to."""

    INIT = "init"
    JOIN = "join"
    LEAVE = "leave"


class UnfinishedCommand(NamedTuple):
    """The content of the marker."""

    command: HostCommand
    up_dir: str = ""
    """The data directory of the cluster of `holdfast up` that `init` is adopting, or ""."""


@contextlib.contextmanager
def locked() -> Iterator[None]:
    """Keep other such commands out during the block, and turn its failures into ApiError."""
    try:
        with contextlib.ExitStack() as stack:
            stack.callback(os.umask, os.umask(0o022))
            if os.geteuid() == 0:  # Nobody else gets past the checks.
                descriptor = os.open(_LOCK, os.O_RDONLY | os.O_CREAT, 0o600)
                stack.callback(os.close, descriptor)
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
    except BlockingIOError:
        message = "another `holdfast init`, `join`, `leave` or `repair` is running on this machine"
        raise ApiError(Reason.CONFLICT, message) from None
    except (ReleaseError, PurgeError) as error:
        raise ApiError(Reason.INTERNAL, str(error)) from None
    except OSError as error:
        cure = "; use sudo" if os.geteuid() else ""
        problem = f"{error.filename}: {error.strerror}" if error.filename else error
        raise ApiError(Reason.INTERNAL, f"{problem}{cure}") from None


def unfinished() -> UnfinishedCommand | None:
    """Return the command that was interrupted on this machine, if any."""
    try:
        command, _, up_dir = layout.UNFINISHED.read_text().partition(" ")
        return UnfinishedCommand(HostCommand(command), up_dir)
    except (FileNotFoundError, ValueError):
        return None


def resumed(command: HostCommand) -> UnfinishedCommand | None:
    """Like `unfinished`, but raise ApiError if it was another command than this one."""
    marker = unfinished()
    if marker and marker.command is not command:
        undo = "" if marker.command is HostCommand.LEAVE else ", or undo it with `holdfast leave`"
        message = f"`holdfast {marker.command}` has not finished on this machine: run it again"
        raise ApiError(Reason.CONFLICT, message + undo)
    return marker


def begin(command: HostCommand, up_dir: str = "") -> None:
    """Write the marker."""
    layout.SETTINGS_DIR.mkdir(exist_ok=True)
    layout.SETTINGS_DIR.chmod(0o700)
    atomic_files.write(layout.UNFINISHED, f"{command} {up_dir}".encode(), Durability.NEW)


def finish() -> None:
    """Remove the marker."""
    layout.UNFINISHED.unlink(missing_ok=True)
    atomic_files.sync(layout.SETTINGS_DIR)


def stored_settings() -> settings.MachineSettings | None:
    """Return the machine's settings, if it has any."""
    with tolerating(Reason.NOT_FOUND):
        return settings.load()
    return None


def has_control_data() -> bool:
    """Return whether a control node has completed its first start here."""
    stores = (layout.CONTROL_DIR / name for name in ("store.db", "store.json"))
    return any(map(Path.exists, stores)) and not JOINING.exists()


def units_without_data() -> list[str]:
    """Return the units that cannot start until the machine has joined in their role."""
    control = [] if has_control_data() else [layout.CONTROL_UNIT]
    return control + ([] if credentials.exist(layout.CREDENTIALS) else [*layout.NODE_UNITS])


def lost_addresses(machine: settings.MachineSettings) -> list[str]:
    """Return the settings with an address that the programs need and the machine no longer has."""
    needed = (
        () if machine.values["follow_address"] else filter(machine.values.get, settings.ADDRESSES)
    )
    return [name for name in needed if not host_addresses.is_local(machine.values[name])]


def default_name() -> str:
    """Return the host name without its domain."""
    return socket.gethostname().partition(".")[0].lower()


def default_address(towards: str = "") -> str:
    """Return the IPv4 address from which this machine reaches a host, or its default gateway.

    Without such a route, it is the machine's only address. Raises ApiError if it has several.
    """
    routes = json.loads(systemd.run("ip", "-json", "-4", "route", "show", "default"))
    for target in filter(None, (towards, *(route.get("gateway") for route in routes))):
        if source := host_addresses.source_address(target):
            return source
    addresses = [
        str(address["local"])
        for link in json.loads(systemd.run("ip", "-json", "-4", "address", "show"))
        for address in link.get("addr_info", ())
        if address["scope"] == "global" and link["ifname"] not in ("lo", BRIDGE)
    ]
    if len(addresses) != 1:
        message = "this machine has no default route: give its IPv4 address with --address"
        raise ApiError(Reason.BAD_REQUEST, message)
    return addresses[0]

"""List the files and directories that Holdfast has on a machine, and the units that read them."""

from __future__ import annotations

import re

from tests.integration.drills.drill import Drill

DATA = "/var/lib/holdfast"
VOLUMES = f"{DATA}/node/volumes"
_FIND_FILES = """
find /etc/holdfast /etc/cni/net.d /var/lib/holdfast -xdev \\( -name pods -o -name volumes \
    -o -name set-aside -o -name logs -o -name 'set-*' -o -name '.*' \\) -prune -o ! -type d -print
find /etc/systemd/system /etc/needrestart /usr/local/bin -name '*holdfast*' ! -type d
echo /opt/holdfast/current
"""
_FIND_DIRECTORIES = """
find /etc/holdfast /etc/cni/net.d /var/lib/holdfast -xdev -maxdepth 3 \\( -name set-aside \
    -o -name 'set-*' -o -name '.*' \\) -prune -o -type d -print \
    \\( -name pods -o -name logs -o -name container-logs -o -name log-archive \\) -prune
echo /opt/holdfast
"""
_GENERATED_NAME = re.compile(
    r"[^/]+(?=\.lua$)|(?<=container-logs/).+|(?<=log-archive/)[^/]+|[0-9a-f-]{8,}|\d+"
)
_READERS = (
    (f"{DATA}/control", ("holdfast-control",)),
    (f"{DATA}/node/gateway", ("holdfast-gateway",)),
    (f"{DATA}/node", ("holdfast-node", "holdfast-netproxy")),
)


def files(drill: Drill, machine: str) -> dict[str, str]:
    """Return one of each group of files whose paths differ only in generated names, by pattern."""
    return _by_pattern(drill.cluster.run(machine, "sh", "-c", _FIND_FILES))


def directories(drill: Drill, machine: str) -> dict[str, str]:
    """Like `files`, for the directories."""
    return _by_pattern(drill.cluster.run(machine, "sh", "-c", _FIND_DIRECTORIES))


def everything(drill: Drill, machine: str) -> dict[str, str]:
    """Return `files`, and then `directories` from the inside out."""
    return files(drill, machine) | dict(reversed(directories(drill, machine).items()))


def readers(machine: str, path: str) -> str:
    """Return the units to restart after an accident with a path, so that it shows."""
    if unit := re.fullmatch(r"/etc/systemd/system/(holdfast-(?:control|node|netproxy))\.\w+", path):
        return unit[1]
    inside = [units for folder, units in _READERS if f"{folder}/".startswith(f"{path}/")]
    around = [units for folder, units in _READERS if path.startswith(f"{folder}/")]
    names = [unit for units in inside or around[:1] for unit in units]
    if not machine.startswith("control"):
        names = [unit for unit in names if unit not in ("holdfast-control", "holdfast-gateway")]
    return " ".join(names)


def restart_command(machine: str, path: str) -> str:
    """Return a command that restarts a path's `readers`, and succeeds even if they fail."""
    reload = "systemctl daemon-reload; " if path.startswith("/etc/systemd") else ""
    units = readers(machine, path)
    return f"{reload}timeout 30 systemctl restart {units} || :" if units else f"{reload}:"


def _by_pattern(listing: str) -> dict[str, str]:
    return {_GENERATED_NAME.sub("N", path): path for path in sorted(listing.splitlines())}

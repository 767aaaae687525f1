"""Give a file or directory another owner, or boot a machine without the disk that has it."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from functools import partial

from tests.integration.drills import owned_paths
from tests.integration.drills.accidents import Accident, NoEffectError, shell_test
from tests.integration.drills.drill import Drill, about_machine
from tests.integration.drills.earlier_copies import DATABASE, WORKER, has_database
from tests.integration.drills.owned_paths import DATA, VOLUMES
from tests.machines.data_disks import DataDisk
from tests.machines.inventories import USER
from tests.support.installed_cluster import FIRST

_IMAGES = f"{DATA}/control/images"
_MOUNTS = (
    (FIRST, f"{DATA}/control"),
    (WORKER, VOLUMES),
    (FIRST, DATA),
    (WORKER, DATA),
    (WORKER, "/var/lib/containerd"),
)
"""A disk stays in /etc/fstab, so the later cases have one disk mounted inside another."""


def owners(drill: Drill) -> Iterator[Accident]:
    """Give each file, and each directory with its contents, to an ordinary user."""
    paths = owned_paths.everything(drill, FIRST)
    links = drill.cluster.run(FIRST, "find", *paths.values(), "-maxdepth", "0", "-type", "l")
    patterns = [pattern for pattern, path in paths.items() if path not in links.splitlines()]
    places = [(FIRST, pattern) for pattern in patterns] + [(WORKER, VOLUMES), (WORKER, DATA)]
    for machine, pattern in places:
        changed: list[str] = []
        yield Accident(
            f"chown {pattern} on {machine}",
            partial(_change_owner, drill, machine, pattern, changed),
            partial(_has_lost_owner, drill, machine, changed),
            (*about_machine(machine), *_contents(machine, pattern)),
            machine,
        )


def _contents(machine: str, pattern: str) -> tuple[str, ...]:
    """Return the patterns for the objects whose data is below a path."""
    if has_database(machine, pattern):
        return DATABASE
    has_images = _IMAGES.startswith(pattern) or pattern.startswith(_IMAGES)
    return ("storedimages*",) if has_images else ()


def _change_owner(drill: Drill, machine: str, pattern: str, changed: list[str]) -> None:
    if not (path := owned_paths.everything(drill, machine).get(pattern)):
        raise NoEffectError
    changed.append(path)
    # A file may be replaced meanwhile.
    drill.cluster.attempt(machine, "chown", "-R", f"{USER}:{USER}", path)
    drill.cluster.run(machine, "sh", "-c", owned_paths.restart_command(machine, path))


def _has_lost_owner(drill: Drill, machine: str, paths: list[str]) -> bool:
    return not drill.cluster.attempt(
        machine, "find", *paths, "-user", USER, "-print", "-quit"
    ).stdout


def mounts(drill: Drill) -> Iterator[Accident]:
    """Boot with a data disk that appears too late to be mounted."""
    for machine, directory in _MOUNTS:
        yield Accident(
            f"leave {directory} unmounted on {machine}",
            partial(_boot_without, drill, machine, directory),
            shell_test(drill, machine, f"mountpoint -q {directory}"),
            (*about_machine(machine), *(DATABASE if machine == WORKER else ())),
            machine,
            clean_up=partial(_check_mount_point, drill, machine, directory),
        )


def _boot_without(drill: Drill, machine: str, directory: str) -> None:
    disk = DataDisk(drill.cluster.machines, machine, directory)
    disk.boot_unplugged()
    assert drill.cluster.attempt(machine, "mountpoint", "-q", directory).returncode
    disk.plug_in()


def _check_mount_point(drill: Drill, machine: str, directory: str) -> None:
    """Assert that the disk is mounted, and hides no file that was written in its absence."""
    drill.cluster.run(machine, "mountpoint", directory)
    script = f"umount --lazy {shlex.quote(directory)}; find {shlex.quote(directory)} -type f"
    hidden = drill.cluster.run(machine, "unshare", "--mount", "sh", "-ec", script)
    assert not hidden, f"files were written beneath the mount point:\n{hidden:.400}"

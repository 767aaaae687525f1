"""Give Holdfast's own files back to root, and take away the permissions that others have gained.

The control node and netproxy run without the capability to override permissions, so they fail on
files of another owner. The files of pods, volumes and Ceph are not Holdfast's own (I13).
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.api.advice.recovery_steps import volume_owners_step
from holdfast.api.features.machines.file_systems import OTHERS_WRITE
from holdfast.api.features.machines.volume_owners import VolumeOwners
from holdfast.cli.checks.collectors import files
from holdfast.cli.features.machines import layout, purge, releases
from holdfast.cli.features.machines.repair import services
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.switch import PROGRAMS

_ALL = 64


class OwnedTree(NamedTuple):
    """A file or a directory of Holdfast's."""

    path: Path
    depth: int = _ALL
    """How many levels below it are Holdfast's too."""


class WrongAccess(NamedTuple):
    """A file with the wrong owner or mode."""

    path: Path
    uid: int
    mode: int
    right_mode: int


def _trees() -> list[OwnedTree]:
    node = layout.NODE_DIR
    return [
        OwnedTree(layout.DATA, 0),
        *map(OwnedTree, (layout.KUBECONFIG, layout.SETTINGS_COPY, layout.CONTROL_DIR)),
        OwnedTree(node, 1),
        OwnedTree(node / "gateway", 1),
        OwnedTree(node / "pods", 1),
        *map(OwnedTree, (layout.CREDENTIALS, node / "gateway/credentials")),
        *map(OwnedTree, (layout.DATA / "machine", layout.SETTINGS_DIR, releases.ROOT)),
        *map(OwnedTree, (*layout.UNITS.glob("holdfast*"), purge.NEEDRESTART)),
        *map(OwnedTree, (purge.CONTAINERD_DROP_IN, purge.CONTAINERD_MOUNTS)),
        OwnedTree(Path("/etc/cni/net.d"), 0),
        *map(OwnedTree, Path("/etc/cni/net.d").glob("*holdfast*")),
    ]


def _limits() -> dict[Path, int]:
    """Return the permission bits that `holdfast check` allows, by path."""
    data = dict.fromkeys((layout.KUBECONFIG.name, layout.SETTINGS_COPY.name), files.SECRET)
    tables = {
        Path("/"): files.MACHINE,
        layout.DATA: data,
        layout.CONTROL_DIR: files.CONTROL,
        layout.NODE_DIR: files.NODE,
    }
    return {layout.DATA: files.PRIVATE} | {
        path: allowed
        for folder, table in tables.items()
        for pattern, allowed in table.items()
        if pattern != "."
        for path in folder.glob(pattern)
    }


def find_wrong(
    trees: Sequence[OwnedTree], limits: Mapping[Path, int], owner: int = 0
) -> Iterator[WrongAccess]:
    """Yield the wrong files. Only a tree's root may be a link.

    A directory is yielded before it is read. If the caller corrects it at once, its former owner
    can no longer replace an entry with a link.
    """

    def visit(path: Path, status: os.stat_result, depth: int) -> Iterator[WrongAccess]:
        is_directory, mode = stat.S_ISDIR(status.st_mode), stat.S_IMODE(status.st_mode)
        if not (is_directory or stat.S_ISREG(status.st_mode)):
            return
        needed = 0o700 if is_directory else 0o600 if limits.get(path) == files.SECRET else 0o400
        right_mode = mode & ~OTHERS_WRITE & limits.get(path, mode) | needed
        if (status.st_uid, mode) != (owner, right_mode):
            yield WrongAccess(path, status.st_uid, mode, right_mode)
        if is_directory and depth:
            for child in sorted(path.iterdir()):
                with contextlib.suppress(FileNotFoundError):
                    yield from visit(child, child.lstat(), depth - 1)

    for tree in trees:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            yield from visit(tree.path, tree.path.stat(), tree.depth)


def find() -> Repair | None:
    """Find that some of Holdfast's files have the wrong owner or mode."""
    wrong = list({each.path: each for each in find_wrong(_trees(), _limits())}.values())
    if not wrong:
        return None
    first = wrong[0]
    state = f"belongs to user {first.uid}" if first.uid else f"has the mode {first.mode:04o}"
    more = f", and {len(wrong) - 1} more files have a wrong owner or mode" if wrong[1:] else ""
    action = "correct the owners and modes, except in volumes, and restart the programs concerned"
    return Repair(f"{first.path} {state}{more}", action, _correct)


def _correct() -> None:
    VolumeOwners(layout.NODE_DIR).changed()  # This needs the evidence that is about to go.
    corrected = []
    for wrong in find_wrong(_trees(), _limits()):
        os.chown(wrong.path, 0, 0 if wrong.uid else -1)
        wrong.path.chmod(wrong.right_mode)
        corrected.append(wrong.path)
    services.restart_programs(unaffected_programs(corrected))


def unaffected_programs(paths: Sequence[Path]) -> list[str]:
    """Return the units that cannot have failed on these files, and so need no restart."""
    if layout.DATA in paths or any(path.is_relative_to(layout.DATA / "machine") for path in paths):
        return []

    def is_affected(unit: str) -> bool:
        is_control = unit == layout.CONTROL_UNIT
        folders = (layout.CONTROL_DIR, layout.KUBECONFIG) if is_control else (layout.NODE_DIR,)
        return any(path.is_relative_to(folder) for path in paths for folder in folders)

    return [unit for unit in PROGRAMS if not is_affected(unit)]


def find_volumes(options: RepairOptions) -> Repair | None:
    """Find the volumes that a chown or chmod has gone through. Only the operator can undo that."""
    owners = VolumeOwners(layout.NODE_DIR)
    if not (names := owners.changed()):
        return None
    problem = f"files have new owners or modes in the volumes {', '.join(names)}"
    if options.restores_volume_owners:
        return Repair(problem, "give them the owners and modes that they had", owners.restore)
    return Repair(problem, advice=(volume_owners_step(),))

#!/usr/bin/python
"""Remove Holdfast from a machine: pods, network, programs and data.

The steps are idempotent and run in this order. The programs are stopped. Their --cleanup option,
run with the settings from their units, removes the pods, the pod network and the gateway's HAProxy,
and erases the disks of replicated volumes. Then the units, data, releases and settings are deleted.
containerd, other containers and Debian packages stay.

`holdfast leave` imports this file through a link, so only `main` may import Ansible.
Ansible runs it without Holdfast's package, so it runs commands and reads mounts by itself.
"""

from __future__ import annotations

import contextlib
import shlex
import shutil
import subprocess
from pathlib import Path

DOCUMENTATION = r"""
module: purge
short_description: Remove Holdfast from a machine
description:
  - Stops the machine's pods and removes Holdfast, including its data. Debian packages and
    containers that Holdfast did not create are left in place.
options:
  only:
    description:
      - V(mounts) only stops the pods of a node with replicated volumes, and unmounts those.
    type: str
    choices: [mounts]
author: The Holdfast maintainers (@holdfast)
"""

EXAMPLES = r"""
- name: Remove Holdfast and its data
  holdfast.cluster.purge:
"""

RETURN = r"""
removed:
  description: The paths that were removed.
  returned: always
  type: list
  elements: str
"""

UNITS = Path("/etc/systemd/system")
NAMES = ("gateway", "netproxy", "node", "storaged", "control")
"""Holdfast's programs. Each has a systemd unit named holdfast-NAME.service."""
EXECUTOR = "machine"
"""The one-shot unit that upgrades and reboots the machine."""
CLEANED = ("gateway", "node", "storaged", "netproxy")
"""The programs that leave processes, or state in containerd or the kernel, in cleanup order."""
STORAGE_MARKER = Path("/var/lib/holdfast/node/storage/enabled")
"""It exists while the cluster has a pool for replicated volumes."""
LINK = Path("/usr/local/bin/holdfast")
NEEDRESTART = Path("/etc/needrestart/conf.d/holdfast.conf")
CONTAINERD_DROP_IN = UNITS / "containerd.service.d/holdfast-proxy.conf"
CONTAINERD_MOUNTS = UNITS / "containerd.service.d/holdfast-mounts.conf"
RELEASES = Path("/opt/holdfast")
FOLDERS = (Path("/var/lib/holdfast"), RELEASES, Path("/etc/holdfast"))


class PurgeError(Exception):
    """A cleanup command failed. The message is shown to the user."""


def run(*command: str) -> None:
    """Run a command. Raises PurgeError with the last lines of its output if it fails."""
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        last_lines = (result.stderr.strip() or result.stdout.strip()).splitlines()[-3:]
        raise PurgeError(f"`{' '.join(command[:3])} …` failed: " + " ".join(last_lines))


def cleaning(unit: str) -> list[str]:
    """Return a program's cleanup command. `unit` is the text of its systemd unit file.

    The command is the unit's ExecStart line, without $VARIABLE arguments, followed by --cleanup.
    """
    text = unit.replace("\\\n", " ")
    (line,) = (line for line in text.splitlines() if line.startswith("ExecStart="))
    words = shlex.split(line.removeprefix("ExecStart="))
    return [*(word for word in words if not word.startswith("$")), "--cleanup"]


def mounts_below(folder: Path, mounts: str) -> list[str]:
    """Return the mount points under `folder`, innermost first. `mounts` is /proc/self/mounts."""
    points = [line.split()[1].replace("\\040", " ") for line in mounts.splitlines()]
    return [point for point in reversed(points) if point.startswith(f"{folder.resolve()}/")]


def ours(link: Path) -> bool:
    """Return whether `link` is a symbolic link into the releases directory."""
    return link.is_symlink() and RELEASES in link.readlink().parents


def contents(folder: Path) -> list[Path]:
    """Return the paths to delete: the directory, or the contents of a mount point or a link."""
    if folder.is_mount() or (folder.is_symlink() and folder.is_dir()):
        return [path for path in folder.iterdir() if path.name != "lost+found"]
    return [folder] if folder.exists() else []


def remove(path: Path) -> None:
    """Delete a directory tree, a file or a link."""
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def installed_units(only: str | None = None) -> dict[str, Path]:
    """Return the unit file of each installed service, or of only one, by program name."""
    names = [only] if only else [EXECUTOR, *NAMES]
    units = {name: UNITS / f"holdfast-{name}.service" for name in names}
    return {name: path for name, path in units.items() if path.exists()}


def path_units(units: dict[str, Path]) -> list[Path]:
    """Return the installed path units that start these services on demand."""
    candidates = (path.with_suffix(".path") for path in units.values())
    return [path for path in candidates if path.exists()]


def stop_programs(units: dict[str, Path]) -> None:
    """Stop the programs, and keep them from starting again. Raises PurgeError."""
    for files in (path_units(units), list(units.values())):  # A path unit starts its service.
        if files:
            run("systemctl", "disable", "--quiet", "--now", *(path.name for path in files))


def unmount_volumes() -> None:
    """Remove the pods, and unmount their replicated volumes. Raises PurgeError or OSError."""
    for name, arguments in (("node", ()), ("storaged", ("unmount",))):
        if units := installed_units(name):
            stop_programs(units)
            run(*cleaning(units[name].read_text("utf-8")), *arguments)


def remove_programs(units: dict[str, Path], cleaned: tuple[str, ...] = CLEANED) -> None:
    """Stop the programs, clean up and delete their units. Raises PurgeError or OSError.

    `units` has the path of each installed service's unit file, by program name.
    """
    stop_programs(units)
    for name in cleaned:
        if name in units and name != "storaged":
            run(*cleaning(units[name].read_text("utf-8")))
        elif name in units and STORAGE_MARKER.parent.exists():
            run(*cleaning(units[name].read_text("utf-8")), "erase")
    for path in (*path_units(units), *units.values()):
        path.unlink()
    run("systemctl", "daemon-reload")


def remove_files() -> None:
    """Delete the data, the releases and the settings. Raises PurgeError or OSError."""
    if ours(LINK):
        LINK.unlink()
    NEEDRESTART.unlink(missing_ok=True)
    if CONTAINERD_MOUNTS.exists():
        CONTAINERD_MOUNTS.unlink()
        with contextlib.suppress(OSError):  # It has other drop-ins.
            CONTAINERD_MOUNTS.parent.rmdir()
        run("systemctl", "daemon-reload")
    if CONTAINERD_DROP_IN.exists():
        CONTAINERD_DROP_IN.unlink()
        run("systemctl", "daemon-reload")
        # A plain restart would also stop the units that require containerd, such as Docker's.
        run("systemctl", "try-restart", "--job-mode=ignore-requirements", "containerd.service")
    for folder in FOLDERS:
        for point in mounts_below(folder, Path("/proc/self/mounts").read_text("utf-8")):
            run("umount", "--lazy", point)
        for path in contents(folder):
            remove(path)


def main() -> None:
    """Run the Ansible module."""
    from ansible.module_utils.basic import AnsibleModule

    module = AnsibleModule(
        argument_spec={"only": {"type": "str", "choices": ["mounts"]}},
        supports_check_mode=True,
    )
    only = module.params["only"]
    units = installed_units(only)
    existing = [*path_units(units), *units.values()]
    if not only:
        existing += [LINK] if ours(LINK) else []
        existing += [path for folder in FOLDERS for path in contents(folder)]
    removed = [str(path) for path in existing]
    diff = {"before": "".join(f"{path}\n" for path in removed), "after": ""}
    unmounts = only == "mounts" and STORAGE_MARKER.exists()
    result = {"changed": bool(existing) or unmounts, "removed": removed, "diff": diff}
    if result["changed"] and not module.check_mode:
        try:
            if unmounts:
                unmount_volumes()
            else:
                remove_programs(units)
                remove_files()
        except (PurgeError, OSError) as error:
            module.fail_json(msg=str(error), **result)
    module.exit_json(**result)


if __name__ == "__main__":
    main()

"""Manage the pod-level cgroups, `<root>/pod<uid>`.

The runtime creates the cgroups of a pod's containers inside the pod's cgroup.

A container's CPU shares count only against its siblings, so the pod's cgroup carries the sum of its
containers' requests. cgroup v1 has one hierarchy per controller, and v2 has a unified one.
Controllers that the host lacks are skipped.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import time
from collections.abc import Container, Iterable
from pathlib import Path
from typing import NamedTuple

from holdfast.node.specs import slices
from holdfast.node.specs.limits import PERIOD_US, PodLimits
from holdfast.runtime import traits
from holdfast.runtime.leftovers import tasks
from holdfast.runtime.shims import CLEANING_S
from holdfast.system.process import subprocesses

MOUNT = Path("/sys/fs/cgroup")
DROP_INS = Path("/run/systemd/system.control")
"""Where `systemctl set-property --runtime` stores settings, in a directory UNIT.d for each unit."""
_REMOVE_TRIES = 10
_REMOVE_RETRY_S = 0.02
_RUNTIME_ID = re.compile("[0-9a-f]{64}")
_V1_CONTROLLERS = ("pids", "memory")
"""The v1 hierarchies that are searched for processes. A container is in both, if they exist."""


class ContainerCgroup(NamedTuple):
    """A cgroup inside a pod's cgroup, named after the container or sandbox it was created for."""

    uid: str
    """The pod's UID."""
    runtime_id: str
    """The runtime's ID of the container or sandbox."""


class PidLimits(NamedTuple):
    """The most processes and threads, where 0 means no limit."""

    pod: int = 0
    all_pods: int = 0


class CgroupManager:
    """Creates and removes the pod cgroups below one root.

    `root` is an absolute path inside the hierarchy, such as "/holdfast/worker-1". `earlier` is the
    root that an earlier Holdfast release used, or "". Other clusters may share that root, so only
    the cgroups of known pods are removed there.
    """

    def __init__(
        self, root: str, mount: Path = MOUNT, earlier: str = "", drop_ins: Path = DROP_INS
    ) -> None:
        self._drop_ins = drop_ins
        self._root = root.strip("/")
        self._roots = [self._root, *([earlier.strip("/")] if earlier else [])]
        self.mount = mount
        self.systemd = False  # The runtime's cgroup driver decides this.
        self.runtime = traits.DEFAULT  # It names the cgroups inside a pod's.
        self.pid_limits = PidLimits()
        self.version = 2 if (mount / "cgroup.controllers").exists() else 1

    def select_driver(self, *, systemd: bool) -> None:
        """Use the runtime's cgroup driver, systemd or cgroupfs, from now on."""
        self.systemd = systemd

    def prepare(self, uid: str, limits: PodLimits) -> None:
        """Create a pod's cgroup and set its limits. Raises OSError."""
        if self.systemd:
            properties = (*slices.properties(limits), *_tasks_max(self.pid_limits.pod))
            _systemctl("set-property", "--runtime", self._slice(uid), *properties)
            return
        path = f"{self._root}/pod{uid}"
        if self.version == 2:
            self._prepare_v2(path, limits)
        else:
            self._prepare_v1(path, limits)
        self._limit_pids(path, self.pid_limits.pod)

    def has(self, controller: str) -> bool:
        """Return whether the host has this cgroup controller."""
        if self.version == 2:
            return controller in (self.mount / "cgroup.controllers").read_text().split()
        return (self.mount / controller).is_dir()

    def limit_all_pods(self, memory_bytes: int) -> None:
        """Limit the memory and the processes of all pods together, to protect the system.

        Raises OSError.
        """
        if self.systemd:
            properties = (f"MemoryMax={memory_bytes}", *_tasks_max(self.pid_limits.all_pods))
            _systemctl("set-property", "--runtime", slices.root(self._root), *properties)
            return
        if self.version == 2:
            self._enable(self._root)
        # This comes first, because cgroup v1 refuses a memory limit below the usage.
        self._limit_pids(self._root, self.pid_limits.all_pods)
        if self.version == 2:
            _write(self.mount / self._root / "memory.max", str(memory_bytes))
        elif self.has("memory"):
            group = self.mount / "memory" / self._root
            group.mkdir(parents=True, exist_ok=True)
            _write(group / "memory.limit_in_bytes", str(memory_bytes))

    def remove(self, uid: str) -> None:
        """Remove a pod's cgroup and whatever the runtime left in it. Blocks for up to 0.2 s."""
        if self.systemd:
            _systemctl("stop", self._slice(uid))
            # Not `systemctl revert`: it reloads systemd, which takes devices such as GPUs away from
            # running containers, and with --no-reload every unit is reported as changed on disk.
            with contextlib.suppress(FileNotFoundError):
                shutil.rmtree(self._drop_ins / f"{self._slice(uid)}.d")
            return
        self._remove_all([f"{root}/pod{uid}" for root in self._roots], 0.0)

    def container_cgroups(self) -> set[ContainerCgroup]:
        """Return the cgroups inside the pod cgroups. With systemd there are none to clean up."""
        if self.systemd:
            return set()
        tops = [hierarchy / self._root for hierarchy in self._hierarchies()]
        cgroups: set[ContainerCgroup] = set()
        for pod_cgroup in [pod_cgroup for top in tops for pod_cgroup in top.glob("pod*")]:
            with contextlib.suppress(FileNotFoundError):  # The pod is being removed.
                cgroups.update(
                    ContainerCgroup(pod_cgroup.name[3:], runtime_id)
                    for part in pod_cgroup.iterdir()
                    if part.is_dir() and (runtime_id := self.runtime.id_of_cgroup(part.name))
                )
        return cgroups

    def pod_uids(self) -> set[str]:
        """Return the UIDs of the pods that have a cgroup."""
        controllers = _V1_CONTROLLERS if self.version == 1 else ("",)
        names = {
            path.name for name in controllers for path in (self.mount / name / self.top).glob("*")
        }
        if self.systemd:
            return set(slices.pod_uids(self._root, {n for n in names if n.endswith(".slice")}))
        return {name.removeprefix("pod") for name in names if name.startswith("pod")}

    def processes(self, uid: str) -> dict[str, set[int]]:
        """Return the PIDs in a pod's cgroup, by the ID of their container or sandbox.

        Both drivers' paths are read, because the runtime may have restarted with the other one.
        Empty cgroups and the runtime's own processes are left out. This reads only from kernel
        memory, so you can call it on the event loop.
        """
        paths = {f"{root}/pod{uid}": False for root in self._roots}
        paths[slices.cgroup_path(self._slice(uid))] = True
        by_id: dict[str, set[int]] = {}
        for controller in _V1_CONTROLLERS if self.version == 1 else ("",):
            for path, systemd in paths.items():
                group = self.mount / controller / path
                for name in next((names for _, names, _ in os.walk(group)), []):
                    match = _RUNTIME_ID.search(name)
                    if (
                        match
                        and name == self.runtime.cgroup_name(match[0], systemd=systemd)
                        and match[0] not in by_id
                        and (pids := _pids_below(group / name))
                    ):
                        by_id[match[0]] = pids
        return by_id

    def remove_container_cgroups(
        self, parts: Iterable[ContainerCgroup], older_s: float = CLEANING_S
    ) -> None:
        """Remove the container cgroups listed in `parts`, except those in which a container runs.

        An init process that an interrupted start left waiting in such a cgroup is killed once
        it is `older_s` seconds old. Blocks for up to 0.2 s.
        """
        self._remove_all([self.path(*part) for part in parts], older_s)

    def sweep(self, uids: Container[str]) -> None:
        """Remove the cgroups of all pods that are not in `uids`.

        The caller may add the UIDs of new pods to `uids` while this runs.
        """
        if self.systemd:
            tops = [hierarchy / self.top for hierarchy in self._hierarchies()]
            slice_names = {path.name for top in tops for path in top.glob("*.slice")}
            # A pod whose sandbox never started has a systemd drop-in, but no cgroup.
            slice_names |= {path.stem for path in self._drop_ins.glob("*.slice.d")}
            for uid in set(slices.pod_uids(self._root, slice_names)):
                if uid not in uids:
                    self.remove(uid)
            return
        for hierarchy in self._hierarchies():
            for group in (hierarchy / self._root).glob("pod*"):
                if group.name.removeprefix("pod") not in uids:
                    self._remove(f"{self._root}/{group.name}", CLEANING_S)

    @property
    def top(self) -> str:
        """The path of the cgroup that contains all pods, relative to the hierarchy."""
        return slices.cgroup_path(slices.root(self._root)) if self.systemd else self._root

    def path(self, uid: str, runtime_id: str = "") -> str:
        """Return the relative path of a pod's cgroup, or of a container or sandbox in it."""
        pod = slices.cgroup_path(self._slice(uid)) if self.systemd else f"{self._root}/pod{uid}"
        if not runtime_id:
            return pod
        return f"{pod}/{self.runtime.cgroup_name(runtime_id, systemd=self.systemd)}"

    def network_path(self, uid: str, sandbox_id: str) -> str:
        """Return a cgroup whose processes are in a pod's network namespace, or ""."""
        if self.runtime.has_sandbox_process:
            return self.path(uid, sandbox_id)
        hierarchy = self.mount if self.version == 2 else self.mount / "memory"
        with contextlib.suppress(OSError):  # The pod is being removed.
            for file in (hierarchy / self.path(uid)).glob("*/**/cgroup.procs"):
                is_monitor = file.parent.name.startswith(self.runtime.monitor_prefixes)
                if not is_monitor and file.read_bytes():
                    return str(file.parent.relative_to(hierarchy))
        return ""

    def _slice(self, uid: str) -> str:
        return slices.pod_slice_name(self._root, uid)

    def _hierarchies(self) -> list[Path]:
        if self.version == 2:
            return [self.mount]
        return [path for path in sorted(self.mount.iterdir()) if not path.is_symlink()]

    def _prepare_v1(self, path: str, limits: PodLimits) -> None:
        values = {
            ("cpu", "cpu.shares"): limits.cpu_shares,
            ("cpu", "cpu.cfs_period_us"): PERIOD_US if limits.cpu_quota_us else 0,
            ("cpu", "cpu.cfs_quota_us"): limits.cpu_quota_us,
            ("memory", "memory.limit_in_bytes"): limits.memory_limit_bytes,
        }
        for controller in ("cpu", "memory"):
            if (self.mount / controller).is_dir():
                (self.mount / controller / path).mkdir(parents=True, exist_ok=True)
        for (controller, name), value in values.items():
            file = self.mount / controller / path / name
            if value and file.exists():
                file.write_text(str(value))

    def _prepare_v2(self, path: str, limits: PodLimits) -> None:
        group = self.mount / path
        self._enable(path)
        _write(group / "cpu.weight", str(shares_to_weight(limits.cpu_shares)))
        quota = str(limits.cpu_quota_us) if limits.cpu_quota_us else "max"
        _write(group / "cpu.max", f"{quota} {PERIOD_US}")
        memory = str(limits.memory_limit_bytes) if limits.memory_limit_bytes else "max"
        _write(group / "memory.max", memory)

    def _limit_pids(self, path: str, limit: int) -> None:
        if limit and self.has("pids"):
            group = self.mount / ("pids" if self.version == 1 else "") / path
            group.mkdir(parents=True, exist_ok=True)
            _write(group / "pids.max", str(limit))

    def _enable(self, path: str) -> None:
        """Create a v2 cgroup and enable the controllers that limit pods."""
        (self.mount / path).mkdir(parents=True, exist_ok=True)
        parent = self.mount
        for part in Path(path).parts:
            available = (parent / "cgroup.controllers").read_text().split()
            wanted = " ".join(f"+{name}" for name in ("cpu", "memory", "pids") if name in available)
            with contextlib.suppress(OSError):
                (parent / "cgroup.subtree_control").write_text(wanted)
            parent /= part

    def _remove_all(self, paths: list[str], older_s: float) -> None:
        """Remove cgroups, with retries: the kernel keeps a cgroup briefly after it empties."""
        for _ in range(_REMOVE_TRIES):
            paths = [path for path in paths if not self._remove(path, older_s)]
            if not paths:
                return
            time.sleep(_REMOVE_RETRY_S)

    def _remove(self, path: str, older_s: float) -> bool:
        """Remove a cgroup from every hierarchy, and return whether it is gone from all of them."""
        all_removed = True
        for hierarchy in self._hierarchies():
            group = hierarchy / path
            if not group.is_dir():
                continue
            descendants: list[Path] = []
            with contextlib.suppress(FileNotFoundError):  # The runtime is removing it.
                descendants.extend(item for item in group.rglob("*") if item.is_dir())
            for item in [*sorted(descendants, key=lambda directory: -len(directory.parts)), group]:
                try:
                    item.rmdir()
                except OSError:
                    tasks.end_waiting_inits(item, older_s)
            all_removed = all_removed and not group.exists()
        return all_removed


def _pids_below(group: Path) -> set[int]:
    """Return the processes in a cgroup and its descendants, unless none has run its program yet."""
    pids: set[int] = set()
    for directory, _, _ in os.walk(group):
        with contextlib.suppress(OSError):  # It is being removed, or is a threaded cgroup.
            pids.update(map(int, Path(directory, "cgroup.procs").read_bytes().split()))
    return set() if all(map(tasks.is_waiting_init, pids)) else pids


def _tasks_max(limit: int) -> list[str]:
    return [f"TasksMax={limit}"] if limit else []


def _systemctl(*arguments: str) -> None:
    """Run systemctl. Raises OSError with its error message."""
    result = subprocesses.run(["systemctl", *arguments])
    if result.returncode:
        raise OSError(f"systemctl {arguments[0]} failed: {result.stderr.strip()}")


def shares_to_weight(shares: int) -> int:
    """Convert v1 CPU shares to a v2 weight, with the formula that runtimes use."""
    return 1 + (max(2, shares) - 2) * 9999 // 262142


def _write(file: Path, text: str) -> None:
    if file.exists():
        file.write_text(text)

"""Find and remove the host resources left behind by a test or by its test machines.

A set is a group of test machines whose state lives in one directory. Resources are recognized by
the path or the name of the test's directory. For a local cluster started with `holdfast up`, the
names of its cgroup and network namespaces are derived from its settings file, `up.json`.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from holdfast.cli.cluster import network, plan, settings
from tests.machines.namespaces import NAMES, command

CGROUPS = Path("/sys/fs/cgroup")
KILLED_S = 10.0
"""How long to wait for processes to exit after SIGKILL."""
POLL_S = 0.05
_CEPH_SERVERS = ("ceph-mds", "ceph-mgr", "ceph-mon", "ceph-osd")


def list_resources(directory: Path, name: str) -> list[str]:
    """Return a set's files, mounts, loop devices, namespaces, cgroups and processes, one per line.

    `name` is the name of the set's network. The list is empty once the set is down.
    """
    prefix = str(directory)
    resources = [prefix] if directory.exists() else []
    resources += [line for line in _lines(Path("/proc/self/mounts")) if prefix in line]
    backing_files = Path("/sys/block").glob("loop*/loop/backing_file")
    resources += [
        f"{disk}: {line}" for disk in backing_files for line in _lines(disk) if prefix in line
    ]
    resources += [str(path) for path in Path("/run").glob(f"{name}*")]
    resources += [str(path) for path in NAMES.glob(f"{name}*")]
    resources += [str(path) for path in (*CGROUPS.glob(name), *CGROUPS.glob(f"*/{name}"))]
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        resources += [f"{path}: {line}" for line in _lines(path) if prefix in line]
    return resources


def _lines(path: Path) -> list[str]:
    with contextlib.suppress(OSError):
        return path.read_text(errors="replace").splitlines()
    return []


def remove(directory: Path, patience_s: float = 0.0) -> list[str]:
    """Remove a test's directory and everything that it created.

    Return the processes that had to be killed because they did not exit within `patience_s`.
    """
    for file in directory.glob("*/set.json"):
        command(sys.executable, "-m", "tests.machines", "down", "--dir", str(file.parent))
    deadline = time.monotonic() + patience_s
    while _processes(directory) and time.monotonic() < deadline:
        time.sleep(POLL_S)
    clusters = [settings.load(file.parent) for file in directory.glob("*/up.json")]
    cgroups = [
        directory.name,
        *(plan.cgroup_root(cluster).strip("/") for cluster in clusters if cluster),
    ]
    node_namespaces = [
        network.namespace_name(cluster, node)
        for cluster in clusters
        if cluster
        for node in cluster.node_names
    ]
    killed = list(_kill(directory))
    _unmount(directory)
    for name in (*_netns_names(directory), *node_namespaces):
        if (NAMES / name).exists():
            command("ip", "netns", "delete", name)
    remove_cgroups(*cgroups)
    shutil.rmtree(directory)
    return killed


def remove_cgroups(*names: str) -> None:
    """Remove empty cgroups and their descendants."""
    for hierarchy in (CGROUPS, *CGROUPS.iterdir()):
        for top in (hierarchy / name for name in names):
            children = sorted((path for path in top.rglob("*") if path.is_dir()), reverse=True)
            for path in [*children, top]:
                with contextlib.suppress(OSError):
                    path.rmdir()


def _kill(directory: Path) -> Iterator[str]:
    """Kill the test's processes and yield a description of each.

    Repeat until none is left, because one may start another as it is killed.
    """
    deadline = time.monotonic() + KILLED_S
    while (processes := _processes(directory)) and time.monotonic() < deadline:
        for process in processes:
            with contextlib.suppress(psutil.NoSuchProcess):
                yield f"process {process.pid}: {' '.join(process.cmdline())}"
                process.kill()
        psutil.wait_procs(processes, KILLED_S)


def _processes(directory: Path) -> list[psutil.Process]:
    """Return the processes that name the directory or run in its namespaces, with children."""
    netns_pids = {
        int(pid)
        for name in _netns_names(directory)
        for pid in command("ip", "netns", "pids", name).split()
    }
    processes: dict[int, psutil.Process] = {}
    for process in psutil.process_iter(["cmdline", "cwd", "name"]):
        # These run in their own directories, and their command lines have only relative paths.
        is_relative = process.info["name"] in ("haproxy", *_CEPH_SERVERS)
        words = [process.info["cwd"] or ""] if is_relative else process.info["cmdline"] or ()
        mentions_dir = any(str(directory) in word for word in words)
        if mentions_dir or process.pid in netns_pids:
            with contextlib.suppress(psutil.NoSuchProcess):
                children = {child.pid: child for child in process.children(recursive=True)}
                processes |= {process.pid: process, **children}
    processes.pop(os.getpid(), None)
    return list(processes.values())


def _unmount(directory: Path) -> None:
    lines = Path("/proc/self/mounts").read_text().splitlines()
    for point in reversed([line.split()[1] for line in lines]):
        if point.startswith(f"{directory}/"):
            command("umount", "--lazy", point)


def _netns_names(directory: Path) -> list[str]:
    """Return the network namespaces that are named after the directory."""
    return [path.name for path in NAMES.glob(f"{directory.name}-*")]

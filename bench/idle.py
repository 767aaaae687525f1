"""Measure the memory and CPU of an idle one-node cluster: every process of `holdfast up`.

Run it with `python -m bench.idle [SECONDS]`, as root. The cluster is new, has no pods, and runs in
its own network namespace.
"""

from __future__ import annotations

import argparse
import contextlib
import time
from collections.abc import Iterable
from itertools import chain

import psutil

from bench.programs import cpu_s
from bench.results import emit
from tests.support.cluster import Cluster, cluster

SETTLE_S = 20
PROGRAMS = {
    "supervisor": "holdfast.cli.main",
    "control": "holdfast.control",
    "node": "holdfast.node",
    "netproxy": "holdfast.netproxy",
    "containerd": "containerd",
}
"""The name of each program in the results, and on its command line."""


def total_cpu_s(process: psutil.Process) -> float:
    """Return the CPU time of a process and of the commands that it has run, such as nft."""
    times = process.cpu_times()
    return cpu_s(process) + times.children_user + times.children_system


def unshared_bytes(processes: Iterable[psutil.Process]) -> int:
    """Return the processes' total PSS as it would be if nothing else used their libraries."""
    anonymous, by_file = 0, dict[str, int]()
    for mapping in (mapping for process in processes for mapping in process.memory_maps()):
        anonymous += mapping.anonymous
        by_file[mapping.path] = max(by_file.get(mapping.path, 0), mapping.rss - mapping.anonymous)
    return anonymous + sum(by_file.values())


def processes_by_program(local_cluster: Cluster) -> dict[str, list[psutil.Process]]:
    """Return each program's process and its Python children, such as the API workers."""
    roots = {}
    for name, program in PROGRAMS.items():
        (pid,) = local_cluster.pids(program)
        roots[name] = psutil.Process(pid)
    processes = {}
    for name, root in roots.items():
        children = [child for child in root.children() if child not in roots.values()]
        processes[name] = [root, *filter(_runs_python, children)]
    return processes


def _runs_python(process: psutil.Process) -> bool:
    """Return False for a short command, such as nft, whose CPU time its parent is charged."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.name().startswith("python") and process.create_time() < time.time() - 1
    return False


def main() -> None:
    parser = argparse.ArgumentParser("python -m bench.idle", description=__doc__)
    parser.add_argument("seconds", nargs="?", type=float, default=60.0)
    seconds = parser.parse_args().seconds
    with cluster() as local_cluster:
        local_cluster.holdfast("up", "--detach")
        time.sleep(SETTLE_S)
        processes = processes_by_program(local_cluster)
        before_s = {name: sum(map(total_cpu_s, group)) for name, group in processes.items()}
        time.sleep(seconds)
        percents, sizes_mb = {}, {}
        for name, group in processes.items():
            percents[name] = 100 * (sum(map(total_cpu_s, group)) - before_s[name]) / seconds
            sizes_mb[name] = sum(process.memory_full_info().pss for process in group) / 1e6
        unshared_mb = unshared_bytes(chain.from_iterable(processes.values())) / 1e6
    for name in processes:
        emit(f"idle.{name}.memory_mb", sizes_mb[name], "MB")
        emit(f"idle.{name}.cpu", percents[name], "% of a core")
    emit("idle.memory_mb", sum(sizes_mb.values()), "MB")
    emit("idle.memory_unshared_mb", unshared_mb, "MB")
    emit("idle.cpu", sum(percents.values()), "% of a core")


if __name__ == "__main__":
    main()

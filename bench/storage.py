"""Run fio and pgbench on a local volume, on Ceph set up by hand, and on a replicated volume.

Each volume is mounted by a PostgreSQL pod on the same node. For each workload, the Ceph volumes
take turns, and each round gives one ratio for each of the two volumes that were set up by hand.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import psutil

from bench import storage_by_hand
from bench.results import advantage, emit
from holdfast.api.objects.storage import replicated
from tests.machines.light import public_images
from tests.machines.light.storage_pools import POLL_S, WAIT_S, cluster_with_pool
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.waiting import until

ROUNDS, LOCAL_ROUNDS = 9, 2
RUN_S = 2
DISK_GIB, VOLUME_GIB = 3, 2
FILE_MIB = 512
PGBENCH_SCALE, PGBENCH_CLIENTS = 8, 8
IMAGE = "postgres:18"
MOUNT_PATH = "/var/lib/postgresql"
_STORAGE_PROGRAM = re.compile(r"\bceph-(mon|mgr|osd|mds|fuse)\b|qemu-storage-daemon|storaged\b")


class MeasuredVolume(NamedTuple):
    """A volume in a PostgreSQL pod."""

    lab: Cluster
    pod: str
    path: Path
    """Where this machine sees the pod's mount."""

    def fio(self, *flags: str) -> Any:
        """Run fio on the volume's test file, past the page cache, and return its report."""
        common = ("--name=bench", "--output-format=json", "--ioengine=libaio", "--direct=1")
        file = (f"--filename={self.path}/fio", f"--size={FILE_MIB}m", "--randrepeat=0")
        return json.loads(self.lab.run("fio", *common, *file, *flags, timeout_s=WAIT_S))["jobs"][0]

    def pgbench(self, *flags: str) -> str:
        """Run pgbench in the pod, and return its report."""
        argv = ("exec", self.pod, "--", "pgbench", "--username=postgres", *flags, "postgres")
        return self.lab.run(HOLDFAST, *argv, timeout_s=WAIT_S)


def operations_per_s(flags: str, volume: MeasuredVolume) -> float:
    """Return the rate of fio's reads or writes. The time includes flushing them."""
    report = volume.fio("--time_based", f"--runtime={RUN_S}", "--end_fsync=1", *flags.split())
    return float(report["read"]["iops"] + report["write"]["iops"])


def fsync_ms(volume: MeasuredVolume) -> float:
    """Return the mean time to write 4 KiB and sync it."""
    return 1000 / operations_per_s("--rw=write --bs=4k --ioengine=psync --fsync=1", volume)


def transactions_per_s(volume: MeasuredVolume) -> float:
    """Return the rate of pgbench's default transactions."""
    report = volume.pgbench("--no-vacuum", f"--client={PGBENCH_CLIENTS}", f"--time={RUN_S}")
    return float(re.findall(r"tps = ([\d.]+)", report)[0])


WORKLOADS: dict[str, tuple[Callable[[MeasuredVolume], float], str]] = {
    "sequential_read": (partial(operations_per_s, "--rw=read --bs=1m --iodepth=4"), "MiB/s"),
    "sequential_write": (partial(operations_per_s, "--rw=write --bs=1m --iodepth=4"), "MiB/s"),
    "random_read": (partial(operations_per_s, "--rw=randread --bs=4k --iodepth=16"), "ops/s"),
    "random_write": (partial(operations_per_s, "--rw=randwrite --bs=4k --iodepth=16"), "ops/s"),
    "fsync": (fsync_ms, "ms"),
    "pgbench": (transactions_per_s, "transactions/s"),
}
"""Each workload's function and unit. pgbench is last, because PostgreSQL keeps writing after it."""


def claim_of(**spec: str) -> dict[str, Any]:
    """Return the source of a volume whose claim is deleted with its pod."""
    resources = {"requests": {"storage": f"{VOLUME_GIB}Gi"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": resources, **spec}
    return {"ephemeral": {"volumeClaimTemplate": {"spec": claim}}}


@contextlib.contextmanager
def prepared(lab: Cluster, name: str, source: dict[str, Any]) -> Iterator[MeasuredVolume]:
    """Start a pod on a volume, and yield the volume once it has fio's and pgbench's data."""
    container = {
        "name": "postgres",
        "image": IMAGE,
        "env": [{"name": "POSTGRES_PASSWORD", "value": "bench"}],
        "volumeMounts": [{"name": "data", "mountPath": MOUNT_PATH}],
    }
    spec = {
        "nodeSelector": {"kubernetes.io/hostname": "node-1"},
        "containers": [container],
        "volumes": [{"name": "data", **source}],
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    lab.holdfast("apply", "-f", "-", stdin=json.dumps(pod))
    try:
        probe = (HOLDFAST, "exec", name, "--", "pg_isready", "--host=127.0.0.1")
        until(lambda: lab.attempt(*probe).returncode == 0, f"pod {name} serves", WAIT_S, POLL_S)
        uid = lab.holdfast("get", "pod", name, "-o", "jsonpath={.metadata.uid}")
        (pid,) = lab.processes_of(uid, b"checkpointer")
        volume = MeasuredVolume(lab, name, Path(f"/proc/{pid}/root{MOUNT_PATH}"))
        volume.pgbench("--initialize", f"--scale={PGBENCH_SCALE}")
        lab.holdfast("exec", name, "--", "psql", "--username=postgres", "--command=CHECKPOINT")
        volume.fio("--rw=write", "--bs=1m", "--iodepth=4", "--end_fsync=1")
        yield volume
    finally:
        lab.holdfast("delete", "pod", name)


def compare(
    name: str, ours: MeasuredVolume, default: MeasuredVolume, uncached: MeasuredVolume, rounds: int
) -> None:
    """Run a workload on the replicated volume and on those set up by hand, in turns."""
    measure, unit = WORKLOADS[name]
    order = [default, ours, uncached]
    results: dict[MeasuredVolume, list[float]] = {volume: [] for volume in order}
    for _ in range(rounds):
        for volume in order:
            results[volume].append(measure(volume))
        order.append(order.pop(0))
    emit(f"storage.{name}.replicated", results[ours], unit)
    for suffix, theirs in (("", default), ("_uncached", uncached)):
        emit(f"storage.{name}.by_hand{suffix}", results[theirs], unit)
        pairs = zip(results[ours], results[theirs], strict=True)
        emit(f"storage.{name}.ratio{suffix}", [advantage(*p, unit) or 0.0 for p in pairs], "x")


def report_memory(node_dir: Path) -> None:
    """Report what a node's storage programs would take on a machine of their own.

    That is their anonymous memory, and each mapped file once. PSS would divide Ceph's code among
    all the nodes on this machine.
    """
    anonymous: Counter[str] = Counter()
    files: Counter[str] = Counter()
    for process in psutil.process_iter(["cmdline", "cwd"]):
        line = " ".join(process.info["cmdline"] or ())
        is_own = str(node_dir) in f"{line} {process.info['cwd']}"  # Ceph's servers name no path.
        if is_own and (program := _STORAGE_PROGRAM.search(line)):
            with contextlib.suppress(psutil.NoSuchProcess):
                maps = process.memory_maps()
                anonymous[program[0]] += sum(entry.anonymous for entry in maps)
                files |= Counter({entry.path: entry.rss - entry.anonymous for entry in maps})
    parts = {**dict(sorted(anonymous.items())), "files": files.total()}
    for part, size_bytes in {**parts, "total": sum(parts.values())}.items():
        emit(f"storage.memory.{node_dir.name}.{part}", size_bytes / 1e6, "MB")


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser("bin/bench storage --", description=__doc__)
    parser.add_argument(
        "--rounds", type=int, default=ROUNDS, help="each volume's runs per workload"
    )
    rounds = parser.parse_args().rounds
    with contextlib.ExitStack() as stack:
        logs = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        lab = stack.enter_context(cluster_with_pool(logs, disk_size=f"{DISK_GIB}Gi"))
        lab.holdfast("image", "import", str(public_images.archive(IMAGE)))
        with prepared(lab, "local", claim_of()) as local:
            for name, (measure, unit) in WORKLOADS.items():
                emit(f"storage.{name}.local", [measure(local) for _ in range(LOCAL_ROUNDS)], unit)
        claim = claim_of(storageClassName=replicated.CLASS)
        ours = stack.enter_context(prepared(lab, "replicated", claim))
        kernel_client = "/dev/rbd" in lab.holdfast("exec", ours.pod, "--", "df", MOUNT_PATH)
        images = storage_by_hand.mounted_images(DISK_GIB, VOLUME_GIB, kernel_client=kernel_client)
        default, uncached = (
            stack.enter_context(prepared(lab, path.name, {"hostPath": {"path": str(path)}}))
            for path in stack.enter_context(images)
        )
        for name in WORKLOADS:
            compare(name, ours, default, uncached, rounds)
        for node_dir in sorted((lab.data_dir / "nodes").iterdir()):
            report_memory(node_dir)


if __name__ == "__main__":
    main()

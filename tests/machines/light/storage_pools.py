"""Run a local cluster with a pool for replicated volumes, whose disks are files."""

from __future__ import annotations

import contextlib
import json
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from holdfast.api.features.storagepool import pools
from holdfast.api.local import storage_files
from holdfast.api.objects.storage import replicated
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.waiting import until

DISK_SIZE = "2Gi"
WAIT_S = 600.0
POLL_S = 3.0


@contextlib.contextmanager
def cluster_with_pool(
    logs: Path, nodes: int = pools.COPIES, disk_size: str = DISK_SIZE, flags: Sequence[str] = ()
) -> Iterator[Cluster]:
    """Yield a cluster with a healthy pool. When it ends, its logs are saved in `logs`."""
    with cluster() as lab:
        lab.run(HOLDFAST, "up", "--detach", "--nodes", str(nodes), *flags, timeout_s=WAIT_S)
        try:
            enable(lab, disk_size)
            yield lab
        finally:
            shutil.copytree(lab.data_dir / "logs", logs, dirs_exist_ok=True)
            # Unmounting volumes and stopping Ceph can take longer than `cluster` waits.
            lab.attempt(HOLDFAST, "down", "--purge", timeout_s=WAIT_S)


def enable(lab: Cluster, disk_size: str = DISK_SIZE) -> None:
    """Create a pool with a disk on each of the first three nodes, and wait for its class."""
    nodes = lab.holdfast("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}").split()
    disks = [{"name": node, "node": node, "size": disk_size} for node in nodes[: pools.COPIES]]
    pool = {
        "apiVersion": "holdfast.dev/v1",
        "kind": "StoragePool",
        "metadata": {"name": replicated.POOL_NAME},
        "spec": {"disks": disks},
    }
    lab.apply(pool)
    wait_for_phase(lab, pools.PoolPhase.HEALTHY)
    lab.holdfast("wait", "--for=create", f"storageclass/{replicated.CLASS}")


def status(lab: Cluster) -> Any:
    """Return the status of the pool, as JSON data."""
    pool = lab.get(replicated.POOLS, replicated.POOL_NAME)
    return pool.get("status", {})


def wait_for_phase(lab: Cluster, phase: pools.PoolPhase) -> None:
    """Wait until the pool is in a phase. A failure shows its status."""
    try:
        until(lambda: status(lab).get("phase") == phase, f"the pool is {phase}", WAIT_S, POLL_S)
    except AssertionError as error:
        error.add_note(json.dumps(status(lab), indent=2))
        raise


def ceph_config(lab: Cluster) -> Path:
    """Return the file with which `ceph --conf` and `rbd --conf` act as Ceph's administrator."""
    node: str = next(entry["node"] for entry in status(lab)["monitors"] if entry.get("inQuorum"))
    return lab.data_dir / "nodes" / node / storage_files.CEPH_CONFIG

"""Record test data with the programs of the first release: `python -m tests.released.record`.

The archive has the data of three control nodes that were killed during writes, so each log is ahead
of its stored state. Two of them joined later, so their state came from a snapshot. It also has a
backup, a node's credentials, the administrator's kubeconfig and the expected ConfigMaps. A release
that changes the data format records its own archive in the same way, under its version.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import sqlite3
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from tests.integration.versions import builds
from tests.integration.versions.cluster import Cluster, cluster

HERE = Path(__file__).parent
VERSION = "0.1.0"
ARCHIVE = HERE / f"data-{VERSION}.tar.xz"
OBJECTS = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: c, image: web, ports: [{containerPort: 80}], resources: {limits: {cpu: 100m}}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {value: correct horse}
"""


def config_map(name: str, text: str) -> core.ConfigMap:
    message = core.ConfigMap(data={"text": text})
    message.metadata.name, message.metadata.namespace = name, "default"
    return message


async def write(local_cluster: Cluster) -> None:
    """Write updates, a deletion and a batch, save a backup, then kill the members mid-write."""
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as there:
        for number in range(6):
            await there.create("configmaps", config_map(f"single-{number}", "first"))
        for number in range(4):
            changed = await there.get("configmaps", "single-1", "default")
            changed.data["text"] = f"again {number}"
            await there.update("configmaps", changed)
        await there.delete("configmaps", "single-2", "default")
        many = [config_map(f"batch-{number}", "ü" * number) for number in range(20)]
        await there.batch([Write(WriteVerb.CREATE, "configmaps", message=one) for one in many])
        listed = await there.list("configmaps", "default")
        known = {one.metadata.name: one.data["text"] for one in listed.objects}
        (local_cluster.kubeconfig.parent / "configmaps.json").write_text(
            json.dumps(known, indent=1)
        )
        local_cluster.holdfast(
            "backup", "save", str(local_cluster.kubeconfig.parent / "backup.hfb")
        )
        writing = [asyncio.create_task(_last(there, number)) for number in range(4)]
        await asyncio.sleep(0.3)
        for member in local_cluster.members.values():
            member.kill()
        for task in writing:
            task.cancel()
        await asyncio.gather(*writing, return_exceptions=True)


async def _last(there: Client, writer: int) -> None:
    for number in range(1_000):
        await there.create("configmaps", config_map(f"last-{writer}-{number}", "unseen"))


def pack(directory: Path) -> None:
    """Create the archive, after checkpointing the SQLite write-ahead logs."""
    kept = [directory / name for name in ("backup.hfb", "admin.kubeconfig", "configmaps.json")]
    for name in ("c1", "c2", "c3"):
        with closing(sqlite3.connect(directory / name / "store.db")) as connection:
            connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
        kept.append(directory / name)
    shutil.copytree(directory / "old0/credentials/old0-0", directory / "node", symlinks=True)
    with tarfile.open(ARCHIVE, "w:xz") as archive:
        for path in (*kept, directory / "node"):
            archive.add(path, path.name)


def main() -> None:
    """Record the archive."""
    with tempfile.TemporaryDirectory() as release:
        build = builds.released(Path(release), "a09a1d2")
        with cluster() as local_cluster:
            for _ in range(3):
                local_cluster.member(build)
            agent = local_cluster.agent(build)
            local_cluster.holdfast("apply", "-f", "-", build=build, stdin=OBJECTS)
            local_cluster.holdfast(
                "rollout", "status", "deployment/web", "--timeout=60s", build=build
            )
            asyncio.run(write(local_cluster))
            agent.stop()
            pack(local_cluster.kubeconfig.parent)


if __name__ == "__main__":
    main()

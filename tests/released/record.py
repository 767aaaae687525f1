"""Record a sample with a commit's own programs: `python -m tests.released.record COMMIT...`.

`samples` says what a sample holds. Without arguments, this records those that are missing.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import shutil
import sqlite3
import sys
import tarfile
import tempfile
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Write, WriteVerb
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.system.process.concurrency import cancel_and_wait
from tests.integration.versions import builds
from tests.integration.versions.cluster import MixedVersionCluster, cluster
from tests.released import samples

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
WRITERS = 4
WRITES_BEFORE_KILL = 20


def config_map(name: str, text: str) -> core.ConfigMap:
    message = core.ConfigMap(data={"text": text})
    message.metadata.name, message.metadata.namespace = name, "default"
    return message


async def write_history(path: Path) -> dict[str, str]:
    """Write updates, a deletion and a batch, and return the ConfigMaps' texts by name."""
    async with Client.connect(kubeconfig.load((path,))) as client:
        for number in range(6):
            await client.create("configmaps", config_map(f"single-{number}", "first"))
        for number in range(4):
            changed = await client.get("configmaps", "single-1", "default")
            changed.data["text"] = f"again {number}"
            await client.update("configmaps", changed)
        await client.delete("configmaps", "single-2", "default")
        many = [config_map(f"batch-{number}", "ü" * number) for number in range(20)]
        await client.batch([Write(WriteVerb.CREATE, "configmaps", message=one) for one in many])
        listed = (await client.list("configmaps", "default")).objects
        return {one.metadata.name: one.data["text"] for one in listed if "text" in one.data}


async def kill_during_writes(local_cluster: MixedVersionCluster, prefix: str) -> dict[str, str]:
    """Kill all members while ConfigMaps are being created, and return the acknowledged ones."""
    acknowledged: dict[str, str] = {}
    names, enough = (f"{prefix}-{number}" for number in itertools.count()), asyncio.Event()

    async def write(client: Client) -> None:
        for name in names:
            await client.create("configmaps", config_map(name, prefix))
            acknowledged[name] = prefix
            if len(acknowledged) >= WRITES_BEFORE_KILL:
                enough.set()

    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as client:
        writers = [asyncio.create_task(write(client)) for _ in range(WRITERS)]
        await asyncio.wait_for(enough.wait(), 60)
        for member in local_cluster.members.values():
            member.kill()
        await cancel_and_wait(*writers)
    return acknowledged


def copy_store(source: Path, target: Path) -> None:
    """Copy a killed member's data directory, and fold SQLite's write-ahead log into the copy."""
    shutil.copytree(source, target, symlinks=True, ignore=_is_bulky_or_special)
    with closing(sqlite3.connect(target / "store.db")) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()


def _is_bulky_or_special(directory: str, names: list[str]) -> list[str]:
    """Return the sockets, and the file that reserves disk space."""
    return [name for name in names if "reserve" in name or Path(directory, name).is_socket()]


def fill(sample: Path, local_cluster: MixedVersionCluster, build: builds.Build) -> None:
    """Run a cluster of this build, and put what it stores into the directory `sample`."""
    holdfast: Callable[..., str] = partial(local_cluster.holdfast, build=build)
    local_cluster.holdfast = holdfast  # type: ignore[method-assign] # Tokens too come from its CLI.
    first, agent = local_cluster.member(build), local_cluster.agent(build)
    holdfast("apply", "-f", "-", stdin=OBJECTS)
    holdfast("rollout", "status", "deployment/web", "--timeout=120s")
    texts = {"backup": asyncio.run(write_history(local_cluster.kubeconfig))}
    holdfast("backup", "save", str(sample / "backup.hfb"))
    shown = holdfast("get", "deployments,services,secrets,pods", "-o", "json")
    (sample / "objects.json").write_text(shown)
    agent.kill()

    texts["sole"] = texts["backup"] | asyncio.run(kill_during_writes(local_cluster, "sole"))
    copy_store(local_cluster.data_dir("c1"), sample / "sole")
    first.start(build)
    local_cluster.member(build)
    texts["members"] = texts["sole"] | asyncio.run(kill_during_writes(local_cluster, "members"))
    for name in samples.MEMBERS:
        copy_store(local_cluster.data_dir(name), sample / name)

    (sample / "configmaps.json").write_text(json.dumps(texts, indent=1))
    shutil.copy(local_cluster.kubeconfig, sample)
    credentials = local_cluster.kubeconfig.parent / "old0/credentials/old0-0"
    shutil.copytree(credentials, sample / "node", symlinks=True)


def record(commit: str) -> None:
    """Record the sample of one commit."""
    with tempfile.TemporaryDirectory() as tree, tempfile.TemporaryDirectory() as sample:
        build = builds.released(Path(tree), commit)
        with cluster() as local_cluster:
            fill(Path(sample), local_cluster, build)
        with tarfile.open(samples.archive(commit), "w:xz", preset=9) as archive:
            for path in sorted(Path(sample).iterdir()):
                archive.add(path, path.name)


if __name__ == "__main__":
    for each in sys.argv[1:] or [c for c in samples.FORMATS if not samples.archive(c).exists()]:
        record(each)

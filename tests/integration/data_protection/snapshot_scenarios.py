"""Snapshots on a real node. They run as a program, like `tests.integration.drivers.scenarios`."""

from __future__ import annotations

import asyncio
import json
import sys
from functools import partial
from pathlib import Path

from holdfast.api import codec
from holdfast.api.crd import definitions
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, deleted
from holdfast.node.volumemanager import ledger
from tests.integration.drivers.scenarios import (
    claim,
    claim_source,
    create_storage_class,
    end,
    pod_with_claim,
    run_to_completion,
    start_driver,
)
from tests.integration.node import scenarios
from tests.integration.node.harness import ScenarioCluster, ready, until

MOUNTS = [{"name": "v", "mountPath": "/data"}]
COUNTER = (
    "cd /data; trap exit TERM; i=0; while true; do i=$((i+1)); "
    "for f in a z; do echo $i > $f.new; mv $f.new $f; done; [ $i = 1 ] && echo writing; done"
)
"""A script that counts in the file "a", and then in "z"."""


async def create(world: ScenarioCluster, resource: str, name: str, **fields: object) -> None:
    namespace = "default" if resource == snapshots.SNAPSHOTS else ""
    tree = {"metadata": {"name": name}, **fields}
    crd = await world.client.get(definitions.CRD_RESOURCE, resource)
    message = codec.from_json(definitions.from_message(crd).storage.message, tree)[0]
    await world.client.create(resource, message, namespace)


async def take(world: ScenarioCluster, name: str, **spec: str) -> dict[str, str]:
    """Take a snapshot of the claim of the same name, and return it as a data source."""
    source = {"persistentVolumeClaimName": name}
    await create(world, snapshots.SNAPSHOTS, name, spec={"source": source, **spec})

    async def is_ready() -> bool:
        message = await world.client.get(snapshots.SNAPSHOTS, name, "default")
        return snapshots.read_snapshot(message).is_ready

    await until(is_ready, f"the snapshot {name}")
    return {"apiGroup": snapshots.GROUP, "kind": "VolumeSnapshot", "name": name}


async def delete(world: ScenarioCluster, name: str) -> None:
    await world.client.delete(snapshots.SNAPSHOTS, name, "default")

    async def is_gone() -> bool:
        listing = await world.client.list(snapshots.SNAPSHOTS, "default")
        return all(message.metadata.name != name for message in listing.objects)

    await until(is_gone, f"the snapshot {name} to be gone")


async def builtin(world: ScenarioCluster) -> None:
    """A snapshot and a clone of a volume under writes each show one moment."""
    await claim(world, "counter", "standard")
    await world.create(pod_with_claim("counter", "counter", COUNTER))
    await world.wait_for_stdout(await world.wait_for_pod("counter", ready, "ready"), "writing")
    await claim(world, "restored", "standard", dataSource=await take(world, "counter"))
    original = {"kind": "PersistentVolumeClaim", "name": "counter"}
    await claim(world, "cloned", "standard", dataSource=original)
    for name in ("restored", "cloned"):
        script = "cat /data/a /data/z"
        text = await run_to_completion(world, name, claim_source(name), script, volumeMounts=MOUNTS)
        first, last = map(int, text.split())
        assert first - last in (0, 1), text
    await end(world, "counter")
    await delete(world, "counter")

    async def is_temporary(name: str) -> bool:
        volume_name = (await world.client.get(claims.CLAIMS, name, "default")).spec.volumeName
        return not deleted.is_kept(await world.client.get(claims.VOLUMES, volume_name))

    erase = json.dumps({"metadata": {"annotations": {deleted.ERASE: "true"}}}).encode()
    for name in ("counter", "restored", "cloned"):
        await world.client.patch(claims.CLAIMS, name, "default", "merge", erase)
        await until(partial(is_temporary, name), "the volume to be marked")
        await world.client.delete(claims.CLAIMS, name, "default")

    async def is_empty() -> bool:
        return all(path.name == ledger.FILE for path in world.node_directory.glob("volumes/*"))

    await until(is_empty, "the node to have no volumes")


async def driver(world: ScenarioCluster) -> None:
    """A real driver takes a snapshot, and accepts it as the source of a volume."""
    start_driver(world, "snaps.test")
    await create_storage_class(world, "snaps.test", volumeBindingMode="Immediate")
    await claim(world, "disk", "snaps.test")
    await run_to_completion(world, "disk", claim_source("disk"), "true", volumeMounts=MOUNTS)
    await create(world, snapshots.CLASSES, "snaps", driver="snaps.test", deletionPolicy="Delete")
    source = await take(world, "disk", volumeSnapshotClassName="snaps")
    await claim(world, "disk-2", "snaps.test", dataSource=source)
    await run_to_completion(world, "disk-2", claim_source("disk-2"), "true", volumeMounts=MOUNTS)
    await delete(world, "disk")


SCENARIOS = {scenario.__name__: scenario for scenario in (builtin, driver)}


if __name__ == "__main__":
    asyncio.run(scenarios.main(Path(sys.argv[1]), sys.argv[2:], SCENARIOS))

"""Test that a node removes a deleted volume's data only while the reclaim policy allows it."""

from __future__ import annotations

import asyncio
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import claims
from holdfast.node.uplink.volume_deleter import LocalVolumeDeleter
from tests.node.volumemanager.claims import local
from tests.support.rpc_server import site


async def test_data_is_kept_if_the_policy_becomes_retain_while_its_removal_waits(
    tmp_path: Path,
) -> None:
    attempts: list[str] = []
    retried = asyncio.Event()

    async def remove(volume: core.PersistentVolume) -> None:
        """Fail as if a pod still used the volume. The third attempt for "other" ends the test.

        During the first attempt for "kept", change that volume's reclaim policy to Retain.
        """
        name = volume.metadata.name
        attempts.append(name)
        if name == "kept":
            retain = b'{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
            await test_site.client.patch(claims.VOLUMES, name, "", "merge", retain)
        elif attempts.count(name) == 3:
            retried.set()
        raise OSError("a pod still has it")

    async with site(tmp_path) as test_site:
        for name in ("kept", "other"):
            await test_site.client.create(claims.VOLUMES, local(name))
            finalizers = f'{{"metadata": {{"finalizers": ["{claims.NODE_DATA_FINALIZER}"]}}}}'
            await test_site.client.patch(claims.VOLUMES, name, "", "merge", finalizers.encode())
            await test_site.client.delete(claims.VOLUMES, name)
        deleter = LocalVolumeDeleter(test_site.client, "n1", remove)
        running = asyncio.create_task(deleter.run())
        await retried.wait()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
    assert attempts.count("kept") == 1

"""Applications in a cluster that is upgraded from the last release, with both clients."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.features.applications.kinds import APPLICATIONS, RELEASES
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.features.backups.restore.runner import RestoreRunner
from holdfast.api.features.upgrades import upgrades
from holdfast.api.objects import old_releases
from holdfast.api.upgrades.v1.upgrades_pb2 import ClusterUpgrade
from holdfast.cli.features.upgrades import release_hold
from tests.control.migrations.old_applications import backup_of
from tests.integration.versions import builds
from tests.integration.versions.builds import CURRENT, Build
from tests.integration.versions.cluster import MixedVersionCluster, cluster
from tests.support.async_waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


@pytest.fixture
def lab() -> Iterator[MixedVersionCluster]:
    with cluster() as running:
        yield running


def write_project(path: Path, image: str) -> str:
    web = {"image": image, "restart": "always", "deploy": {"update_config": {"monitor": "2s"}}}
    path.write_text(json.dumps({"name": "shop", "services": {"web": web}}))
    return f"--file={path}"


def refusal(lab: MixedVersionCluster, build: Build, *words: str) -> str:
    with pytest.raises(AssertionError) as failed:
        lab.holdfast(*words, build=build)
    return str(failed.value)


async def test_releases_pause_from_the_upgrade_until_it_is_finished(
    lab: MixedVersionCluster, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    old, path = builds.released(tmp_path_factory.mktemp("released")), tmp_path / "compose.yaml"
    member = lab.member(old)
    agent = lab.agent(old)
    lab.holdfast("deploy", write_project(path, "app:1"), build=old)
    async with Client.connect(kubeconfig.load((lab.kubeconfig,))) as client:

        async def unfinished() -> bool:
            return bool((await client.list("secrets", "", labels=old_releases.UNFINISHED)).objects)

        file = write_project(path, "app:2")
        deploy = asyncio.create_task(asyncio.to_thread(lab.holdfast, "deploy", file, build=old))
        await until(unfinished, "the second release has begun", 60)
        status, upgrade = await client.status(), ClusterUpgrade()
        assert release_hold.is_needed(status.version)
        upgrade.metadata.name = upgrades.name_after(None)
        await release_hold.hold(client, upgrade.metadata.name)
        assert not await unfinished()
        await deploy
        upgrade.spec.clusterID, upgrade.spec.release = status.cluster_id, "0.5.0"
        upgrade.spec.dataFormat = status.format + 1
        upgrade.spec.packages.add(architecture="amd64", sha256="0" * 64)
        await client.create(upgrades.RESOURCE, upgrade)
    change = "app", "set", "COLOR=blue"
    assert "the cluster is being upgraded" in refusal(lab, old, *change)
    lab.holdfast("upgrade", "rollback")

    member.stop()
    member.start(CURRENT)
    agent.stop()
    agent.start(CURRENT, "node")
    assert "`holdfast upgrade finish`" in refusal(lab, CURRENT, *change)
    for words in (change, ("compose", write_project(path, "app:3"), "up", "--detach")):
        assert "too old to change an application" in refusal(lab, old, *words)
    lab.holdfast("upgrade", "finish")
    assert old_releases.HOLD not in lab.holdfast("get", *old_releases.HOLD_RESOURCES[:1])
    lab.holdfast("app", "undo")
    image = "--output=jsonpath={.spec.template.spec.containers[0].image}"
    assert lab.holdfast("get", "deployment/web", image).startswith("app:1")


async def test_the_leader_migrates_a_restored_backup_of_the_last_release(
    lab: MixedVersionCluster,
) -> None:
    lab.member(CURRENT)
    contents = BackupContents("nightly", backup_of("project", "shop"), {})
    async with Client.connect(kubeconfig.load((lab.kubeconfig,))) as client:
        prepared = plan.prepare(contents, RestoreScope({"shop": "shop"}))
        assert not (await RestoreRunner(client, prepared).run()).failures

        async def is_migrated() -> bool:
            secrets = (await client.list("secrets", "shop")).objects
            return not {each.type for each in secrets} & {
                old_releases.TYPE,
                old_releases.REQUEST_TYPE,
            }

        await until(is_migrated, "the old releases are gone", 60)
        assert len((await client.list(APPLICATIONS, "shop")).objects) == 1
        assert len((await client.list(RELEASES, "shop")).objects) == 7

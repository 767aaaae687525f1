"""Test clusters that mix control nodes and agents of Holdfast's last release and this checkout.

A cluster that runs the last release is upgraded one process at a time while clients write. Each
version becomes the leader and reads what the other one wrote. No write is lost, and no pod is
replaced.

`CURRENT` is the build of this checkout. `IMPATIENT` is the same, but upgrades the store's data
format without the usual delay. `NEXT` simulates a future release with a newer data format.
`release.KNOWN` is the newest format that this checkout supports.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec, kubeconfig, release
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.cli import members
from tests.integration.versions import builds
from tests.integration.versions.builds import CURRENT, IMPATIENT, NEXT, Build
from tests.integration.versions.cluster import MixedVersionCluster, cluster
from tests.support import waiting
from tests.support.async_waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

SETS, DEPLOYMENTS = "replicasets.apps", "deployments.apps"


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> Build:
    """Return a build of the last release."""
    return builds.released(tmp_path_factory.mktemp("released"))


@pytest.fixture
def local_cluster() -> Iterator[MixedVersionCluster]:
    with cluster() as lab:
        yield lab


@contextlib.asynccontextmanager
async def client(local_cluster: MixedVersionCluster) -> AsyncIterator[Client]:
    async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,))) as api:
        yield api


def deployment(name: str) -> apps.Deployment:
    """Return a Deployment with limits but no requests, whose template must not change."""
    container = {"name": "c", "image": "web", "resources": {"limits": {"cpu": "10m"}}}
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    tree = {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
    message, causes = codec.from_json(apps.Deployment, tree)
    assert not causes
    return message


async def scale(api: Client, name: str, replicas: int) -> None:
    """Scale a Deployment, and wait until its pods are ready."""
    patch = f'{{"spec":{{"replicas":{replicas}}}}}'.encode()
    await api.patch(DEPLOYMENTS, name, "default", "merge", patch)

    async def is_scaled() -> bool:
        deployment: Any = await api.get(DEPLOYMENTS, name, "default")
        return bool(deployment.status.readyReplicas == replicas == deployment.status.replicas)

    await until(is_scaled, f"{name} has {replicas} pods")


async def make_leader(api: Client, name: str) -> None:
    """Make the named control node the leader."""

    async def is_leader() -> bool:
        with contextlib.suppress(ApiError):
            await members.transfer_leadership(api, name)
            return next(
                member.leader for member in await members.list_members(api) if member.name == name
            )
        return False

    await until(is_leader, f"{name} leads")


class BackgroundWriter:
    """A client that writes during the block, then checks that every acknowledged write exists."""

    def __init__(self, api_client: Client) -> None:
        self._api = api_client
        self._acknowledged: list[str] = []

    async def __aenter__(self) -> BackgroundWriter:
        self._task = asyncio.create_task(self._write())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        listing = await self._api.list("configmaps", "default")
        assert len(self._acknowledged) > 20
        assert set(self._acknowledged) <= {message.metadata.name for message in listing.objects}
        assert not self._task.done() or self._task.cancelled(), self._task.exception()

    async def _write(self) -> None:
        while True:
            message = core.ConfigMap()
            message.metadata.name = f"written-{len(self._acknowledged)}"
            message.metadata.namespace = "default"
            await self._api.create("configmaps", message)
            self._acknowledged.append(message.metadata.name)
            await asyncio.sleep(0.01)


async def test_a_cluster_is_upgraded_one_by_one(
    old: Build, local_cluster: MixedVersionCluster
) -> None:
    for _ in range(3):
        local_cluster.member(old)
    agent = local_cluster.agent(old)
    async with client(local_cluster) as api, BackgroundWriter(api):
        await api.create(DEPLOYMENTS, deployment("before"))
        await scale(api, "before", 2)
        pods = {pod.metadata.uid for pod in (await api.list("pods", "default")).objects}
        for number, (name, member) in enumerate(local_cluster.members.items()):
            await asyncio.to_thread(member.stop)
            await asyncio.to_thread(member.start, CURRENT)
            await make_leader(api, name)  # The leader runs this checkout.
            await api.create(DEPLOYMENTS, deployment(f"by-{name}"))
            await scale(api, "before", 3 + number)
            if name != "c3":
                await make_leader(api, "c3")  # The leader runs the last release.
                await scale(api, f"by-{name}", 3)
        await asyncio.to_thread(agent.stop)
        await asyncio.to_thread(agent.start, CURRENT, "node")
        await scale(api, "before", 6)
        replica_sets = (await api.list(SETS, "default")).objects
        assert len(replica_sets) == 4, "an unchanged template was rolled out as a new one"
        assert pods <= {pod.metadata.uid for pod in (await api.list("pods", "default")).objects}


async def test_format_is_raised_and_older_releases_are_rejected(
    old: Build, local_cluster: MixedVersionCluster
) -> None:
    first = local_cluster.member(old)
    secret = core.Secret(data={"password": b"correct horse"})
    secret.metadata.name, secret.metadata.namespace = "hidden", "default"
    async with client(local_cluster) as api:
        await api.create("secrets", secret)
    first.stop()
    steps = [(IMPATIENT, old, release.KNOWN), (NEXT, CURRENT, release.KNOWN + 1)]
    for build, older_build, data_format in steps:
        first.start(build)
        async with client(local_cluster) as api:

            async def format_is_raised(api: Client = api, data_format: int = data_format) -> bool:
                return (await api.status()).format == data_format

            async def encrypted(api: Client = api) -> bool:
                return list((await api.status()).encryption_keys) == [1]

            await until(format_is_raised, f"format {data_format}")
            await until(encrypted, "an encryption key exists")
            assert (await api.get("secrets", "hidden", "default")).data == secret.data
        with pytest.raises(AssertionError, match=f"format {data_format} is written here"):
            local_cluster.newcomer().start(older_build)
        first.stop()
        with pytest.raises(
            AssertionError, match=r"store\.db (is of version|has format) \d+, .*newer"
        ):
            first.start(older_build)


def test_an_unsupported_agent_is_told_what_to_do(
    old: Build, local_cluster: MixedVersionCluster, tmp_path: Path
) -> None:
    unsupported = builds.released(tmp_path, builds.UNSUPPORTED)
    local_cluster.member(CURRENT)
    local_cluster.agent(old)
    refused = local_cluster.new_agent("refused")
    refused.launch(unsupported, "node")
    sentence = re.compile(
        r"refused-0\S* runs holdfast 0\.4\.0\S*, which is no longer supported: "
        r"upgrade it to 0\.5\.0 first"
    )
    waiting.until(lambda: sentence.search(refused.log.read_text()), "the agent logs the refusal")
    local_cluster.holdfast("wait", "node/old0-0", "--for=condition=Ready", "--timeout=60s")

    refused.kill()
    refused.start(old, "node")
    local_cluster.holdfast("wait", "node/refused-0", "--for=condition=Ready", "--timeout=60s")
    with pytest.raises(AssertionError, match=r"this control node runs holdfast 0\.4\.0.* first"):
        local_cluster.newcomer().start(unsupported)

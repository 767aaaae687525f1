"""Applications that an earlier release has deployed, in a cluster that now runs this checkout."""

from __future__ import annotations

import base64
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api import kubeconfig, release
from holdfast.api.client import Client
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.features.backups.restore.runner import RestoreRunner
from holdfast.api.objects import old_releases, run_states
from holdfast.applications.model.kinds import APPLICATIONS, RELEASES
from holdfast.control import restore
from holdfast.control.store.replicated.loader import InitialState
from tests.control.migrations.old_applications import backup_of
from tests.integration.versions import builds
from tests.integration.versions.builds import CURRENT, Build
from tests.integration.versions.cluster import MixedVersionCluster, cluster
from tests.support import waiting
from tests.support.async_waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

ENV_FILE = "SECRET_KEY=production\nDB_PASSWORD=hunter2\n"
VARIABLES = {
    "web": {"SECRET_KEY": "production", "DB_PASSWORD": "hunter2"},
    "db": {"PASSWORD": "hunter2"},
}
"""What each service gets from `ENV_FILE`."""


@pytest.fixture
def lab() -> Iterator[MixedVersionCluster]:
    with cluster() as running:
        yield running


class DeployedProject:
    """A Git clone with a Compose project and an untracked `.env`, and its pods in a cluster."""

    def __init__(self, lab: MixedVersionCluster, folder: Path) -> None:
        self._lab = lab
        self._folder = folder
        (folder / ".gitignore").write_text(".env\n")
        (folder / ".env").write_text(ENV_FILE)
        self._git("init")

    def commit(self, image: str) -> None:
        """Commit a Compose file in which the service "web" has this image."""
        usual = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
        web = {"image": image, "env_file": ".env"}
        password = {"PASSWORD": "${DB_PASSWORD}"}
        db = {"image": "db:1", "environment": password, "volumes": ["data:/data"]}
        services = {"web": usual | web, "db": usual | db | {"expose": [5432]}}
        project = {"name": "shop", "services": services, "volumes": {"data": {}}}
        (self._folder / "compose.yaml").write_text(json.dumps(project))
        self._git("add", ".")
        self._git("-c", "user.name=a", "-c", "user.email=a@example.com", "commit", "-m", image)

    def deploy(self, build: Build) -> None:
        self._lab.holdfast("deploy", f"--file={self._folder / 'compose.yaml'}", build=build)

    def pods(self) -> dict[str, tuple[str, str]]:
        """Wait until each service has one pod, and return its UID and its image."""
        waiting.until(lambda: len(self._lab.items("pods")) == 2, "one pod each", 120, 1)
        return {
            container["name"]: (pod["metadata"]["uid"], container["image"].partition("@")[0])
            for pod in self._lab.items("pods")
            for container in pod["spec"]["containers"]
        }

    def variables(self) -> dict[str, dict[str, str]]:
        """Return the variables that each service's container takes from Secrets."""
        secrets = {
            secret["metadata"]["name"]: secret.get("data", {})
            for secret in self._lab.items("secrets")
        }
        found = {}
        for pod in self._lab.items("pods"):
            (container,), encoded = pod["spec"]["containers"], {}
            for source in container.get("envFrom", ()):
                encoded |= secrets[source["secretRef"]["name"]]
            for entry in container.get("env", ()):
                if source := entry.get("valueFrom", {}).get("secretKeyRef"):
                    encoded[entry["name"]] = secrets[source["name"]][source["key"]]
            found[container["name"]] = {
                name: base64.b64decode(value).decode() for name, value in encoded.items()
            }
        return found

    def assert_undo_replaces_only_web(self) -> None:
        before = self.pods()
        self._lab.holdfast("app", "undo", "1")
        after = self.pods()
        assert (before["web"][1], after["web"][1]) == ("app:2", "app:1")
        assert after["db"] == before["db"]
        assert self.variables() == VARIABLES

    def _git(self, *arguments: str) -> None:
        subprocess.run(["git", *arguments], cwd=self._folder, check=True, capture_output=True)


def deployed_twice(lab: MixedVersionCluster, build: Build, folder: Path) -> DeployedProject:
    """Start a cluster of one release, whose own client deploys "app:1" and then "app:2"."""
    lab.member(build)
    lab.agent(build)
    project = DeployedProject(lab, folder)
    for image in ("app:1", "app:2"):
        project.commit(image)
        project.deploy(build)
    return project


def test_a_project_of_the_last_release_is_deployed_unchanged_and_undone(
    lab: MixedVersionCluster, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    old = builds.released(tmp_path_factory.mktemp("released"))
    project = deployed_twice(lab, old, tmp_path)
    pods = project.pods()
    assert project.variables() == VARIABLES
    too_early = "run `holdfast upgrade finish`"
    with pytest.raises(AssertionError, match=too_early):
        project.deploy(CURRENT)

    for program, name in ((lab.members["c1"], "control"), (lab.agents[0], "node")):
        program.stop()
        program.start(CURRENT, name)
    project.deploy(old)
    with pytest.raises(AssertionError, match=too_early):
        project.deploy(CURRENT)
    assert f"data format {release.KNOWN}" in lab.holdfast("upgrade", "finish")
    (tmp_path / ".env").unlink()
    project.deploy(CURRENT)
    assert project.pods() == pods
    assert lab.holdfast("app", "variables", "--stored").split() == ["DB_PASSWORD", "SECRET_KEY"]
    with pytest.raises(AssertionError, match="has not compared its values"):
        project.deploy(old)
    # That deploy has changed where the values are stored, so it is a release too.
    assert "To take back release 2, give the number 1" in lab.refused("app", "undo")
    assert project.pods() == pods
    assert project.variables() == VARIABLES
    project.assert_undo_replaces_only_web()


def test_both_releases_stop_and_start_a_service_at_each_stage_of_an_upgrade(
    lab: MixedVersionCluster, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    old = builds.released(tmp_path_factory.mktemp("released"))
    project = deployed_twice(lab, old, tmp_path)

    def switch(build: Build, name: str) -> None:
        program = lab.members["c1"] if name == "control" else lab.agents[0]
        program.stop()
        program.start(build, name)

    def stop(client: Build) -> str:
        uid = project.pods()["web"][0]
        # In 0.5.0, only `compose stop` keeps the pods.
        command = ("compose", "-p", "shop") if client is old else ("app",)
        lab.holdfast(*command, "stop", "web", build=client)
        return uid

    def start(client: Build, uid: str) -> set[str]:
        """Start the service, and return the annotations that name the stopped pod."""
        assert "Stopped" in lab.holdfast("app", "status", build=client)
        lab.holdfast("app", "start", "web", build=client)
        assert project.pods()["web"][0] != uid
        marks = (pod["metadata"].get("annotations", {}) for pod in lab.items("pods"))
        return {key for each in marks for key, value in each.items() if uid in value}

    old_key = {"holdfast.dev/files-from"}
    assert start(old, stop(CURRENT)) == old_key
    switch(CURRENT, "control")
    assert start(CURRENT, stop(old)) == old_key
    uid = stop(CURRENT)
    switch(old, "control")
    assert start(old, uid) == old_key
    uid = stop(old)
    switch(CURRENT, "control")
    switch(CURRENT, "node")
    lab.holdfast("upgrade", "finish")
    assert start(CURRENT, uid) == {run_states.RUN_STATE}
    assert start(CURRENT, stop(old)) == {run_states.RUN_STATE}


@pytest.mark.parametrize("source", ["data directory", "backup file"])
def test_a_sole_control_node_migrates_the_applications_of_format_12(
    lab: MixedVersionCluster, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, source: str
) -> None:
    old = builds.released(tmp_path_factory.mktemp("released"), builds.UNSUPPORTED)
    project = deployed_twice(lab, old, tmp_path)
    pods, backup = project.pods(), tmp_path_factory.mktemp("backup") / "cluster.hfb"
    lab.holdfast("backup", "save", str(backup), build=old)
    member, agent = lab.members["c1"], lab.agents[0]
    agent.stop()
    member.stop()
    if source == "backup file":
        shutil.rmtree(lab.data_dir("c1"))
        restore.restore(backup, backup.parent, InitialState("new", 7, (7,)))
        shutil.move(backup.parent / restore.CONTROL, lab.data_dir("c1"))

    member.start(CURRENT)
    agent.start(CURRENT, "node")
    assert f"(format {release.OLDEST_FORMAT})" in lab.holdfast("cluster", "status")
    old_secrets = "secrets", f"--field-selector=type={old_releases.TYPE}"
    waiting.until(lambda: not lab.items(*old_secrets), "the migration", 120, 1)
    assert lab.holdfast("app", "releases").count("Succeeded") == 2
    assert project.pods() == pods
    change = "app", "set", "COLOR=blue", "--service=web"
    assert "too old to change an application" in lab.refused(*change, build=old)
    project.assert_undo_replaces_only_web()


async def test_the_leader_migrates_a_restored_namespace_of_format_12(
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

"""What a release asks nodes to put into new volumes, also beside programs of release 0.5.0."""

import copy

from holdfast.api import release
from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.objects import config_hashes
from holdfast.api.objects.pods.runtime_options import FILL_VOLUMES
from holdfast.applications.commands.compose import run_pods
from holdfast.applications.compiler import volumes
from holdfast.applications.controller import old_programs
from tests.applications.compose import compiling
from tests.support.releases import Shop

DB = {"image": "db:1", "restart": "always", "volumes": ["data:/a,b", "data:/logs:nocopy"]}


async def running():
    shop = await Shop.create()
    await shop.deploy({"db": DB}, unwatched=True)
    assert (await shop.finish()).phase == "Succeeded"
    return shop


async def test_the_node_is_asked_to_fill_each_volume_without_nocopy():
    (pod,) = (await running()).pods("db")
    assert pod.metadata.annotations.get(FILL_VOLUMES + "db") == "/a%2Cb=image"
    assert not pod.spec.initContainers


def test_convert_keeps_a_script(tmp_path):
    directory = compiling.write(tmp_path, {"web": DB}, volumes={"data": {}})
    template = compiling.project(directory, **compiling.PORTABLE).template("web")
    (filler,) = template["spec"]["initContainers"]
    assert filler["command"][-2:] == ["/a,b", "/.compose/volumes/0"]
    assert FILL_VOLUMES + "web" not in template["metadata"].get("annotations", {})


async def test_a_container_keeps_its_files_when_its_helpers_go():
    new = (await running()).world.get("deployments.apps", "db").spec.template
    old = copy.deepcopy(new)
    del old.metadata.annotations[FILL_VOLUMES + "db"]
    old.spec.initContainers.append(volumes.tools_container("tools"))
    old.spec.volumes.add(name="tools").volumeSource.emptyDir.SetInParent()
    assert config_hashes.unchanged(old, new) == {"db"}


async def test_a_volume_of_run_is_not_filled_in_place_of_the_service_s():
    pod = Pod()
    pod.CopyFrom((await running()).pods("db")[0])
    await run_pods.mount(None, pod, ["/a,b"], {})  # type: ignore[arg-type]
    assert FILL_VOLUMES + "db" not in pod.metadata.annotations


async def test_new_pods_wait_until_no_control_node_can_be_older(monkeypatch):
    shop = await running()
    monkeypatch.setattr(old_programs.formats, "in_view", lambda _: release.OLDEST_FORMAT)
    await shop.deploy({"db": DB | {"command": ["other"]}}, unwatched=True)
    status = await shop.finish()
    assert (status.phase, "holdfast upgrade finish" in status.message) == ("Refused", True)


async def test_a_service_on_an_older_node_is_not_stopped():
    shop = await running()
    (pod,) = shop.pods("db")
    await shop.world.change(
        "nodes", "n1", lambda n: n.status.ClearField("declaredFeatures"), "status"
    )
    await shop.deploy({"db": DB | {"command": ["other"]}}, unwatched=True)
    assert "in use on n1: upgrade that node first" in (await shop.finish()).message
    assert [each.metadata.uid for each in shop.pods("db")] == [pod.metadata.uid]

"""Stopped services before, during and after the upgrade that gives their state one annotation."""

import pytest

from holdfast.api import release
from holdfast.api.objects import old_run_states, readiness, run_states
from holdfast.api.objects.run_states import RUN_STATE, RunDemand, StateLayout, WorkloadRunState
from holdfast.applications.model import objects, stops
from holdfast.applications.model.merge import merge
from holdfast.applications.operations import lifecycle
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from tests.applications.world_client import application_of
from tests.support.objects import deployment
from tests.support.releases import Shop

OLD_KEYS = {*old_run_states.WORKLOAD_KEYS, *old_run_states.POD_KEYS}


def project(image="app:1"):
    return {"web": {"image": image, "restart": "always"}}


async def deployed(storage_format=release.KNOWN):
    shop = await Shop.create()
    await shop.deploy(project())
    await shop.finish()
    await set_format(shop, storage_format)
    return shop


async def set_format(shop, number):
    await shop.world.engine.commit(Commit(b"", [StoreWrite(formats.KEY, b"%d" % number, ANY)]))


async def perform(shop, operation):
    await operation(await application_of(shop))
    await shop.world.wait(31)


def keys(shop, resource):
    found = {key for each in shop.world.all(resource) for key in each.metadata.annotations}
    return found & {RUN_STATE, *OLD_KEYS}


def source_of_files(shop):
    (pod,) = filter(readiness.pod_active, shop.pods("web"))
    return run_states.pod_state(pod).files_from


async def test_an_upgraded_cluster_writes_one_key():
    shop = await deployed()
    await perform(shop, lifecycle.stop)
    assert keys(shop, "deployments.apps") == keys(shop, "pods") == {RUN_STATE}
    await perform(shop, lifecycle.start)
    assert (keys(shop, "deployments.apps"), keys(shop, "pods")) == (set(), {RUN_STATE})
    assert not keys(shop, "replicasets.apps")


async def test_nothing_has_the_new_key_before_the_upgrade_is_finished():
    shop = await deployed(release.OLDEST_FORMAT)
    await perform(shop, lifecycle.stop)
    await shop.deploy({"web": project()["web"] | {"deploy": {"replicas": 2}}})
    await shop.finish()
    assert stops.remembered(objects.tree_of(shop.world.get("deployments.apps", "web"))) == 2
    assert keys(shop, "deployments.apps") | keys(shop, "pods") <= OLD_KEYS
    assert RUN_STATE not in repr(shop.record.steps)
    await perform(shop, lifecycle.start)
    assert "holdfast.dev/files-from" in keys(shop, "pods") <= OLD_KEYS


async def test_a_service_that_was_stopped_before_the_upgrade_stays_so_and_has_its_files():
    shop = await deployed(release.OLDEST_FORMAT)
    (old,) = shop.pods("web")
    await perform(shop, lifecycle.stop)
    before = objects.without_bookkeeping(objects.tree_of(shop.world.get("deployments.apps", "web")))
    await set_format(shop, release.KNOWN)
    await shop.deploy(project())
    await shop.finish()
    after = objects.tree_of(shop.world.get("deployments.apps", "web"))
    assert objects.without_bookkeeping(after) == before
    await perform(shop, lifecycle.start)
    assert source_of_files(shop) == old.metadata.uid
    assert not keys(shop, "deployments.apps")


async def test_the_pods_of_a_node_that_was_not_upgraded_have_the_old_keys():
    shop = await deployed()
    await shop.world.change(
        "nodes", "n1", lambda node: node.status.ClearField("declaredFeatures"), "status"
    )
    (old,) = shop.pods("web")
    await perform(shop, lifecycle.stop)
    assert keys(shop, "pods") == {"holdfast.dev/stop", "holdfast.dev/completed"}
    await perform(shop, lifecycle.start)
    assert source_of_files(shop) == old.metadata.uid
    assert RUN_STATE not in keys(shop, "pods")


STOPPED = WorkloadRunState(RunDemand.STOPPED, 2)
OVER = WorkloadRunState(ending=run_states.RunEnding.OVER)


@pytest.mark.parametrize("recorded", StateLayout)
@pytest.mark.parametrize("stored", StateLayout)
@pytest.mark.parametrize(
    ("base", "wanted", "live", "merged"),
    [
        pytest.param(STOPPED, WorkloadRunState(), STOPPED, WorkloadRunState(), id="start"),
        pytest.param(WorkloadRunState(), STOPPED, WorkloadRunState(), STOPPED, id="rollback"),
        pytest.param(STOPPED, STOPPED, WorkloadRunState(), WorkloadRunState(), id="edit"),
        pytest.param(
            OVER, WorkloadRunState(), STOPPED._replace(ending=OVER.ending), STOPPED, id="both"
        ),
    ],
)
def test_a_record_is_merged_field_by_field(recorded, stored, base, wanted, live, merged):
    tree = deployment(0) | {"apiVersion": "apps/v1", "kind": "Deployment"}
    sides = ((base, recorded), (wanted, recorded), (live, stored))
    result = merge(*(objects.annotated(tree, state.annotations(each)) for state, each in sides))
    assert stops.state_of(result.tree) == merged

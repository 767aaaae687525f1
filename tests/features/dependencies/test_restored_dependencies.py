"""A restored workload waits for nothing that was over before its backup."""

import pytest

from holdfast.api import codec
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.backups.restore import plan
from holdfast.api.features.backups.restore.objects import BackupContents, RestoreScope
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import DEPLOYMENTS, JOBS, PODS
from tests.features.dependencies import manifests


@pytest.mark.parametrize("has_ended", [True, False])
@pytest.mark.parametrize(("resource", "needed"), [(JOBS, "job/seed"), (PODS, "pod/seed:complete")])
async def test_only_a_dependency_that_was_met_may_be_absent(resource, needed, has_ended):
    old, new = await manifests.running_world(), await manifests.running_world()
    seed = manifests.job("seed")
    if resource == PODS:
        seed = seed["spec"]["template"]
        seed["metadata"] |= manifests.metadata("seed")
    await old.create(resource, seed)
    await old.create(DEPLOYMENTS, manifests.workload("web", needed))
    await manifests.settle(old)
    if has_ended:
        await manifests.end_pods(old, "seed")
        await manifests.settle(old)
    objects = {BulkKey(DEPLOYMENTS, "default", "web"): codec.to_json(old.get(DEPLOYMENTS, "web"))}
    (item,) = plan.prepare(BackupContents("nightly", objects, {}), RestoreScope()).items
    await new.create(DEPLOYMENTS, item.tree)
    await manifests.settle(new)
    assert dependencies.is_waiting(web := new.get(DEPLOYMENTS, "web")) != has_ended
    assert dependencies.MET_EARLIER not in web.metadata.annotations

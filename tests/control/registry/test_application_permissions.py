"""Test that the annotations of applications give a caller no more than their permissions do."""

from __future__ import annotations

import pytest

from holdfast.api.identity import Identity
from holdfast.api.objects import configuration, dependencies
from holdfast.api.objects.configuration import ConfigurationRecord, SourceBinding
from holdfast.api.objects.dependencies import DEPLOYMENTS, JOBS
from tests.features.dependencies.manifests import job, metadata, running_world, workload
from tests.support.registry import creation

_RENAME = ConfigurationRecord((SourceBinding("secrets", "own", "own", "other", "other"),))


@pytest.mark.parametrize(
    ("key", "value"),
    [(configuration.RECORD, _RENAME.encode()), (dependencies.STATUS, '{"completed":["x"]}')],
)
async def test_a_status_update_can_neither_forge_nor_drop_a_record(key: str, value: str) -> None:
    world = await running_world()
    stored = dict((await world.create(DEPLOYMENTS, workload("web", "job/x"))).metadata.annotations)
    forged = {key: value}
    await world.change(
        DEPLOYMENTS, "web", lambda w: w.metadata.annotations.update(forged), "status"
    )
    assert dict(world.get(DEPLOYMENTS, "web").metadata.annotations) == stored
    await world.change(DEPLOYMENTS, "web", lambda w: w.metadata.annotations.pop(key, ""), "status")
    assert dict(world.get(DEPLOYMENTS, "web").metadata.annotations) == stored


async def test_a_cycle_names_only_what_the_caller_knows() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("a", "deployment/hidden"))
    await world.create(DEPLOYMENTS, workload("hidden", "job/mine"))
    intent = creation(JOBS, job("mine", "deployment/a"))
    (error,) = await world.registry.commit([intent], Identity("jane", ()))
    cycle = "job/mine -> deployment/a -> (an object that you may not read) -> job/mine"
    assert str(error).endswith(cycle)


async def test_a_job_inherits_only_from_its_real_owner() -> None:
    world = await running_world()
    spec = {"schedule": "@yearly", "jobTemplate": {"spec": job("nightly")["spec"]}}
    cron_job = {"metadata": metadata("nightly", "service/hidden"), "spec": spec}
    await world.create(dependencies.CRON_JOBS, cron_job)
    manifest = job("mine")
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "nightly", "uid": "guessed"}
    manifest["metadata"]["ownerReferences"] = [{**owner, "controller": True}]
    assert not dependencies.of(await world.create(JOBS, manifest))

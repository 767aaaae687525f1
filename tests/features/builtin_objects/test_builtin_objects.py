"""Deleted built-in objects return by themselves, or are reported with a command that works."""

import asyncio

import pytest

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.api.features.builtin_objects import STORAGE_GROUP
from holdfast.api.features.volumes import snapshots
from holdfast.api.kinds.columns.storage import DEFAULT_CLASS
from holdfast.api.objects.rbac_subjects import CLUSTER_ROLES
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.builtin_objects_pb2 import RestoreBuiltinsRequest
from holdfast.control.controllers.crd.controller import CrdController
from holdfast.control.features.builtin_objects import health
from holdfast.control.features.builtin_objects.keeper import BuiltinObjectsController
from holdfast.control.features.builtin_objects.service import BuiltinObjectsService
from holdfast.control.features.volumes.setup import VOLUME_SNAPSHOTS
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.bootstrap import required_objects
from holdfast.control.registry.shipped_crds import install_crds
from tests.support.backup_objects import JANE
from tests.support.world import ADMIN, World


def keep(world):
    world.start(keeper := BuiltinObjectsController(required_objects(world.registry.ranges)))
    return keeper


async def restore(world, *groups, caller=ADMIN):
    service = BuiltinObjectsService(world.cache, world.registry, [VOLUME_SNAPSHOTS])
    call = asyncio.create_task(service.restore(RestoreBuiltinsRequest(groups=groups), caller))
    while not call.done():
        await world.settle()
        await asyncio.sleep(0.01)
    return call.result()


async def test_all_that_a_cluster_needs_returns():
    keep(world := await World().boot())
    resources = {r for r in world.cache.resources() if r[0] != "~"} - {"namespaces", claims.CLASSES}
    keys = [entry.key for resource in resources for entry in world.cache.list(resource)]
    await world.do(*(Intent(IntentVerb.DELETE, *key) for key in keys))
    await world.settle()
    assert not world.get(CLUSTER_ROLES, "edit")
    await world.wait(5)
    assert not any(world.cache.get(*key).is_deleting for key in keys)


async def test_replacements_stay():
    keep(world := await World().boot())
    await world.delete(CLUSTER_ROLES, "edit")
    await world.delete(CIDRS, "kubernetes")
    await world.settle()
    await world.create(CLUSTER_ROLES, {"metadata": {"name": "edit"}})
    await world.create(CIDRS, {"metadata": {"name": "own"}, "spec": {"cidrs": ["10.9.0.0/24"]}})
    await world.wait(5)
    assert not world.get(CLUSTER_ROLES, "edit").rules
    assert world.cache.get(CIDRS, "", "kubernetes").is_deleting


async def test_a_policy_that_rejects_a_role_is_reported_and_stops_no_leader():
    world, group = await World().boot(), "admissionregistration.k8s.io"
    await world.delete(CLUSTER_ROLES, "edit")
    rule = {key: ["*"] for key in ("apiGroups", "apiVersions", "operations", "resources")}
    for resource, spec in (
        (
            "policies",
            {
                "matchConstraints": {"resourceRules": [rule]},
                "validations": [{"expression": "false"}],
            },
        ),
        ("policybindings", {"policyName": "none", "validationActions": ["Deny"]}),
    ):
        tree = {"metadata": {"name": "none"}, "spec": spec}
        await world.create(f"validatingadmission{resource}.{group}", tree)
    context = DiagnosisContext(world.cache, world.now + 60)
    context.live = [keep(await world.boot())]
    await world.settle()

    async def remove_policy():
        if world.rejections:
            (problem,) = health._diagnose_rejections(context)["builtin-objects"].lasting()
            assert "clusterroles/edit" in problem.cause
            await world.delete(f"validatingadmissionpolicybindings.{group}", "none")

    world.before_commit = remove_policy
    await world.wait(5)
    assert world.rejections and not health._diagnose_rejections(context)


async def test_optional_objects_return_on_request_and_displace_no_default():
    world = await World().boot()
    world.start(CrdController())
    await install_crds(world.registry, world.cache, VOLUME_SNAPSHOTS)
    await world.delete(CRD_RESOURCE, snapshots.CLASSES)
    await world.delete(claims.CLASSES, "standard")
    metadata = {"name": "fast", "annotations": {DEFAULT_CLASS: "true"}}
    await world.create(claims.CLASSES, {"metadata": metadata, "provisioner": "csi.test"})
    await world.settle()
    assert (await restore(world, STORAGE_GROUP)).created == [f"{claims.CLASSES}/standard"]
    assert not world.get(claims.CLASSES, "standard").metadata.annotations
    expected = [f"{CRD_RESOURCE}/{snapshots.CLASSES}", f"{snapshots.CLASSES}/standard"]
    assert (await restore(world)).created == expected
    assert not (await restore(world)).ListFields()
    with pytest.raises(ApiError, match="must be one of"):
        await restore(world, "other.example")
    with pytest.raises(ApiError, match="jane"):
        await restore(world, caller=JANE)

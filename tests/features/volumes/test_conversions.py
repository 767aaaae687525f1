"""Test moves into and out of the storage pool, with a fake driver and without copying files."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast.api import drain
from holdfast.api.errors import ApiError
from holdfast.api.features.volumes import moves
from holdfast.api.identity import AUTHENTICATED, Identity
from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import taints
from holdfast.api.objects.storage import claims, colocation, directories, replicated
from holdfast.control.access import decide
from holdfast.control.controllers.csi.deleter import CsiDeleter
from holdfast.control.controllers.csi.provisioner import CsiProvisioner
from holdfast.control.controllers.persistentvolume.binder import ClaimBinder
from holdfast.control.controllers.persistentvolume.lifecycle import VolumeLifecycleController
from holdfast.control.features.backups import idle_claims
from holdfast.control.features.backups.term import BackupTerm
from holdfast.control.features.volumes import plan, readers, rebinding
from holdfast.control.features.volumes.moves import conversions, move_rules
from holdfast.control.features.volumes.moves.controller import StepReport, VolumeMoveController
from holdfast.control.features.volumes.moves.conversion_steps import ConversionSteps
from holdfast.control.features.volumes.moves.move_rules import UnmovableError
from holdfast.control.planning.diagnosis.context import DiagnosisContext, permit_all
from holdfast.control.registry import Intent, IntentVerb
from tests.features.volumes.move_scenario import STEPS, MoveScenario
from tests.support import volumes
from tests.support.backup_objects import backup
from tests.support.fake_csi_driver import FakeCsiDriver, register
from tests.support.objects import pod
from tests.support.world import World

TO_POOL = {"targetStorageClassName": replicated.CLASS}
TO_NODE = {"targetStorageClassName": "local"}


class ConversionScenario(MoveScenario):
    """The scenario of a move, in a cluster that has the class `replicated`."""

    async def set_up(self) -> None:
        await super().set_up()
        world = self.world
        world.writer, world.engine.term = rebinding.MOVE_CONTROLLER, 1
        world.drivers = self.driver = FakeCsiDriver(name=replicated.DRIVER)
        for node in ("n1", "n2"):
            await register(world, node, name=replicated.DRIVER)
        tree = volumes.storage_class(replicated.CLASS, replicated.DRIVER)
        await world.create(claims.CLASSES, tree | {"volumeBindingMode": "Immediate"})

    async def new_leader(self, report: StepReport | None = None) -> None:
        self.controller = VolumeMoveController()
        if report is not None:
            self.controller.add_report(self.steps.move.metadata.uid, report)
        self.world.start(
            self.controller,
            conversions.MoveHelperController(),
            readers.ReaderPodController(moves.RESOURCE, conversions.needs_mounts),
            *(ClaimBinder(), VolumeLifecycleController(), CsiProvisioner(), CsiDeleter()),
        )
        await self.settle()

    @property
    def steps(self) -> ConversionSteps:
        world = self.world
        return ConversionSteps(world.cache, world.registry, 0, world.get(moves.RESOURCE, "move"), 0)

    @property
    def claim(self) -> Any:
        return self.world.get(claims.CLAIMS, "data")

    def helpers(self) -> list[Any]:
        found = [self.world.all(name, "kube-system") for name in conversions.HELPER_RESOURCES]
        return [*found[0], *found[1], *filter(readers.is_reader, self.world.all("pods"))]

    async def perform(self, work: Coroutine[Any, Any, Any]) -> None:
        task = asyncio.create_task(work)
        while not task.done():
            await asyncio.sleep(0)
            await self.world.settle()
        await task

    async def report(self, **fields: Any) -> None:
        """Do what the dispatcher would, and give the result to a new leader."""
        steps, status = self.steps, self.status
        node = "" if moves.enters_pool(steps.move) else "n2"
        if status.step == "Place" and not node:
            await self.perform(steps.provision())
        for moved in status.volumes if status.step.endswith("Copy") else ():
            await self.perform(steps.mount(moved, is_final=status.step == "FinalCopy"))
        if status.step in ("Install", "CleanTarget"):
            await self.perform(steps.wait_until_unmounted())
        await self.new_leader(StepReport(status.stepNumber, is_done=True, node=node, **fields))

    async def convert(self, **spec: Any) -> None:
        await self.create(**spec)
        while self.status.step or self.status.phase == "Stopping":
            await self.finish(self.status.step or "Stopping")
        assert self.status.phase == "Succeeded", self.status.message
        await self.world.delete(moves.RESOURCE, "move")


@pytest.fixture
async def scenario() -> ConversionScenario:
    instance = ConversionScenario(await World().boot())
    await instance.set_up()
    return instance


async def test_a_claim_keeps_its_identity_in_both_directions(scenario: ConversionScenario) -> None:
    world, before = scenario.world, scenario.claim
    await scenario.convert(**TO_POOL)
    assert {claim.spec.storageClassName for claim in world.all(claims.CLAIMS)} == {"replicated"}
    assert replicated.is_replicated(world.get(claims.VOLUMES, scenario.claim.spec.volumeName))
    assert colocation.peers(scenario.claim.metadata.annotations) == ["data"]
    assert world.cache.get(claims.VOLUMES, "", before.spec.volumeName).is_deleting

    await scenario.convert(**TO_NODE)
    claim = scenario.claim
    volume = world.get(claims.VOLUMES, claim.spec.volumeName)
    assert (claim.metadata.uid, claim.status.phase) == (before.metadata.uid, "Bound")
    assert (node_of(volume), directories.state(volume, [])) == ("n2", "Created")
    assert (len(scenario.driver.volumes), scenario.helpers()) == (1, [])


async def test_a_claim_can_become_shared_and_exclusive_again(scenario: ConversionScenario) -> None:
    def state(name: str) -> tuple[Any, ...]:
        claim = world.get(claims.CLAIMS, name)
        volume = world.get(claims.VOLUMES, claim.spec.volumeName)
        assert claim.spec.accessModes == volume.spec.accessModes == claim.status.accessModes
        return *claim.spec.accessModes, colocation.peers(claim.metadata.annotations)

    def as_in_the_manifest(claim: Any) -> None:
        claim.spec.storageClassName, claim.spec.accessModes[:] = "local", ["ReadWriteOnce"]

    world, peers = scenario.world, {colocation.ANNOTATION: "data,wal"}
    for name in ("data", "wal"):
        await world.change(claims.CLAIMS, name, lambda c: c.metadata.annotations.update(peers))
    await scenario.convert(**TO_POOL, accessModes={"data": "ReadWriteMany"})
    await world.change(claims.CLAIMS, "data", as_in_the_manifest)
    assert (state("data"), state("wal")) == (("ReadWriteMany", []), ("ReadWriteOnce", ["wal"]))
    await scenario.convert(**TO_NODE, accessModes={"data": "ReadWriteOnce"})
    assert state("data") == ("ReadWriteOnce", [])


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"accessModes": {"data": "ReadWriteMany"}}, "only with targetStorageClassName"),
        (TO_POOL | {"accessModes": {"data": "Shared"}}, r"accessModes\[data\]: Unsupported"),
    ],
)
async def test_wrong_access_modes_are_refused(
    scenario: ConversionScenario, spec: Any, message: str
) -> None:
    with pytest.raises(ApiError, match=message):
        await scenario.create(**spec)


@pytest.mark.parametrize("step", STEPS[1:])
async def test_a_cancelled_conversion_leaves_nothing(
    scenario: ConversionScenario, step: str
) -> None:
    before = scenario.claim
    await scenario.advance_to(step, **TO_POOL)
    assert len(scenario.driver.volumes) == 2
    await scenario.world.delete(moves.RESOURCE, "move")
    await scenario.world.settle()
    assert (scenario.claim, scenario.places()) == (before, {("n1", "")})
    assert (scenario.driver.volumes, scenario.helpers()) == ({}, [])


async def test_a_lost_copy_is_never_installed(scenario: ConversionScenario) -> None:
    await scenario.advance_to("Install", **TO_POOL)
    await scenario.world.do(Intent.deletion_of(scenario.world.cache.list(claims.CLAIMS)[-1]))
    await scenario.report()
    assert "was deleted or replaced" in scenario.status.message
    assert scenario.claim.spec.storageClassName == "local"


async def test_a_retained_volume_stays_and_is_not_bound_again(scenario: ConversionScenario) -> None:
    world, old = scenario.world, scenario.claim.spec.volumeName
    await world.change(
        claims.VOLUMES, old, lambda pv: setattr(pv.spec, "persistentVolumeReclaimPolicy", "Retain")
    )
    await scenario.convert(**TO_POOL)
    assert world.get(claims.VOLUMES, old).status.phase == "Released"
    new = world.get(claims.VOLUMES, scenario.claim.spec.volumeName)
    assert new.spec.persistentVolumeReclaimPolicy == "Retain"


async def test_users_may_name_the_former_class_but_cannot_rebind(
    scenario: ConversionScenario,
) -> None:
    async def write(**spec: str) -> None:
        def change(claim: Any) -> None:
            claim.spec.MergeFrom(type(claim.spec)(**spec))
            claim.metadata.annotations[claims.REBOUND_TO] = claim.spec.volumeName

        await scenario.world.change(claims.CLAIMS, "data", change)

    await scenario.convert(**TO_POOL)
    await write(storageClassName="local")
    assert scenario.claim.spec.storageClassName == replicated.CLASS
    for field in ("storageClassName", "volumeName"):
        with pytest.raises(ApiError, match=f"spec.{field}"):
            await write(**{field: "other"})


async def test_the_quota_of_the_class_counts_all_claims(scenario: ConversionScenario) -> None:
    hard = {"replicated.storageclass.storage.k8s.io/requests.storage": "1500Mi"}
    metadata = {"name": "team", "namespace": "default"}
    await scenario.world.create("resourcequotas", {"metadata": metadata, "spec": {"hard": hard}})
    await scenario.create(**TO_POOL)
    with pytest.raises(UnmovableError, match="exceeded quota: team"):
        await scenario.steps.check_admission()


async def test_a_claim_that_is_being_restored_cannot_move(scenario: ConversionScenario) -> None:
    await scenario.convert(**TO_POOL)
    await scenario.create(**TO_NODE)
    cache, move = scenario.world.cache, scenario.steps.move
    assert "data" in move_rules.find_group(cache, move).volumes

    # The API server does not let a data source change, so only this view has one.
    claim = scenario.world.copy(claims.CLAIMS, "data")
    claim.spec.dataSource.apiGroup, claim.spec.dataSource.kind = claims.FROM_BACKUP
    claim.spec.dataSource.name = "nightly"
    changed = {(claims.CLAIMS, "default", "data"): SimpleNamespace(message=claim)}
    view = SimpleNamespace(get=lambda *key: changed.get(key) or cache.get(*key))
    with pytest.raises(UnmovableError, match="is being expanded or restored"):
        move_rules.find_group(view, move)


async def test_a_reader_meets_the_rules_and_gives_way(scenario: ConversionScenario) -> None:
    world, metadata = scenario.world, {"name": "team", "namespace": "default"}
    await scenario.convert(**TO_POOL)
    level = {"pod-security.kubernetes.io/enforce": "restricted"}
    await world.change("namespaces", "default", lambda item: item.metadata.labels.update(level))
    limits = [{"type": "Container", "min": {"memory": "64Mi"}}]
    await world.create("limitranges", {"metadata": metadata, "spec": {"limits": limits}})
    hard = {"requests.memory": "1Gi"}
    await world.create("resourcequotas", {"metadata": metadata, "spec": {"hard": hard}})
    await scenario.advance_to("Copy", **TO_NODE)
    await scenario.perform(scenario.steps.mount(scenario.status.volumes[0], is_final=False))
    assert [reader.spec.nodeName for reader in scenario.helpers()] == ["n2"]
    await world.change("namespaces", "default", lambda item: item.metadata.labels.clear())
    await world.create("pods", pod("db", **volumes.mounting("data", nodeName="n1")))
    await world.settle()
    assert not scenario.helpers()


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"targetStorageClassName": "fast"}, 'storage class "fast" does not exist'),
        (TO_NODE, 'claim "data" already has a built-in volume'),
        (TO_POOL | {"targetNode": "n2"}, "cannot have a target node"),
        (TO_POOL, 'node "n1" cannot mount replicated volumes: its agent needs an upgrade'),
    ],
)
async def test_an_impossible_conversion_fails(
    scenario: ConversionScenario, spec: Any, message: str
) -> None:
    await scenario.world.do(Intent(IntentVerb.DELETE, "csinodes.storage.k8s.io", "", "n1"))
    await scenario.create(**spec)
    assert scenario.status.phase == "Failed"
    assert message in scenario.status.message


async def test_a_plan_names_the_class(scenario: ConversionScenario) -> None:
    await scenario.create(**TO_POOL)
    context = DiagnosisContext(scenario.world.cache, scenario.world.now, permit_all)
    (remark,) = plan.plan_remarks(context, [(moves.RESOURCE, "default", "move")])
    assert remark.endswith("from node n1 to the class replicated, and evict db")


async def test_every_user_may_read_only_the_replicated_class(scenario: ConversionScenario) -> None:
    def may(verb: str, name: str, *groups: str) -> bool:
        user = Identity("jane", groups)
        return decide(user, verb, claims.CLASSES, name=name, view=scenario.world.cache).allowed

    assert may("get", replicated.CLASS, AUTHENTICATED)
    assert not may("get", replicated.CLASS)
    assert not may("get", "local", AUTHENTICATED)
    assert not may("delete", replicated.CLASS, AUTHENTICATED)


@pytest.mark.parametrize(("spec", "node"), [(TO_POOL, "n1"), (TO_NODE, "n2")])
async def test_no_idle_pod_stays_on_a_dead_node(
    scenario: ConversionScenario, spec: Any, node: str
) -> None:
    world, taint = scenario.world, {"key": taints.UNREACHABLE, "effect": "NoExecute"}
    if spec is TO_NODE:
        await scenario.convert(**TO_POOL)
    await scenario.advance_to("Stopping", **spec)
    assert drain.blocking_reason(scenario.helpers()[0], drain.DrainOptions()) in ("", drain.SKIP)
    await world.ready(node, "Unknown")
    await world.change("nodes", node, lambda item: item.spec.taints.add(**taint))
    await world.wait(21)
    assert (scenario.status.phase, scenario.helpers()) == ("Failed", [])


async def test_a_reader_frees_a_pod_that_cannot_join_it(scenario: ConversionScenario) -> None:
    world, unschedulable = scenario.world, {"type": "PodScheduled", "status": "False"}
    await scenario.convert(**TO_POOL)
    await scenario.advance_to("Copy", **TO_NODE)
    await scenario.perform(scenario.steps.mount(scenario.status.volumes[0], is_final=False))
    await world.create("pods", pod("job", **volumes.mounting("data")))
    await world.change("pods", "job", lambda p: p.status.conditions.add(**unschedulable), "status")
    await scenario.settle()
    assert scenario.helpers()[0].metadata.HasField("deletionTimestamp")


@pytest.mark.parametrize(
    ("wasted_s", "problem"), [(0, "exceeded quota"), (idle_claims.WASTED_S_MAX, "waited too long")]
)
async def test_a_backup_says_why_it_skips_an_idle_claim(
    scenario: ConversionScenario, wasted_s: float, problem: str
) -> None:
    world, metadata = scenario.world, {"name": "team", "namespace": "default"}
    await scenario.convert(**TO_POOL)
    await world.create("resourcequotas", {"metadata": metadata, "spec": {"hard": {"pods": "0"}}})
    term = BackupTerm(1, world.cache, world.registry, None, None, None, None, lambda: world.now)
    owner = backup("nightly")
    owner.metadata.uid = "uid"
    assert problem in await idle_claims.mount(term, owner, "default", "data", wasted_s)

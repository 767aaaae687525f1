"""Test who sees a deleted volume, and what taking it back or erasing it does to the cluster."""

from __future__ import annotations

import pytest

from holdfast.api import identity
from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims, deleted
from holdfast.api.rpc.v1 import deleted_volumes_pb2 as wire
from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
from holdfast.applications.model import layouts, stored_variables
from holdfast.control.controllers.persistentvolume import (
    ClaimBinder,
    VolumeLifecycleController,
    lifecycle,
)
from holdfast.control.features.nodepools.machine_data import MachineDataIndex
from holdfast.control.features.volumes import kept_variables
from holdfast.control.features.volumes.adoption import RECHECK_S, VolumeAdopter
from holdfast.control.features.volumes.deleted_service import DeletedVolumeService
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.support.objects import claim, pod
from tests.support.volumes import mounting, volume
from tests.support.world import World

ADMIN = identity.Identity("root", (identity.ADMINS,))
EDITOR, VIEWER, STRANGER = (identity.Identity(name, ()) for name in ("edit", "view", "stranger"))
SHOP = ApplicationSpec(name="shop")
STORED = stored_variables.key_of(SHOP)[1]


class Team:
    """A cluster in which the users "edit" and "view" have those roles in the namespace default."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.service = DeletedVolumeService(
            world.cache, world.registry, lambda: world.now, self._usage_of
        )
        self.is_disk_short = False

    async def _usage_of(self, _namespace: str, _claim: str) -> ClaimUsage:
        return ClaimUsage(no_room_if_deleted=self.is_disk_short)

    async def provision(self, name: str = "data", **spec: object) -> str:
        """Create a claim with a volume on n1, and return the volume's name."""
        tree = claim(name, **spec)
        tree["metadata"]["annotations"] = {claims.SELECTED_NODE: "n1"}
        await self.world.create(claims.CLAIMS, tree)
        await self.world.settle(agents=False)
        return self.world.get(claims.CLAIMS, name).spec.volumeName

    async def delete(self, **changes: str) -> str:
        """Provision and delete the claim "data", with these changes to its record."""
        name = await self.provision()
        await self.world.delete(claims.CLAIMS, "data")
        await self.finalize(name, **changes)
        return name

    async def finalize(self, name: str, **changes: str) -> None:
        """Do the node's part in the deletion of a volume."""
        world = self.world
        await world.settle(agents=False)
        found = world.get(claims.VOLUMES, name)
        assert found.metadata.finalizers == [claims.NODE_DATA_FINALIZER]
        record = deleted.record_of(found, world.now)._replace(**changes)
        text = {deleted.ANNOTATION: deleted.encode([record] * deleted.is_kept(found))}
        await world.change("nodes", "n1", lambda node: node.metadata.annotations.update(text))
        await world.change(
            claims.VOLUMES, name, lambda each: each.metadata.ClearField("finalizers")
        )
        await world.settle(agents=False)

    async def states(self, caller: identity.Identity) -> dict[str, str]:
        reply = await self.service.list_volumes(wire.ListDeletedVolumesRequest(), caller)
        return {each.name: each.state for each in reply.volumes}

    async def adopt(
        self, name: str, caller: identity.Identity, namespace: str = "default"
    ) -> wire.AdoptVolumeReply:
        request = wire.AdoptVolumeRequest(name=name, namespace=namespace, claim="data")
        reply = await self.service.adopt(request, caller)
        await self.world.settle(agents=False)
        return reply

    async def store(self, **variables: bytes) -> None:
        """Store variables of the project "shop"."""
        await self.world.do(
            Intent(
                IntentVerb.CREATE,
                "secrets",
                "default",
                STORED,
                stored_variables.secret_of(SHOP, variables),
            )
        )

    async def delete_project(self, **variables: bytes) -> str:
        """Make a project with a volume, delete its variables and then that, and return its name."""
        world, name = self.world, await self.provision()
        await world.change(
            claims.CLAIMS,
            "data",
            lambda each: each.metadata.labels.update(layouts.of(SHOP).labels),
        )
        await self.store(KEY=b"first")
        await world.settle(agents=False)
        await world.change("secrets", STORED, lambda each: each.data.update(variables))
        await world.settle(agents=False)
        await world.delete("secrets", STORED)
        await world.settle(agents=False)
        await world.delete(claims.CLAIMS, "data")
        await self.finalize(name)
        return name

    def secrets(self, namespace: str = "default") -> dict[str, dict[str, bytes]]:
        return {
            each.metadata.name: dict(each.data) for each in self.world.all("secrets", namespace)
        }

    async def discard(self, name: str, caller: identity.Identity) -> None:
        await self.service.discard(wire.DiscardVolumeRequest(name=name), caller)

    async def grant(self, role: str, namespace: str = "default") -> None:
        verbs = ["list"] if role == "view" else ["list", "create", "update", "delete"]
        rule = {"apiGroups": [""], "resources": [claims.CLAIMS, "pods"], "verbs": verbs}
        metadata, group = {"name": role, "namespace": namespace}, "rbac.authorization.k8s.io"
        await self.world.create(f"roles.{group}", {"metadata": metadata, "rules": [rule]})
        binding = {"roleRef": {"kind": "Role", "name": role}, "metadata": metadata}
        binding["subjects"] = [{"kind": "User", "name": role}]
        await self.world.create(f"rolebindings.{group}", binding)

    def commands(self, resource: str, name: str) -> list[str]:
        context = DiagnosisContext(self.world.cache, self.world.now)
        entry = self.world.cache.get(
            resource, "" if resource == claims.VOLUMES else "default", name
        )
        return [hint.command for hint in context.rules.examine(context, entry).hints]


@pytest.fixture
async def team() -> Team:
    world = await World().boot()
    await world.node()
    world.writer = identity.for_controller(VolumeAdopter.name)
    world.start(
        ClaimBinder(),
        VolumeLifecycleController(),
        VolumeAdopter(),
        kept_variables.VariablesKeeper(),
    )
    result = Team(world)
    for role in ("edit", "view"):
        await result.grant(role)
    return result


async def test_a_team_takes_its_volume_back(team):
    name = await team.delete()
    assert not team.world.all(claims.VOLUMES, "")
    assert await team.states(VIEWER) == {name: "Deleted"}
    assert await team.states(STRANGER) == {}
    await team.world.create(claims.CLAIMS, claim(volumeName=name))
    await team.world.settle(agents=False)
    assert team.world.get(claims.CLAIMS, "data").status.phase == "Pending", "nobody has asked"
    with pytest.raises(ApiError) as refused:
        await team.adopt(name, VIEWER)
    assert refused.value.reason is Reason.FORBIDDEN
    for _ in range(2):
        await team.adopt(name, EDITOR)
    assert team.world.get(claims.CLAIMS, "data").status.phase == "Bound"
    assert await team.states(ADMIN) == {}


async def test_a_new_claim_gets_a_new_volume_which_an_adoption_keeps_in_turn(team):
    old, new = await team.delete(), await team.provision()
    assert new != old
    assert f"holdfast volume adopt {old} -n default" in team.commands(claims.CLAIMS, "data")
    await team.adopt(old, EDITOR)
    assert team.world.get(claims.CLAIMS, "data").spec.volumeName == old
    await team.finalize(new)
    assert await team.states(EDITOR) == {new: "Deleted"}


async def test_a_volume_waits_while_its_claim_cannot_be_rebound(team):
    old, world = await team.delete(), team.world
    await team.provision()
    request = wire.AdoptVolumeRequest(name=old, namespace="default", claim="data")
    await team.service.adopt(request, EDITOR)
    await world.create("pods", pod("bare", **mounting("data", nodeName="n1")))
    await world.settle(agents=False)
    assert not world.cache.get(claims.VOLUMES, "", old).is_deleting
    await world.delete("pods", "bare", grace_period_s=0)
    await world.wait(RECHECK_S)
    assert world.get(claims.CLAIMS, "data").spec.volumeName == old


async def test_a_later_namespace_of_the_same_name_gets_nothing(team):
    name = await team.delete(namespace_uid="earlier")
    await team.provision()
    assert await team.states(EDITOR) == {}
    assert not any(name in command for command in team.commands(claims.CLAIMS, "data"))
    for attempt in (team.adopt, team.discard):
        with pytest.raises(ApiError, match="there is no deleted volume"):
            await attempt(name, EDITOR)
    await team.adopt(name, ADMIN)
    assert team.world.get(claims.CLAIMS, "data").spec.volumeName == name


async def test_only_an_administrator_gives_a_volume_to_another_namespace(team):
    name = await team.delete()
    await team.world.create("namespaces", {"metadata": {"name": "other"}})
    await team.grant("edit", "other")
    await team.world.create(
        claims.CLAIMS, claim() | {"metadata": {"name": "data", "namespace": "other"}}
    )
    with pytest.raises(ApiError, match="cannot create resource"):
        await team.adopt(name, EDITOR, "other")
    await team.adopt(name, ADMIN, "other")
    assert team.world.all(claims.CLAIMS, "other")[0].spec.volumeName == name


@pytest.mark.parametrize(
    ("spec", "words"),
    [({"size": "1Mi"}, "raise the claim's request"), ({"volumeMode": "Block"}, "volumeMode")],
)
async def test_a_claim_that_does_not_fit_is_refused(team, spec, words):
    name = await team.delete()
    await team.provision(**spec)
    with pytest.raises(ApiError, match=words):
        await team.adopt(name, EDITOR)
    assert await team.states(EDITOR) == {name: "Deleted"}


async def test_a_team_erases_its_volume_and_frees_the_machine(team):
    name = await team.delete()
    machines = MachineDataIndex(team.world.cache)
    assert f"the deleted volume {name}" in machines.reason("n1")
    with pytest.raises(ApiError, match="cannot delete"):
        await team.discard(name, VIEWER)
    await team.discard(name, EDITOR)
    assert await team.states(EDITOR) == {name: "Erasing"}
    await team.finalize(name)
    assert await team.states(ADMIN) == {}
    assert not machines.reason("n1")


async def test_a_volume_waits_for_an_agent_that_would_erase_it(team):
    def declare(node: core.Node) -> None:
        node.status.declaredFeatures.append(features.pop(0))

    world, features = team.world, [claims.CLAIMS_FEATURE, deleted.FEATURE]
    await world.change("nodes", "n1", declare, "status")
    name = await team.provision()
    await world.delete(claims.CLAIMS, "data")
    await world.settle(agents=False)
    assert claims.VOLUME_PROTECTION in world.get(claims.VOLUMES, name).metadata.finalizers
    assert await team.states(EDITOR) == {name: "Deleting"}
    await world.change("nodes", "n1", declare, "status")
    await world.wait(lifecycle.UPGRADE_RECHECK_S, agents=False)
    await team.finalize(name)
    assert await team.states(EDITOR) == {name: "Deleted"}


async def test_a_claim_can_ask_to_be_erased(team):
    name, wish = await team.provision(), {deleted.ERASE: "true"}
    await team.world.change(claims.CLAIMS, "data", lambda c: c.metadata.annotations.update(wish))
    await team.provision("other")
    request = wire.PreviewDeletionRequest(namespace="default")
    preview = await team.service.preview(request, VIEWER)
    assert {each.name: each.outcome for each in preview.claims} == {
        "data": "Erased",
        "other": "Kept",
    }
    with pytest.raises(ApiError, match="cannot list"):
        await team.service.preview(request, STRANGER)
    await team.world.delete(claims.CLAIMS, "data")
    await team.finalize(name)
    assert await team.states(ADMIN) == {}


async def test_why_leads_from_a_pod_to_its_deleted_claim(team):
    name = await team.delete()
    await team.world.create("pods", pod("db", **mounting("data")))
    status = team.world.copy("pods", "db")
    status.status.conditions.add(type="PodScheduled", status="False", reason="Unschedulable")
    await team.world.do(Intent(IntentVerb.UPDATE, "pods", "default", "db", status, "status"))
    assert f"holdfast volume adopt {name} -n default" in team.commands("pods", "db")


async def test_the_advice_for_a_retained_volume_offers_it_to_no_other_claim(team):
    world, reference = team.world, {"namespace": "default", "name": "data", "uid": "gone"}
    await world.create(claims.VOLUMES, volume(claimRef=reference))
    await world.settle(agents=False)
    assert team.commands(claims.VOLUMES, "disk") == [
        """holdfast patch pv/disk -p '{"spec":{"claimRef":{"uid":null}}}'"""
    ]
    await world.change(claims.VOLUMES, "disk", lambda each: each.spec.claimRef.ClearField("uid"))
    for name, phase in (("other", "Pending"), ("data", "Bound")):
        await world.create(claims.CLAIMS, claim(name, storageClassName=""))
        await world.settle(agents=False)
        assert world.get(claims.CLAIMS, name).status.phase == phase


async def test_the_variables_come_back_with_the_volume(team):
    name = await team.delete_project(KEY=b"old")
    await team.world.wait(3 * kept_variables.RECHECK_S, agents=False)
    assert team.secrets() == {}
    await team.world.create(claims.CLAIMS, claim(volumeName=name))
    assert (await team.adopt(name, EDITOR)).restored_variables == ["KEY"]
    assert team.secrets() == {STORED: {"KEY": b"old"}}
    assert team.world.get("secrets", STORED).metadata.labels == layouts.of(SHOP).labels


async def test_a_value_that_was_stored_since_stays_and_the_earlier_one_is_saved(team):
    name = await team.delete_project(KEY=b"old", SAME=b"1", LOST=b"2")
    await team.store(KEY=b"new", SAME=b"1")
    await team.provision()
    reply = await team.adopt(name, EDITOR)
    assert (reply.restored_variables, reply.withheld_variables) == (["LOST"], ["KEY"])
    assert team.secrets() == {
        STORED: {"KEY": b"new", "SAME": b"1", "LOST": b"2"},
        reply.withheld_secret: {"KEY": b"old"},
    }


async def test_another_namespace_gets_the_volume_without_the_variables(team):
    name = await team.delete_project()
    await team.world.create("namespaces", {"metadata": {"name": "other"}})
    await team.world.create(
        claims.CLAIMS, claim() | {"metadata": {"name": "data", "namespace": "other"}}
    )
    await team.adopt(name, ADMIN, "other")
    assert team.secrets("other") == team.secrets() == {}


async def test_the_variables_go_with_a_discarded_volume(team):
    name = await team.delete_project()
    assert [*team.secrets("kube-system").values()] == [{"KEY": b"first"}]
    await team.discard(name, EDITOR)
    await team.world.settle(agents=False)
    assert team.secrets("kube-system") == {}


async def test_the_variables_go_once_the_node_has_erased_the_volume(team):
    await team.delete_project()
    await team.world.change(
        "nodes", "n1", lambda node: node.metadata.annotations.pop(deleted.ANNOTATION)
    )
    await team.world.wait(kept_variables.RECHECK_S, agents=False)
    assert team.secrets("kube-system")
    await team.world.wait(kept_variables.RECHECK_S, agents=False)
    assert team.secrets("kube-system") == {}


async def test_no_week_is_promised_on_a_disk_without_room_and_no_volume_is_replaced(team):
    async def outcomes():
        request = wire.PreviewDeletionRequest(namespace="default", claims=["data"])
        return [each.outcome for each in (await team.service.preview(request, VIEWER)).claims]

    old, new = await team.delete(), await team.provision()
    await team.provision("other")
    assert await outcomes() == ["Kept"]
    team.is_disk_short = True
    assert await outcomes() == ["NoRoom"]
    with pytest.raises(ApiError, match="would be erased at once"):
        await team.adopt(old, EDITOR)
    assert team.world.get(claims.CLAIMS, "data").spec.volumeName == new

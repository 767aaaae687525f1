"""Test that ConfigMaps and Secrets are part of a workload's revisions."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects import configuration, reloader
from holdfast.api.objects.configuration import CHANGE_CAUSE, COPY_OF, RECORD, ROLL_ON_CHANGE
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.rollout.history import pod_template
from holdfast.api.rollout.status import deployment_status
from holdfast.control.controllers import create_controllers
from holdfast.control.features.configuration.controllers import RETRY_S, UNUSED_S
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from tests.features.configuration.scenario import (
    DEPLOYMENTS,
    OPT_IN,
    Scenario,
    manifest,
    metadata,
)
from tests.support.objects import mark_stopped, pod
from tests.support.world import World

every_kind = pytest.mark.parametrize("resource", configuration.WORKLOADS)
AUTO = {reloader.AUTO: "true"}


def annotate(annotations: dict[str, str]) -> Any:
    return lambda message: message.metadata.annotations.update(annotations)


@every_kind
async def test_one_apply_is_one_rollout_and_undo_restores_both(world: World, resource: str) -> None:
    web = await Scenario(world, resource).start()
    await web.set_color("blue")
    await world.settle()
    await web.set_image("web:2")
    await web.settle()
    assert web.running() == {("web:2", "blue")}
    causes = [revision.metadata.annotations.get(CHANGE_CAUSE) for revision in web.revisions()]
    assert causes == [None, "configmap/settings changed"]
    await web.undo()
    assert web.running() == {("web:1", "red")}
    await web.set_color("green")
    await web.settle()
    assert web.running() == {("web:1", "green")}


async def test_a_release_starts_a_stopped_service_with_the_new_content(world: World) -> None:
    def release(name: str, replicas: int) -> Any:
        def change(deployment: Any) -> None:
            deployment.spec.replicas = replicas
            deployment.metadata.annotations[RELEASE] = name
            mark_stopped(deployment)

        return world.change(DEPLOYMENTS, "web", change)

    web = await Scenario(world).start()
    await release("up-1", 0)
    await web.settle()
    await release("up-2", 1)
    assert configuration.resolved_template(world.get(DEPLOYMENTS, "web")) is None
    await web.set_color("blue")
    await web.settle()
    assert web.running() == {("web:1", "blue")}


async def test_applying_the_manifest_after_an_undo_rolls_forward(world: World) -> None:
    web = await Scenario(world).start()
    await web.set_color("blue")
    await web.settle()
    await web.undo()
    await web.set_image("web:2")
    await web.settle()
    assert web.running() == {("web:2", "red")}
    await web.set_template(manifest(DEPLOYMENTS, {})["spec"]["template"])
    await web.settle()
    assert web.running() == {("web:1", "blue")}
    assert len(web.revisions()) == 3


async def test_old_pods_are_replaced_with_the_old_configuration(world: World) -> None:
    web = await Scenario(world).start()
    await web.set_image("broken")
    await web.set_color("blue")
    await web.settle()
    for old in world.all("pods"):
        await world.delete("pods", old.metadata.name)
    await web.settle()
    assert web.running() == {("web:1", "red"), ("broken", "blue")}


@every_kind
async def test_reloader_complaint_a_leader_change_restarts_nothing(
    world: World, resource: str
) -> None:
    web = await Scenario(world, resource).start(AUTO)
    revision = world.cache.revision
    world.start(*create_controllers())
    await web.settle()
    assert world.cache.revision == revision


async def test_reloader_complaint_a_change_without_a_leader_is_not_missed(world: World) -> None:
    web = await Scenario(world).start(AUTO)
    world.start()
    await world.delete("configmaps", "settings")
    await world.create("configmaps", {"metadata": metadata("settings"), "data": {"c": "blue"}})
    world.start(*create_controllers())
    await web.settle()
    assert web.running() == {("web:1", "blue")}


async def test_reloader_complaint_gitops_sees_no_drift(world: World) -> None:
    web = await Scenario(world).start(AUTO)
    spec = web.workload.spec
    await world.change("secrets", "keys", lambda s: s.metadata.labels.update({"owner": "helm"}))
    await world.change("secrets", "keys", lambda s: s.data.update({"password": b"two"}))
    source = world.get("secrets", "keys")
    await web.settle()
    assert (web.workload.spec, world.get("secrets", "keys")) == (spec, source)
    copies = web.copies("secrets")
    assert sorted(dict(copy.data)["password"] for copy in copies) == [b"one", b"two"]
    for copy in copies:
        assert (list(copy.data), copy.immutable) == (["password"], True)
        assert (list(copy.metadata.labels), list(copy.metadata.annotations)) == ([], [COPY_OF])


async def test_changes_that_pods_cannot_see_restart_nothing(world: World) -> None:
    web = await Scenario(world).start()
    pods, generation = web.pod_uids(), web.workload.metadata.generation
    replacement = codec.from_json(
        kinds.by_resource(DEPLOYMENTS).message, manifest(DEPLOYMENTS, OPT_IN)
    )[0]
    await world.do(Intent(IntentVerb.UPDATE, DEPLOYMENTS, "default", "web", replacement))
    await world.change("secrets", "keys", lambda s: s.data.update({"unused": b"two"}))
    await world.change("configmaps", "settings", annotate({reloader.IGNORE: "true"}))
    await web.settle()
    await world.delete("secrets", "keys")
    await world.delete("configmaps", "settings")
    await web.settle()
    await world.wait(UNUSED_S)
    assert (web.pod_uids(), web.workload.metadata.generation) == (pods, generation)
    assert web.running() == {("web:1", "red")}


async def test_changing_back_reuses_the_revision(world: World) -> None:
    web = await Scenario(world).start()
    first = web.revisions()[0].metadata.name
    for color in ("blue", "red"):
        await web.set_color(color)
        await web.settle()
    assert [r.metadata.name == first for r in web.revisions()] == [False, True]


async def test_the_status_is_not_done_before_the_rollout_starts(world: World) -> None:
    web = await Scenario(world).start()
    assert configuration.is_current(web.workload, world.get)
    await web.set_color("blue")
    assert not configuration.is_current(web.workload, world.get)
    await world.settle()
    assert not deployment_status(web.workload).done
    await web.settle()
    assert deployment_status(web.workload).done
    assert configuration.is_current(web.workload, world.get)
    text = "Rolling out a new revision because configmap/settings changed"
    assert ("ConfigurationChanged", text) in world.events


async def test_a_source_that_keeps_changing_does_not_freeze_scaling(world: World) -> None:
    web = await Scenario(world).start()
    for second in range(14):
        await web.set_color(str(second))
        await world.wait(1)
    await world.change(DEPLOYMENTS, "web", lambda d: setattr(d.spec, "replicas", 3))
    await world.settle()
    assert len(web.pod_uids()) == 3


@every_kind
async def test_opting_in_restarts_nothing_until_a_change(world: World, resource: str) -> None:
    web = await Scenario(world, resource).start({})
    pods = web.pod_uids()
    assert not web.copies()
    await world.change(resource, "web", annotate(OPT_IN))
    await web.settle()
    assert web.pod_uids() == pods
    await web.set_color("blue")
    await web.settle()
    assert not web.pod_uids() & pods
    if resource == DEPLOYMENTS:
        await web.undo()
        assert web.running() == {("web:1", "red")}


async def test_an_upgrade_restarts_nothing(world: World) -> None:
    web = await Scenario(world).start({})
    pods = web.pod_uids()
    assert pods
    assert not web.copies()
    entry = world.cache.get(DEPLOYMENTS, "default", "web")
    stored = type(entry.message).FromString(entry.data)
    annotate(AUTO)(stored)  # as an old release stored it, without the record of its configuration
    await world.engine.commit(Commit(b"", [StoreWrite(entry.key, stored.SerializeToString(), ANY)]))
    world.start(*create_controllers())
    await web.settle()
    assert web.copies()
    assert web.pod_uids() == pods


async def test_a_workload_that_is_orphaned_and_recreated_keeps_its_pods(world: World) -> None:
    web = await Scenario(world).start()
    pods = web.pod_uids()
    await world.delete(DEPLOYMENTS, "web", propagation="Orphan")
    await web.settle()
    await world.create(DEPLOYMENTS, manifest(DEPLOYMENTS, OPT_IN))
    await web.settle()
    assert web.pod_uids() == pods
    assert web.copies()[0].metadata.ownerReferences[0].uid == web.workload.metadata.uid


async def test_a_missing_source_is_rolled_out_when_it_appears(world: World) -> None:
    web = await Scenario(world).start()
    tree = manifest(DEPLOYMENTS, {})["spec"]["template"]
    tree["spec"]["containers"][0]["envFrom"] = [{"secretRef": {"name": "more", "optional": True}}]
    await web.set_template(tree)
    await web.settle()
    assert deployment_status(web.workload).done
    pods = web.pod_uids()
    await world.create("secrets", {"metadata": metadata("more"), "stringData": {"A": "b"}})
    await web.settle()
    assert not web.pod_uids() & pods


async def test_a_rejected_copy_is_reported_and_freezes_nothing(world: World) -> None:
    web = await Scenario(world).start()
    variables = {"expression": "request.operation != 'CREATE'", "message": "no more"}
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
    constraints = {"resourceRules": [{**rule, "operations": ["CREATE"]}]}
    policy = {"matchConstraints": constraints, "validations": [variables]}
    binding = {"policyName": "p", "validationActions": ["Deny"]}
    bindings = "validatingadmissionpolicybindings.admissionregistration.k8s.io"
    policies = "validatingadmissionpolicies.admissionregistration.k8s.io"
    await world.create(policies, {"metadata": {"name": "p"}, "spec": policy})
    await world.create(bindings, {"metadata": {"name": "p"}, "spec": binding})
    await web.set_color("blue")
    await web.settle()
    error = configuration.record_of(web.workload).error
    assert error.startswith("configmap/settings cannot be copied: ")
    await world.change(DEPLOYMENTS, "web", lambda d: setattr(d.spec, "replicas", 3))
    await world.settle()
    assert (len(web.pod_uids()), web.running()) == (3, {("web:1", "red")})
    await world.delete(bindings, "p")
    await world.wait(RETRY_S)
    await web.settle()
    assert web.running() == {("web:1", "blue")}
    assert not configuration.record_of(web.workload).error


async def test_a_copy_is_deleted_once_nothing_refers_to_it(world: World) -> None:
    web = await Scenario(world).start()
    first = web.copies()[0].metadata.name
    volumes = [{"name": "v", "configMap": {"name": first}}]
    await world.create("pods", pod("debug", {"app": "debug"}, volumes=volumes))
    await web.set_color("blue")
    await web.settle()
    await world.change(DEPLOYMENTS, "web", lambda d: setattr(d.spec, "revisionHistoryLimit", 0))
    await web.settle()
    await world.wait(UNUSED_S)
    assert len(web.copies()) == 2
    await world.delete("pods", "debug")
    await world.settle()
    await world.wait(UNUSED_S)
    assert [copy.data["c"] for copy in web.copies()] == ["blue"]
    assert not [when for when in world.requeue_at.values() if when < world.now + 2 * UNUSED_S]


async def test_a_deleted_copy_comes_back_without_a_restart(world: World) -> None:
    web = await Scenario(world).start()
    pods = web.pod_uids()
    await world.delete("configmaps", web.copies()[0].metadata.name)
    await web.settle()
    assert (web.pod_uids(), web.running()) == (pods, {("web:1", "red")})


async def test_clients_cannot_write_a_record_or_mark_a_copy(world: World) -> None:
    web = await Scenario(world).start()
    record = web.workload.metadata.annotations[RECORD]
    await world.change(DEPLOYMENTS, "web", annotate({RECORD: "{}"}))
    assert web.workload.metadata.annotations[RECORD] == record
    marked = metadata("mine", {COPY_OF: "keys for deployment/web"})
    assert not (await world.create("secrets", {"metadata": marked})).metadata.annotations


async def test_the_name_of_a_copy_does_not_depend_on_the_content() -> None:
    names = set()
    for password in (b"two", b"three"):
        web = await Scenario(await World().boot()).start()
        await web.world.change("secrets", "keys", lambda s, p=password: s.data.update(password=p))
        await web.settle()
        names.add(web.workload.metadata.annotations[RECORD])
    assert len(names) == 1


async def test_an_invalid_opt_in_names_the_field(world: World) -> None:
    with pytest.raises(ApiError, match=r"annotations\[holdfast.dev/roll-on-change\].*must be"):
        await world.create(DEPLOYMENTS, manifest(DEPLOYMENTS, {ROLL_ON_CHANGE: "yes"}))


@pytest.mark.parametrize(
    ("on_workload", "on_secret", "expected"),
    [
        (AUTO, {}, True),
        ({reloader.AUTO: "false"}, {}, False),
        (AUTO, {reloader.IGNORE: "true"}, False),
        (AUTO | {"secrets.exclude.reloader.stakater.com/reload": "a, keys"}, {}, False),
        (AUTO | {ROLL_ON_CHANGE: "false"}, {}, False),
        ({reloader.TYPED_AUTO["secrets"]: "True"}, {}, True),
        ({reloader.TYPED_AUTO["configmaps"]: "true"}, {}, False),
        ({reloader.NAMED["secrets"]: "(, ke.*"}, {}, True),
        ({reloader.NAMED["secrets"]: "key"}, {}, False),
        ({reloader.SEARCH: "true"}, {reloader.MATCH: "true"}, True),
        ({reloader.SEARCH: "true"}, {}, False),
        ({ROLL_ON_CHANGE: "configmap/keys"}, {}, False),
        ({ROLL_ON_CHANGE: "configmap/a, secret/keys"}, {}, True),
        (OPT_IN, {ROLL_ON_CHANGE: "false"}, False),
    ],
)
def test_selection(on_workload: dict[str, str], on_secret: dict[str, str], expected: bool) -> None:
    workload = _decode(DEPLOYMENTS, manifest(DEPLOYMENTS, on_workload))
    secret = _decode("secrets", {"metadata": metadata("keys", on_secret)})
    is_copied = configuration.may_copy(workload, "secrets", secret)
    assert (configuration.is_opted_in(workload) and is_copied) is expected
    secret.type = "kubernetes.io/service-account-token"
    assert not configuration.may_copy(workload, "secrets", secret)


def test_a_workload_that_reloader_patches_is_left_to_it() -> None:
    workload = _decode(DEPLOYMENTS, manifest(DEPLOYMENTS, AUTO))
    workload.spec.template.spec.containers[0].env.add(name="STAKATER_KEYS_SECRET", value="x")
    assert not configuration.is_opted_in(workload)
    workload.metadata.annotations.update(OPT_IN)
    assert configuration.is_opted_in(workload)


def _decode(resource: str, tree: dict[str, Any]) -> Any:
    return codec.from_json(kinds.by_resource(resource).message, tree)[0]


async def converge(resource: str, actions: list[str], seed: int) -> None:
    world = await World(seed).boot()
    web = await Scenario(world, resource).start()
    image, color = "web:1", "red"
    for action in actions:
        if action == "color":
            await web.set_color(color := world.rng.choice(("red", "blue", "green")))
        elif action == "image":
            await web.set_image(image := f"web:{world.rng.randrange(3)}")
        elif action == "crash":
            world.start(*create_controllers())
        elif action == "time":
            world.now += world.rng.choice((1, 2, 40))
            for (index, key), when in list(world.requeue_at.items()):
                if when <= world.now:
                    world._keys[index][key] = None
        for _ in range(world.rng.randrange(6)):
            await world.step()
        for revision in web.revisions():
            for name, _ in configuration.used_keys(_template_of(revision)).items():
                assert world.get(*name) is not None
    for _ in range(2):
        await web.settle()
    assert web.running() == {(image, color)}
    assert configuration.is_current(web.workload, world.get)
    await world.wait(UNUSED_S)
    revision = world.cache.revision
    world.start(*create_controllers())
    await web.settle()
    assert world.cache.revision == revision


def _template_of(revision: Any) -> Any:
    return _decode("podtemplates", {"template": pod_template(revision)}).template


@settings(max_examples=25, deadline=None)
@given(
    st.sampled_from(configuration.WORKLOADS),
    st.lists(st.sampled_from(("color", "image", "crash", "time", "time")), max_size=12),
    st.integers(0, 1000),
)
def test_converges_in_any_order_and_after_crashes(
    resource: str, actions: list[str], seed: int
) -> None:
    asyncio.run(converge(resource, actions, seed))

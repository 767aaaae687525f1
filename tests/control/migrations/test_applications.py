"""The migration of applications that 0.4.0 and 0.3.0 have deployed, with the real controllers."""

from __future__ import annotations

import copy
import itertools
import json
import re
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.features.images import images, oci
from holdfast.api.objects import application_helpers, applysets, old_releases, stable_addresses
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.run_states import CONFIG_HASH
from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.compiler import compile_application
from holdfast.applications.controller.migration import leftovers, stored_plans
from holdfast.applications.controller.migration.manifests import DESCRIBED, data_of, is_described
from holdfast.applications.model import (
    descriptions,
    kinds,
    names,
    objects,
    observation,
    overrides,
    records,
)
from holdfast.applications.planner import compilation
from holdfast.applications.planner.restarts import RESTARTED
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.store.commands import ATOMIC_BYTES_MAX, Key
from tests.control.migrations.old_applications import OldShop, objects_of, scenarios
from tests.control.migrations.record_applications import shop as shop_files
from tests.support.releases import describe

DATA_ONLY = ("down", "site-removed")
BEFORE_RELEASES = ("inline", "inline-set", "site-without-releases")
"""Their pod templates change with their next pods."""
RUNNING = [name for name in scenarios() if name not in DATA_ONLY]


async def migrated(scenario: str, step: int = -1) -> OldShop:
    shop = await OldShop.of(scenario, step)
    await shop.finish_upgrade()
    assert not shop.world.cache.list(leftovers.RESOURCE), left(shop)
    return shop


async def succeed(shop: OldShop) -> None:
    status = await shop.finish()
    assert status.phase == "Succeeded", status.message


def left(shop: OldShop) -> str:
    found = leftovers.diagnose(DiagnosisContext(shop.world.cache, shop.world.now))
    return " ".join(str(problem) for each in found.values() for problem in each.problems)


def pod_names(shop: OldShop, service: str = "") -> set[str]:
    return {
        pod.metadata.name for pod in shop.pods(service) if "job-name" not in pod.metadata.labels
    }


def process(trees: Any, key: names.ObjectName) -> Any:
    """Return a pod template with what its containers read, wherever that is kept."""
    template = copy.deepcopy(objects.template_of(objects.defaulted(trees[key])))
    spec = template["spec"]
    # A program that may hold a pod's address is restarted once, when that pod is replaced.
    template["metadata"].setdefault("annotations", {}).pop(RESTARTED, None)
    # A Job gets it with its next run, and is not run again for its sake.
    template["metadata"]["annotations"].pop(CONFIG_HASH, None)
    for volume in [*spec.get("volumes", ())]:
        source = volume.get("configMap") or volume.get("secret") or {}
        kind = "Secret" if "secret" in volume else "ConfigMap"
        if files := data_of(trees.get((kind, source.get("name") or source.get("secretName")))):
            _rename_volume(spec, volume, repr([(i, files[i["key"]]) for i in source["items"]]))
    for container in [*spec.get("initContainers", ()), *spec["containers"]]:
        _fill_in_words(container, data_of(trees.get(("Secret", f"{container['name']}-words"))))
        if names.PROCESS_ANNOTATION in template["metadata"]["annotations"]:
            # A plain line of a Procfile runs without its shell.
            line = " ".join(container["args"]).removeprefix("/bin/sh -c exec ")
            container["args"] = line.replace("$(PORT)", "$PORT")
    # The node fills the same paths, and a check or a hook with a hidden word gets busybox.
    annotations, helpers = template["metadata"]["annotations"], spec.get("initContainers", ())
    template["filled"] = sorted(
        [
            entry.removesuffix("=image")
            for key in [*filter(runtime_options.is_fill, annotations)]
            for entry in annotations.pop(key).split(",")
        ]
        + [
            path
            for each in helpers
            if each["name"].startswith(application_helpers.FILLER)
            for path, target in itertools.pairwise(each["command"])
            if target.startswith("/.compose/volumes/")
        ]
    )
    spec["initContainers"] = [c for c in helpers if not application_helpers.is_container(c["name"])]
    spec["volumes"] = [v for v in spec.get("volumes", ()) if not v["name"].startswith("tools")]
    return template


def _rename_volume(spec: Any, volume: Any, name: str) -> None:
    for container in spec["containers"]:
        for mount in container.get("volumeMounts", ()):
            mount["name"] = name if mount["name"] == volume["name"] else mount["name"]
    spec["volumes"][spec["volumes"].index(volume)] = {"name": name}


def _fill_in_words(container: Any, data: dict[str, bytes]) -> None:
    words, variables = {}, []
    for entry in container.pop("env", ()):
        key = entry.get("valueFrom", {}).get("secretKeyRef", {}).get("key")
        if entry["name"].startswith("HOLDFAST_WORD_"):
            words[entry["name"]] = data[key].decode()
        else:
            variables.append((entry["name"], data[key].decode() if key else entry.get("value", "")))
    container["env"] = sorted(variables)

    def expand(word: str) -> str:
        return words.get(word[2:-1], word.replace("$$", "$"))

    for field in ("command", "args"):
        container[field] = [*map(expand, container.get(field, ()))]
    hooks = [container.get("readinessProbe", {}), container.get("startupProbe", {})]
    for hook in [*hooks, *container.get("lifecycle", {}).values()]:
        if isinstance(hook, dict) and (command := hook.get("exec", {}).get("command")):
            if "HOLDFAST_WORD_" in command[-1]:
                program = re.sub(r'^exec (?:"`\S+ which (\S+)`"|(\S+))', r"\1\2", command[-1])
                command[:] = [words.get(word[2:-1], word) for word in program.split()]
            else:
                command[:] = map(expand, command)
    mounts = container.get("volumeMounts", ())
    if not container["name"].startswith("compose-"):
        container["volumeMounts"] = [
            each for each in mounts if not each["name"].startswith("tools")
        ]


@pytest.mark.parametrize("scenario", RUNNING)
async def test_no_pod_is_replaced_and_nothing_old_is_left(scenario: str) -> None:
    shop = await OldShop.of(scenario)
    pods, before = pod_names(shop), shop.live
    await shop.finish_upgrade()
    await shop.world.wait(7200)

    assert pod_names(shop) == pods
    assert {k: objects.template_of(t) for k, t in shop.live.items()} == {
        k: objects.template_of(t) for k, t in before.items()
    }
    (application,) = shop.world.all(kinds.APPLICATIONS)
    assert application.status.release and all(map(records.is_finished, shop.releases))
    assert not any(applysets.ID in each.metadata.labels for each in shop.world.all("configmaps"))
    assert not any(map(is_described, shop.live.values()))
    for service in shop.world.all("services"):
        assert bool(stable_addresses.allocated(service)) == (service.spec.clusterIP == "None")
    old = [each for each in shop.world.all("secrets") if each.type == old_releases.TYPE]
    assert len(old) == (scenario == "interrupted")


def _key(message: Any) -> names.ObjectName:
    return type(message).__name__, message.metadata.name


@pytest.mark.parametrize("scenario", sorted({*RUNNING} - {*BEFORE_RELEASES, "interrupted"}))
async def test_a_description_compiles_to_the_objects_that_it_was_read_from(scenario: str) -> None:
    """Only mounted files and the words of commands have moved, into Secrets."""
    shop = await migrated(scenario, {"project": 6, "site": 4}.get(scenario, -1))
    assert shop.record is not None
    live, description = shop.live, shop.record.description
    messages = {key: objects.message_of(tree) for key, tree in live.items()}
    observed = observation.observe(description.spec, "default", messages)
    result = compile_application(description, compilation.facts_of(observed, shop.record))
    assert not result.errors
    compiled = objects.trees_of(result.objects)

    for key, tree in live.items():
        if key[0] in names.WORKLOADS:
            ours, theirs = process(compiled, key), process(live, key)
            for name in [*theirs["metadata"]["labels"]] if key[0] == "Job" else ():
                if name.endswith(("job-name", "controller-uid")):
                    del theirs["metadata"]["labels"][name]
            theirs["metadata"].get("annotations", {}).pop("proxy.basicauth.users", None)
            assert ours == theirs, key
        elif key[0] in ("NetworkPolicy", "Ingress"):
            default = {"ingressClassName": "holdfast"} if key[0] == "Ingress" else {}
            assert default | objects.defaulted(compiled[key])["spec"] == tree["spec"], key
        elif key[0] == "Secret":
            assert data_of(compiled[key]) == data_of(tree), key
        else:
            assert key in compiled or key[0] == "ConfigMap"
    added = {name for kind, name in compiled.keys() - live.keys() if kind != "Secret"}
    assert all(name.endswith("-one-off") for name in added)


@pytest.mark.parametrize("scenario", ["project", "failed", "inline", "site"])
async def test_the_role_view_learns_no_password(scenario: str) -> None:
    shop = await migrated(scenario)
    assert "hunter2" in json.dumps(objects_of(scenario))
    for message in (shop.application, *shop.releases):
        assert b"hunter2" not in message.SerializeToString()


async def test_the_releases_keep_their_numbers_authors_and_results() -> None:
    shop = await migrated("project")
    assert [(each.status.number, each.spec.summary) for each in shop.history] == [
        (1, "deploy"),
        (2, "set COLOR, EXTRA"),
        (3, "deploy"),
        (4, "unset PRICE"),
        (5, "add host new.test"),
        (6, "add host www.shop.test"),
        (7, "remove host old.test"),
    ]
    assert set(shop.phases) == {"Succeeded"}
    assert all(each.spec.author.username for each in shop.history)
    assert shop.application.status.deployed


async def test_set_changes_only_the_variable_and_keeps_edits() -> None:
    shop = await migrated("project")
    before, database = shop.live, pod_names(shop, "db")
    await shop.set({"NEW": b"1"})
    await succeed(shop)

    after = shop.live
    assert pod_names(shop, "db") == database
    for key in before:
        if key[0] in names.WORKLOADS:
            assert process(after, key) == process(before, key), key
    assert after["Deployment", "worker"]["spec"]["replicas"] == 2
    assert data_of(after["Secret", "web-env"]) == {"COLOR": b"blue", "EXTRA": b"1", "NEW": b"1"}
    assert objects.hosts_of(after["Ingress", "web"]) == ["shop.test", "new.test"]


async def test_overrides_and_edits_survive_the_next_deploy() -> None:
    shop = await migrated("project")
    project = shop_files("app:3")["compose.yaml"]
    project["services"]["web"]["x-holdfast"].pop("release")
    description = describe(project.pop("services"), {"PASSWORD": "hunter2"}, **project)
    await shop.deploy(description, allowServiceRemoval=True)
    await succeed(shop)

    live = shop.live
    assert shop.running == ["app:3 blue"] * 4
    assert data_of(live["Secret", "worker-env"]) == {"COLOR": b"blue", "EXTRA": b"1"}
    assert objects.hosts_of(live["Ingress", "web"]) == ["shop.test", "new.test"]
    assert objects.hosts_of(live["Ingress", "web-redirects"]) == ["www.shop.test"]
    (worker,) = objects.containers_of(live["Deployment", "worker"])
    assert worker["resources"]["limits"] == {"memory": "99Mi"}
    assert not {("Deployment", "extra"), ("ConfigMap", "shop-settings")} & live.keys()


async def test_the_next_deploy_leaves_an_unchanged_service_with_a_command_as_it_is() -> None:
    shop = await migrated("failed")
    before, project = shop.live, shop_files()["compose.yaml"]
    project["services"]["web"]["x-holdfast"].pop("release")
    await shop.deploy(describe(project.pop("services"), {"PASSWORD": "hunter2"}, **project))
    await succeed(shop)
    key = "Deployment", "worker"
    assert objects.template_of(shop.live[key])["spec"] == objects.template_of(before[key])["spec"]


async def test_a_host_is_added_and_removed_without_new_pods() -> None:
    shop = await migrated("project")
    pods, spec = pod_names(shop), shop.application.spec
    for request in (
        overrides.adding_host(spec, "third.test", redirects=False),
        overrides.removing_host(spec, shop.history[-1].status.overrides, "new.test"),
    ):
        await shop.request(ApplicationReleaseSpec(overrides=request))
        await succeed(shop)
    assert objects.hosts_of(shop.live["Ingress", "web"]) == ["shop.test", "third.test"]
    assert pod_names(shop) == pods


@pytest.mark.parametrize(
    ("scenario", "last_step", "number", "step"),
    [
        *(("project", 6, number, number - 1) for number in (1, 2, 3, 5)),
        ("site", 4, 1, 1),
        ("site", 4, 2, 2),
        ("inline-set", 2, 1, 1),
    ],
)
async def test_an_undo_returns_to_what_an_old_release_had_made(
    scenario: str, last_step: int, number: int, step: int
) -> None:
    shop, expected = await migrated(scenario, last_step), (await OldShop.of(scenario, step)).live
    for image in (f"{STORED_IMAGES}shop:{tag}" for tag in ("v1", "v2")):
        blobs = [{"digest": f"sha256:{image[-1] * 64}", "size": 1, "mediaType": oci.MANIFEST}]
        metadata = {"name": images.object_name(image), "namespace": "default"}
        stored = {"metadata": metadata, "spec": {"image": image, "blobs": blobs}}
        await shop.world.create(images.RESOURCE, stored)
    await shop.undo(number, "Restore", allowHostRemoval=True)
    await succeed(shop)

    live = shop.live
    assert {key for key in live if key[0] != "Secret"} == {k for k in expected if k[0] != "Secret"}
    for key, tree in expected.items():
        if key[0] in names.WORKLOADS:
            assert process(live, key) == process(expected, key), key
        elif key[0] == "Ingress":
            assert sorted(objects.hosts_of(live[key])) == sorted(objects.hosts_of(tree))
        else:
            assert data_of(live[key]) == data_of(tree), key


async def test_a_release_that_was_rolled_back_is_not_in_effect() -> None:
    shop = await migrated("failed")
    assert shop.phases == ["Succeeded", "Failed"] and shop.application.status.release == 1
    assert descriptions.service_of(shop.history[1].status.spec, "web").image == "app:2"
    await shop.set({"COLOR": b"green"})
    await shop.finish()
    assert shop.running == ["app:1 green"] * 3


async def test_an_interrupted_release_fails_and_its_command_runs_to_its_end() -> None:
    shop = await OldShop.of("interrupted")
    await shop.finish_upgrade()
    assert shop.phases == ["Succeeded", "Failed"]
    assert "it was unfinished at an upgrade" in shop.history[1].status.message
    assert shop.running == ["app:1 red"] * 3
    assert "waits for its command" in left(shop)

    await shop.end_command("Succeeded")
    await shop.migrator.migrate("default", 0)
    await shop.undo()
    assert (await shop.finish()).phase in ("Succeeded", "Unchanged")
    assert not left(shop) and not shop.world.all("jobs.batch")


async def test_inline_variables_move_into_the_secret_with_the_next_change() -> None:
    shop = await migrated("inline-set")
    database = process(shop.live, ("Deployment", "db"))
    await shop.set({"NEW": b"1"}, ["web"])
    await succeed(shop)
    (pod,) = shop.pods("web")
    assert not pod.spec.containers[0].env
    variables = {"COLOR": "blue", "SIZE": "big", "PRICE": "$(5)", "NEW": "1"}
    assert shop.environment_of(pod.spec) == variables
    assert process(shop.live, ("Deployment", "db")) == database


async def test_a_site_keeps_its_settings_overrides_and_edits() -> None:
    shop = await migrated("site")
    await shop.deploy_site("app:9", variables={"COLOR": b"red", "SIZE": b"small"})
    await shop.end_command("Succeeded")
    await succeed(shop)

    live = shop.live
    container = objects.containers_of(live["Deployment", "shop"])[-1]
    assert data_of(live["Secret", "shop-env"]) == {"COLOR": b"blue", "SIZE": b"small"}
    assert container["resources"]["limits"] == {"memory": "99Mi"}
    assert container["readinessProbe"]["httpGet"]["path"] == "/up"
    assert container["ports"][0]["containerPort"] == 3000
    assert [each["mountPath"] for each in container["volumeMounts"]] == ["/srv/my_files"]
    assert sorted(objects.hosts_of(live["Ingress", "shop"])) == ["new.test", "shop.test"]


async def test_a_site_from_before_releases_gets_the_present_checks_with_its_next_pods() -> None:
    shop = await migrated("site-without-releases")
    assert [each.spec.summary for each in shop.history] == ["migration"]
    await shop.set({"SIZE": b"big"})
    await succeed(shop)
    (pod,) = shop.pods()
    assert pod.metadata.annotations[names.PROCESS_ANNOTATION] == "web"
    assert shop.environment_of(pod.spec) == {"COLOR": "red", "SIZE": "big"}


async def test_a_removed_site_mounts_its_volumes_again() -> None:
    shop = await migrated("site-removed")
    await shop.deploy_site("app:2", host="shop.test", issuer="none")
    await succeed(shop)
    mounts = objects.containers_of(shop.live["Deployment", "shop"])[-1]["volumeMounts"]
    assert {each["mountPath"] for each in mounts} == {"/data", "/srv/my_files"}


async def test_a_project_that_is_down_gets_an_application_that_starts_nothing() -> None:
    shop = await migrated("down")
    await shop.world.wait(7200)
    assert [each.name for each in shop.application.spec.volumes] == ["shop-data", "shop-uploads"]
    assert not shop.releases and not shop.pods()


class LeaderLostError(Exception):
    pass


@pytest.mark.parametrize("commits", [0, 1, 2, 3, 4, 9, 14])
async def test_the_migration_resumes_after_any_commit(commits: int) -> None:
    expected, shop = await migrated("failed"), await OldShop.of("failed")
    engine, remaining = shop.world.engine, [commits + 2]  # Two commits raise the format.

    def count(_changes: object) -> None:
        remaining[0] -= 1

    class FailingRegistry:
        async def commit(self, *arguments: Any, **options: Any) -> Any:
            if remaining[0] <= 0:
                raise LeaderLostError
            return await shop.world.registry.commit(*arguments, **options)

    engine.listen(count)
    with pytest.raises(LeaderLostError):
        await shop.finish_upgrade(FailingRegistry())
    await shop.finish_upgrade()
    assert shop.record == expected.record and shop.phases == expected.phases
    assert {*map(_key, shop.world.all("secrets"))} == {*map(_key, expected.world.all("secrets"))}


async def test_a_history_that_is_larger_than_one_commit_is_migrated_whole() -> None:
    shop = await OldShop.of("project")

    def annotate(deployment: Any) -> None:
        annotations = deployment.metadata.annotations
        described = json.loads(annotations[DESCRIBED])
        described["metadata"]["annotations"] = {f"example.com/{n}": "x" * 1500 for n in range(99)}
        annotations[DESCRIBED] = json.dumps(described)

    await shop.world.change("deployments.apps", "db", annotate)
    await shop.finish_upgrade()

    assert not left(shop) and [each.status.number for each in shop.history] == [*range(1, 8)]
    assert sum(each.ByteSize() for each in shop.history) > ATOMIC_BYTES_MAX


@pytest.mark.parametrize("damage", [b"", b"no plan"])
async def test_the_history_ends_at_a_damaged_plan(damage: bytes) -> None:
    shop = await OldShop.of("project")
    secret = shop.world.copy("secrets", "compose.shop-release-6")
    secret.data["plan"] = damage
    key = Key("secrets", "default", secret.metadata.name)
    await shop.write_row(key, secret.SerializeToString())
    await shop.finish_upgrade()
    assert [each.status.number for each in shop.history] == [6, 7]


async def test_a_damaged_application_holds_back_no_other_and_can_be_deployed_again() -> None:
    shop = await OldShop.of("inline")
    await shop.world.create("namespaces", {"metadata": {"name": "other"}})
    await shop.load("site-without-releases", namespace="other")

    def damage(deployment: Any) -> None:
        deployment.metadata.annotations[names.RELEASE_COMMAND_ANNOTATION] = "'hunter2"
        del deployment.metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"]

    await shop.world.change("deployments.apps", "db", damage)
    await shop.finish_upgrade()
    assert shop.world.all(kinds.APPLICATIONS, "other") and not shop.application
    assert "the project shop has no Application yet" in left(shop) and "hunter2" not in left(shop)

    await shop.deploy({"web": {"image": "app:2", "volumes": ["data:/data"]}})
    await succeed(shop)
    await shop.migrator.migrate("default", 0)
    assert not left(shop)


async def test_a_site_and_a_project_of_one_name_get_an_application_each() -> None:
    shop = await OldShop.of("inline")
    await shop.load("site-without-releases")
    await shop.finish_upgrade()
    found = {each.metadata.name: each.spec.layout for each in shop.world.all(kinds.APPLICATIONS)}
    assert found == {"shop": "Site", "shop.project": "Project"}


async def test_an_interrupted_restore_of_data_can_be_completed() -> None:
    shop = await OldShop.of("project")
    journal = {"backup": "b", "number": 2, "last": 7, "allows_detach": False, "uids": {}}
    secret = Secret(type=records.DATA_RESTORE_TYPE, data={"journal": json.dumps(journal).encode()})
    secret.metadata.namespace, secret.metadata.name = "default", "compose.shop-data-restore"
    secret.metadata.labels[records.APPLICATION] = "compose.shop"
    await shop.world.do(Intent(IntentVerb.CREATE, "secrets", "", "", secret))
    await shop.finish_upgrade()
    del journal["last"]
    assert json.loads(shop.world.get("secrets", "shop-data-restore").data["journal"]) == journal
    assert not shop.world.get("secrets", secret.metadata.name)


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", '{"number": -1}', '{"number": 1e999}', "[" * 9999]
)
def test_a_secret_that_is_no_release_is_ignored(text: str) -> None:
    tree = {"metadata": {"annotations": {stored_plans.INFO: text}}, "type": old_releases.TYPE}
    assert stored_plans.read(codec.from_json(Secret, tree)[0]) is None

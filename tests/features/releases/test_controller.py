"""A release moves all of an application or none of it, whatever happens to the leader (I20)."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.applications import edits
from holdfast.api.features.releases import changes, planner, records
from holdfast.api.features.releases.records import ReleasePhase, undo_range
from holdfast.api.identity import Identity
from holdfast.api.objects.release_marks import UNFINISHED
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.features.releases.applications import LABEL, Shop, services
from tests.support.world import ADMIN

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED
FIRST = ["app:1 red"] * 3


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    assert (await shop.finish()).phase is SUCCEEDED
    assert shop.running == FIRST
    return shop


async def undo(shop, number=0):
    _, undone = undo_range(shop.history, number)
    wanted = changes.undo((release.plan() for release in undone), shop.live)
    await shop.store(planner.ReleaseDraft("undo", wanted, shop.live))
    assert (await shop.finish()).phase is SUCCEEDED


async def test_a_release_is_live_without_a_pause_and_then_watched(shop):
    await shop.deploy(services("app:2", color="blue"))
    assert shop.running == ["app:2 blue"] * 3
    assert shop.history[-1].state.is_live and not shop.history[-1].state.is_finished
    assert (await shop.finish()).phase is SUCCEEDED


@pytest.mark.parametrize("changes_leader", [False, True])
async def test_a_failing_worker_takes_back_web_tasks_variables_and_hosts(shop, changes_leader):
    before = {
        key: changes.objects.without_bookkeeping(tree)["spec"]
        for key, tree in shop.live.items()
        if "spec" in tree
    }
    described = services("app:2", worker="broken", color="blue", redirects=["www.shop.test"])
    await shop.deploy(described | {"extra": {"image": "extra:1", "restart": "always"}})
    assert "app:2 blue" in shop.running
    state = await shop.finish(changes_leader=changes_leader)
    assert (state.phase, state.culprit) == (FAILED, "Deployment/worker")
    assert (shop.running, shop.variable("web")) == (FIRST, "red")
    assert {key: tree["spec"] for key, tree in shop.live.items() if "spec" in tree} == before
    annotations = shop.world.get("deployments.apps", "worker").metadata.annotations
    assert "release 2 was rolled back: deployment/worker failed" in annotations[records.FAILURE]

    await shop.deploy(services("app:2", color="blue"))
    assert (await shop.finish()).phase is SUCCEEDED
    assert records.FAILURE not in shop.world.get("deployments.apps", "worker").metadata.annotations


async def test_the_release_command_runs_once_with_the_new_variables_before_new_code(shop):
    await shop.deploy(services("app:2", color="blue", release="migrate"))
    for _ in range(3):
        shop.change_leader()
        await shop.world.wait(20)
        (pod,) = shop.command_pods()
        assert (shop.version_of(pod.spec), pod.spec.containers[0].args) == (
            "app:2 blue",
            ["migrate"],
        )
        assert (shop.running, shop.variable("web")) == (FIRST, "red")
        assert planner.is_busy(shop.history[-1])
    await shop.end_command("Succeeded")
    assert (await shop.finish(changes_leader=True)).phase is SUCCEEDED
    assert shop.running == ["app:2 blue"] * 3
    assert not shop.world.all("jobs.batch")
    assert not [
        each for each in shop.world.all("secrets") if each.metadata.name.startswith("web-release")
    ]


async def test_a_failing_release_command_changes_nothing(shop):
    pods = {pod.metadata.uid for pod in shop.world.all("pods")}
    await shop.deploy(services("app:2", color="blue", release="migrate"))
    await shop.end_command("Failed")
    state = await shop.finish()
    assert state.phase is FAILED and state.message.startswith("the release command failed")
    assert (shop.running, shop.variable("web")) == (FIRST, "red")
    assert pods == {
        pod.metadata.uid for pod in shop.world.all("pods") if pod not in shop.command_pods()
    }


async def test_the_first_release_starts_the_database_before_its_command():
    shop = await Shop.create()
    await shop.deploy(services(release="migrate"))
    assert [each.metadata.name for each in shop.world.all("deployments.apps")] == ["db"]
    await shop.end_command("Failed")
    assert (await shop.finish()).phase is FAILED
    assert shop.world.get("deployments.apps", "db") is not None
    await shop.deploy(services(release="migrate"))
    await shop.end_command("Succeeded")
    assert (await shop.finish()).phase is SUCCEEDED
    assert shop.running == FIRST


async def test_a_service_that_waits_for_the_release_command_is_not_a_mistake():
    def obstacle():
        context = DiagnosisContext(shop.world.cache, shop.world.now + 600)
        diagnosis = context.rules.examine(context, context.get("services", "default", "web-http"))
        assert not any("patch" in hint.command for hint in diagnosis.hints)
        return diagnosis.obstacle()

    shop = await Shop.create()
    await shop.deploy(services(release="migrate"))
    assert obstacle() == "release 1 starts its pods after the release command"
    await shop.end_command("Failed")
    await shop.finish()
    assert obstacle() == "it has no pods, because release 1 has failed before it started them"
    await shop.deploy(services(release="migrate"))
    assert obstacle() == "release 2 starts its pods after the release command"


async def test_a_release_that_supersedes_another_falls_back_to_the_last_good_one(shop):
    await shop.deploy(services("app:2", color="blue"))
    await shop.deploy(services("app:2", color="blue", worker="broken"))
    await shop.finish()
    assert shop.phases == [SUCCEEDED, ReleasePhase.SUPERSEDED, FAILED]
    assert (shop.running, shop.variable("task")) == (FIRST, "red")


async def test_a_release_does_not_build_on_one_that_has_failed_meanwhile(shop):
    await shop.deploy(services("app:2", worker="broken"))
    stale = planner.plan_release(LABEL, shop.draft(services("app:2", color="blue")), shop.history)
    await shop.finish()
    secret = records.to_secret(LABEL, "default", *stale)
    await shop.world.do(Intent(IntentVerb.CREATE, "secrets", "", "", secret))
    assert "builds on release 2" in (await shop.finish()).message
    assert shop.running == FIRST


async def test_an_undo_takes_back_whole_releases_and_keeps_edits(shop):
    await shop.deploy(services("app:2", color="blue"))
    await shop.finish()
    wanted = edits.change_variables(shop.live, {"COLOR": b"green"})
    await shop.store(planner.ReleaseDraft("set", wanted, shop.live))
    await shop.finish()
    assert shop.running == ["app:2 green"] * 3

    def scale(deployment):
        deployment.spec.replicas = 2

    await shop.world.change("deployments.apps", "worker", scale)
    await undo(shop)
    assert shop.running == ["app:2 blue"] * 4
    await undo(shop, 1)
    assert shop.running == ["app:1 red"] * 4
    await undo(shop)
    assert shop.running == ["app:2 blue"] * 4


@pytest.mark.parametrize(("stated", "is_reported"), [({}, False), ({"scale": 1}, True)])
async def test_an_edit_is_reported_only_if_the_file_says_otherwise(shop, stated, is_reported):
    def scale(deployment):
        deployment.spec.replicas = 2

    def stop_compressing(ingress):
        ingress.metadata.annotations["holdfast.dev/compression"] = "false"

    await shop.world.change("deployments.apps", "worker", scale)
    await shop.world.change("ingresses.networking.k8s.io", "web", stop_compressing)
    described = services("app:2")
    described["worker"] |= stated
    draft = shop.draft(described)
    assert ["spec.replicas" in warning for warning in draft.warnings] == [True] * is_reported
    await shop.store(draft)
    assert shop.live["Deployment", "worker"]["spec"]["replicas"] == 2
    annotations = shop.live["Ingress", "web"]["metadata"]["annotations"]
    assert annotations["holdfast.dev/compression"] == "false"


async def test_a_variable_that_was_set_outlives_the_next_deploy(shop):
    wanted = edits.change_variables(shop.live, {"COLOR": b"green"})
    await shop.store(planner.ReleaseDraft("set", wanted, shop.live))
    draft = shop.draft(services("app:2"))
    assert "secret/web-env: an edit overrides the description, and stays: data.COLOR" in "".join(
        draft.warnings
    )
    assert "green" not in "".join(draft.warnings)
    await shop.store(draft)
    assert shop.running == ["app:2 green"] * 3
    await shop.store(shop.draft(services("app:2"), forces_conflicts=True))
    assert shop.running == ["app:2 red"] * 3


async def test_a_volume_is_detached_only_on_request(shop):
    described = services()
    del described["db"]["volumes"]
    with pytest.raises(ApiError, match=r"deployment/db would no longer mount the volume shop-data"):
        shop.draft(described)
    await shop.store(shop.draft(described, allows_detach=True))
    assert (await shop.finish()).phase is SUCCEEDED
    assert shop.world.get("persistentvolumeclaims", "shop-data") is not None


async def test_a_release_needs_its_authors_permissions(shop):
    await shop.deploy(services("app:2"), Identity("mallory"))
    state = await shop.finish()
    assert state.phase is FAILED and "mallory" in state.message
    assert shop.running == FIRST


async def test_a_rejected_write_fails_the_release(shop):
    draft = shop.draft(services("app:2"))
    (task,) = (change for change in draft.changes if change.kind == "CronJob")
    task.after["spec"]["schedule"] = "never"
    await shop.store(draft)
    state = await shop.finish()
    assert state.phase is FAILED and "spec.schedule" in state.message
    assert shop.running == FIRST


async def test_nobody_else_can_change_the_state_or_the_author(shop):
    await shop.deploy(services("app:2", release="migrate"))
    stored = shop.history[-1]

    def forge(secret):
        records.set_state(secret, stored.state._replace(phase=SUCCEEDED))
        secret.metadata.annotations[records.AUTHOR] = records.encode_author(Identity("root"))

    await shop.world.change("secrets", stored.name, forge)
    assert shop.history[-1][1:] == stored[1:] and stored.author == ADMIN
    assert UNFINISHED in shop.history[-1].secret.metadata.labels


async def test_a_restored_release_does_not_continue(shop):
    await shop.deploy(services("app:2", release="migrate"))
    saved = shop.world.copy("secrets", shop.history[-1].name)
    await shop.world.delete("secrets", saved.metadata.name)
    for field in ("uid", "resourceVersion"):
        saved.metadata.ClearField(field)
    await shop.world.do(Intent(IntentVerb.CREATE, "secrets", "", "", saved))
    assert (await shop.finish()).message == "it was unfinished when the backup was taken"
    assert shop.running == FIRST


async def test_a_damaged_plan_fails_without_a_write(shop):
    secret = records.to_secret(LABEL, "default", records.ReleaseInfo(2), records.ReleasePlan([]))
    await shop.world.do(Intent(IntentVerb.CREATE, "secrets", "", "", secret))
    assert "no valid record" in (await shop.finish()).message


async def test_old_releases_are_deleted_except_for_the_last_good_one(shop):
    for _ in range(records.KEPT_MAX + 2):
        await shop.deploy(services("app:2"), Identity("mallory"))
    assert shop.phases == [SUCCEEDED, *[FAILED] * records.KEPT_MAX]

"""A release moves all of an application or none of it, whatever happens to the leader (I20)."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.image_pulls_pb2 import PulledImage
from holdfast.applications.model import kinds, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.planning.diagnosis.result import ProblemState
from tests.support.releases import Shop, services

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED
SUPERSEDED, REFUSED = ReleasePhase.SUPERSEDED, ReleasePhase.REFUSED
FIRST = ["app:1 red"] * 3


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    assert (await shop.finish()).phase == SUCCEEDED
    assert shop.running == FIRST
    return shop


def specs_of(shop):
    return {key: tree["spec"] for key, tree in shop.live.items() if "spec" in tree}


def uids(pods):
    return {pod.metadata.uid for pod in pods}


async def scale(shop, name, replicas):
    def change(deployment):
        deployment.spec.replicas = replicas

    await shop.world.change("deployments.apps", name, change)
    await shop.world.settle()


async def test_a_release_is_live_without_a_pause_and_then_watched(shop):
    database = uids(shop.pods("db"))
    name = await shop.deploy(services("app:2", color="blue"))
    assert shop.running == ["app:2 blue"] * 3 and uids(shop.pods("db")) == database
    assert shop.status(name).phase == ReleasePhase.WATCHING
    servers, tasks = shop.status(name).steps
    assert ("CronJob", "task") in {(each.kind, each.name) for each in tasks.objects}
    causes = {(each.kind, each.name): each.cause for each in servers.objects}
    assert (causes["Deployment", "web"], causes["Deployment", "db"]) == (
        "its image has changed",
        "",
    )
    assert (await shop.finish()).phase == SUCCEEDED


async def test_compose_up_starts_its_pods_without_a_pause_although_its_release_has_ended():
    shop = await Shop.create()
    for color in ("red", "blue"):
        described = services(color=color)
        described["db"]["healthcheck"] = {"test": ["CMD", "true"]}
        name = await shop.deploy(described, unwatched=True)
        assert shop.status(name).phase == SUCCEEDED
        assert shop.running == [f"app:1 {color}"] * 3


async def test_a_second_release_does_not_write_the_services_that_it_leaves_alone(shop):
    before = shop.live["Deployment", "worker"]
    await shop.deploy(services() | {"extra": {"image": "extra:1", "restart": "always"}})
    assert shop.live["Deployment", "worker"] == before


async def test_the_same_description_changes_nothing(shop):
    status = shop.status(await shop.deploy(services()))
    assert (status.phase, status.number) == (ReleasePhase.UNCHANGED, 0)
    assert {each.verb for each in status.steps[0].objects} == {"unchanged"}


@pytest.mark.parametrize("changes_leader", [False, True])
async def test_a_failing_worker_takes_back_web_tasks_variables_and_hosts(shop, changes_leader):
    before = specs_of(shop)
    described = services("app:2", worker="broken", color="blue", redirects=["www.shop.test"])
    await shop.deploy(described | {"extra": {"image": "extra:1", "restart": "always"}})
    assert "app:2 blue" in shop.running
    status = await shop.finish(changes_leader=changes_leader)
    assert (status.phase, status.failedService, status.fallback) == (FAILED, "worker", 1)
    assert (shop.running, shop.variable("web"), specs_of(shop)) == (FIRST, "red", before)
    assert shop.application.status.release == 1
    assert {each.image for each in shop.application.spec.services} == {"app:1", "db:1"}
    (problem,) = shop.diagnose().lasting()
    assert "release 2 was rolled back: deployment/worker failed" in problem.cause
    assert shop.diagnose().obstacle() is None
    assert problem.cause in shop.diagnose("deployments.apps", "worker").causes

    await shop.deploy(services("app:2", color="blue"))
    assert (await shop.finish()).phase == SUCCEEDED
    assert not shop.diagnose().problems


async def test_a_failure_is_reported_for_an_hour(shop):
    await shop.deploy(services("app:2", release="migrate"))
    await shop.end_command("Failed")
    await shop.world.wait(3500)
    assert [each.state for each in shop.diagnose().problems] == [ProblemState.LASTING]
    await shop.world.wait(200)
    assert not shop.diagnose().problems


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
        assert records.is_busy(shop.history[-1])
    await shop.end_command("Succeeded")
    assert (await shop.finish(changes_leader=True)).phase == SUCCEEDED
    assert shop.running == ["app:2 blue"] * 3
    assert not shop.world.all("jobs.batch")
    assert not [s for s in shop.world.all("secrets") if s.metadata.name.startswith("web-release")]


async def test_a_failing_release_command_changes_nothing(shop):
    pods = uids(shop.pods())
    await shop.deploy(services("app:2", color="blue", release="migrate"))
    await shop.end_command("Failed")
    status = await shop.finish()
    assert status.phase == FAILED and status.message.startswith("the release command failed")
    assert (shop.running, shop.variable("web")) == (FIRST, "red")
    assert pods == uids(shop.pods()) - uids(shop.command_pods())


async def test_the_first_release_starts_the_database_before_its_command():
    def obstacle():
        diagnosis = shop.diagnose("services", "web-http")
        assert not any("patch" in hint.command for hint in diagnosis.hints)
        return diagnosis.obstacle()

    shop = await Shop.create()
    await shop.deploy(services(release="migrate"))
    assert [each.metadata.name for each in shop.world.all("deployments.apps")] == ["db"]
    assert obstacle() == "release 1 starts its pods after the release command"
    await shop.end_command("Failed")
    assert (await shop.finish()).phase == FAILED
    assert shop.world.get("deployments.apps", "db") is not None
    assert obstacle() == "it has no pods, because release 1 has failed before it started them"
    await shop.deploy(services(release="migrate"))
    assert obstacle() == "release 2 starts its pods after the release command"
    await shop.end_command("Succeeded")
    assert (await shop.finish()).phase == SUCCEEDED
    assert shop.running == FIRST


async def test_a_first_release_is_watched_and_can_fail_but_its_objects_stay():
    shop = await Shop.create()
    for number in (1, 2):
        await shop.deploy(services(worker="broken"))
        status = await shop.finish()
        assert (status.number, status.phase, status.rollbackStep) == (number, FAILED, 0)
        assert shop.pods("worker") and "has failed" in shop.diagnose().obstacle()
    assert shop.status(await shop.deploy(services())).phase == ReleasePhase.WATCHING


async def test_a_first_release_that_is_live_is_returned_to():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.deploy(services("app:2", worker="broken"))
    assert (await shop.finish()).fallback == 1 and shop.running == FIRST


async def test_a_release_that_supersedes_another_falls_back_to_the_last_good_one(shop):
    await shop.deploy(services("app:2", color="blue"))
    await shop.deploy(services("app:2", color="blue", worker="broken"))
    await shop.finish()
    assert shop.phases == [SUCCEEDED, SUPERSEDED, FAILED]
    assert (shop.running, shop.variable("task")) == (FIRST, "red")


async def test_a_revert_whose_command_fails_still_ends_the_bad_release(shop):
    await shop.deploy(services("app:2", color="blue"))
    await shop.deploy(services(release="migrate"))
    await shop.end_command("Failed")
    assert (await shop.finish()).phase == FAILED
    assert (shop.running, shop.variable("web")) == (FIRST, "red")


async def test_a_refused_release_takes_over_nothing(shop):
    watched, detached = await shop.deploy(services("app:2")), services("app:3")
    del detached["db"]["volumes"]
    assert shop.status(await shop.deploy(detached)).phase == REFUSED
    await shop.finish()
    assert shop.status(watched).phase == SUCCEEDED


async def test_releases_that_wait_run_in_the_order_of_their_creation(shop):
    await shop.deploy(services("app:2", release="migrate"))
    queued = [await shop.deploy(services(f"app:{number}")) for number in range(3, 9)]
    assert {shop.status(name).phase for name in queued} == {ReleasePhase.QUEUED}
    await shop.end_command("Succeeded")
    await shop.finish()
    assert [shop.status(name).number for name in queued] == [*range(3, 9)]
    assert shop.running == ["app:8 red"] * 3


async def test_a_sites_deploy_that_has_waited_keeps_the_settings_of_the_one_before_it():
    shop = await Shop.create()
    await shop.deploy_site("app:1", host="shop.test", issuer="none", variables={"COLOR": b"red"})
    waits = {"settles": False, "allowHostRemoval": True}
    await shop.deploy_site("app:2", waits, host="new.test", port=81, variables={"COLOR": b"blue"})
    await shop.deploy_site("app:3")
    assert (await shop.finish()).phase == SUCCEEDED
    (web,), (pod,) = shop.application.spec.services, shop.pods()
    assert (web.http.hosts, web.http.port, shop.version_of(pod.spec)) == (
        ["new.test"],
        81,
        "app:3 blue",
    )


async def test_a_sites_deploy_without_flags_changes_nothing():
    shop = await Shop.create()
    await shop.deploy_site("app:1", host="shop.test", issuer="none", variables={"COLOR": b"red"})
    assert shop.status(await shop.deploy_site("app:1")).phase == ReleasePhase.UNCHANGED


async def test_the_queue_has_a_limit(shop):
    for _ in range(records.UNFINISHED_MAX):
        await shop.deploy(services(), settles=False)
    with pytest.raises(ApiError, match="20 unfinished releases"):
        await shop.deploy(services())


async def test_a_good_set_outlasts_the_failure_of_the_next_release(shop):
    await shop.set({"COLOR": b"green", "SIZE": b"1"})
    failing = await shop.deploy(services("app:2", release="migrate"))
    await shop.set({"SIZE": b"2"})
    await shop.end_command("Failed")
    await shop.finish()
    assert "release 2 (set COLOR, SIZE) is released again" in shop.status(failing).warnings
    assert (shop.running, shop.variable("web", "SIZE")) == (["app:1 green"] * 3, "2")


async def test_an_undo_takes_back_whole_releases_and_keeps_edits(shop):
    await shop.deploy(services("app:2", color="blue"))
    await shop.finish()
    await shop.set({"COLOR": b"green"})
    await shop.finish()
    assert shop.running == ["app:2 green"] * 3
    await scale(shop, "worker", 2)
    for number, version in ((0, "app:2 blue"), (1, "app:1 red"), (2, "app:2 blue")):
        await shop.undo(number)
        assert (await shop.finish()).phase == SUCCEEDED and shop.running == [version] * 4


async def test_a_repeated_or_late_undo_never_takes_back_another_release(shop):
    await shop.deploy(services("app:2"))
    await shop.finish()
    typed = ApplicationReleaseSpec(undo=records.undo_of(shop.history))
    await shop.request(typed)
    assert shop.status(await shop.undo()).phase == ReleasePhase.UNCHANGED
    await shop.finish()
    assert shop.status(await shop.request(typed)).phase == ReleasePhase.UNCHANGED
    await shop.deploy(services("app:3"))
    late = shop.status(await shop.request(typed))
    assert late.phase == REFUSED and "meant for release 2" in late.message
    assert shop.running == ["app:3 red"] * 3


@pytest.mark.parametrize(("stated", "is_reported"), [({}, False), ({"scale": 1}, True)])
async def test_an_edit_is_reported_only_if_the_file_says_otherwise(shop, stated, is_reported):
    def stop_compressing(ingress):
        ingress.metadata.annotations["holdfast.dev/compression"] = "false"

    await scale(shop, "worker", 2)
    await shop.world.change("ingresses.networking.k8s.io", "web", stop_compressing)
    described = services("app:2")
    described["worker"] |= stated
    warnings = shop.status(await shop.deploy(described)).warnings
    assert ["spec.replicas" in warning for warning in warnings] == [True] * is_reported
    assert shop.live["Deployment", "worker"]["spec"]["replicas"] == 2
    annotations = shop.live["Ingress", "web"]["metadata"]["annotations"]
    assert annotations["holdfast.dev/compression"] == "false"


async def test_only_a_description_starts_what_was_stopped_or_removed(shop):
    await scale(shop, "worker", 0)
    await shop.world.delete("deployments.apps", "web")
    await shop.set({"COLOR": b"green"})
    assert (await shop.finish()).phase == SUCCEEDED and shop.running == ["app:1 green"]
    status = shop.status(await shop.deploy(services()))
    assert shop.running == ["app:1 green"] * 3
    assert not any("replicas" in warning for warning in status.warnings)


async def test_up_succeeds_when_all_is_written_and_leaves_a_failing_service(shop):
    seen = []

    async def note():
        seen.append((shop.phases[-1], shop.variable("web")))

    shop.world.before_commit = note
    name = await shop.deploy(services("app:2", worker="broken", color="blue"), unwatched=True)
    assert shop.status(name).phase == SUCCEEDED
    assert (SUCCEEDED, "red") not in seen[seen.index((ReleasePhase.RELEASING, "red")) :]
    await shop.world.wait(1000)
    assert (
        shop.live["Deployment", "worker"]["spec"]["template"]["spec"]["containers"][0]["image"]
        == "broken"
    )


async def test_up_of_one_service_leaves_the_others_and_the_orphans(shop):
    described = services("app:2")
    del described["task"]
    name = await shop.deploy(described, unwatched=True, services=["worker"], keepOrphans=True)
    await shop.world.wait(5)
    assert shop.running == ["app:1 red", "app:1 red", "app:2 red"]
    assert "the files no longer have task" in shop.status(name).warnings[0]
    await shop.deploy(described, unwatched=True)
    assert ("CronJob", "task") not in shop.live and shop.variable("task") == "red"


async def test_a_job_runs_again_unless_it_still_runs_or_a_deploy_changes_nothing(shop):
    described = services() | {"seed": {"image": "seed:1", "deploy": {"mode": "replicated-job"}}}
    await shop.deploy(described)
    running = uids(shop.command_pods())
    await shop.deploy(described | services("app:2"), unwatched=True)
    assert uids(shop.command_pods()) == running
    await shop.end_command("Succeeded")
    await shop.deploy(described | services("app:2"))
    await shop.end_command("Succeeded")
    await shop.finish()
    done = uids(shop.command_pods())
    assert shop.status(await shop.deploy(described | services("app:2"))).phase == "Unchanged"
    await shop.set({"COLOR": b"green"}, ["web"])
    assert uids(shop.command_pods()) == done != running


@pytest.mark.parametrize("renames", [False, True])
@pytest.mark.parametrize("is_superseded", [False, True])
async def test_a_rollback_leaves_a_database_on_the_image_that_has_its_data(
    shop, renames, is_superseded
):
    def described(**settings):
        result = services("app:2", db="db:2", **settings)
        if renames:
            result["postgres"], result["web"]["depends_on"] = result.pop("db"), ["postgres"]
        return result

    if is_superseded:
        await shop.deploy(described())
    await shop.deploy(described(release="migrate"))
    await shop.end_command("Failed")
    assert (await shop.finish(changes_leader=True)).phase == FAILED
    (pod,) = shop.pods("db")
    assert (shop.running, shop.version_of(pod.spec)) == (FIRST, "db:2")
    assert {each.name: each.image for each in shop.application.spec.services}["db"] == "db:2"
    await shop.set({"COLOR": b"green"})
    assert shop.pods("db") == [pod]


async def test_a_database_that_becomes_ready_before_a_takeover_keeps_its_image(shop):
    described = services("app:2", db="db:2")
    described["web"]["depends_on"], described["db"]["depends_on"] = [], ["worker"]
    await shop.deploy(described, settles=False)
    described["web"]["x-holdfast"]["release"] = "migrate"
    await shop.deploy(described, settles=False)
    await shop.world.settle(agents=False)
    assert shop.phases[1:] == [ReleasePhase.RELEASING]
    await shop.world.settle()
    await shop.world.wait(5)
    await shop.end_command("Failed")
    await shop.finish()
    assert shop.phases[1:] == [SUPERSEDED, FAILED]
    assert [shop.version_of(pod.spec) for pod in shop.pods("db")] == ["db:2"]
    assert shop.running == FIRST


async def test_a_database_that_has_failed_goes_back(shop):
    await shop.deploy(services(db="broken"))
    assert (await shop.finish()).phase == FAILED
    assert [shop.version_of(pod.spec) for pod in shop.pods("db")] == ["db:1"]


async def test_the_volume_of_an_image_outlasts_set_and_a_rename():
    def claims():
        (pod,) = shop.pods()
        return [each.volumeSource.persistentVolumeClaim.claimName for each in pod.spec.volumes]

    shop = await Shop.create()
    shop.world.images.known["db:1"] = PulledImage(volumes=["/data/rows", "/var/cache"])
    store = {"image": "db:1", "restart": "always", "volumes": ["data:/data:nocopy"]}
    await shop.deploy({"db": store})
    first = claims()
    assert len([*filter(None, first)]) == 3
    await shop.set({"DEBUG": b"0"})
    assert claims() == first
    await shop.deploy({"postgres": store})
    assert (await shop.finish()).phase == SUCCEEDED
    assert claims() == first and shop.variable("postgres", "DEBUG") == "0"


async def test_a_release_without_a_node_ends(shop):
    await shop.world.change(
        "nodes", "n1", lambda n: n.spec.taints.add(key="a", effect="NoSchedule")
    )
    await shop.set({"COLOR": b"green"})
    assert (await shop.finish()).phase in (FAILED, REFUSED)
    assert shop.variable("web") == "red"


async def test_a_deleted_release_leaves_no_change_that_passes_for_an_edit(shop):
    await shop.world.delete(kinds.RELEASES, await shop.deploy(services("app:2", color="blue")))
    await shop.deploy(services())
    assert (await shop.finish()).phase == SUCCEEDED and shop.running == FIRST


async def test_many_large_values_are_released_and_taken_back(shop):
    described = services("app:2", worker="broken")
    for name in ("web", "worker"):
        values = {f"V{index}": shop.world.rng.randbytes(25_000).hex() for index in range(16)}
        described[name]["environment"] = values
    name = await shop.deploy(described)
    assert len(shop.status(name).recordSecrets) > 1 and shop.variable("web", "V15")
    assert (await shop.finish()).phase == FAILED and shop.running == FIRST


@pytest.mark.parametrize(("count", "ports"), [(40, []), (3, ["8000-8039"])])
async def test_a_release_is_not_limited_to_what_fits_one_commit(count, ports):
    """The addresses and node ports of a Service are further writes of its commit."""
    shop, names = await Shop.create(), {f"s{number}" for number in range(count)}
    await shop.deploy({name: {"image": "app:1", "ports": ports} for name in names}, unwatched=True)
    assert (await shop.finish()).phase == SUCCEEDED
    assert names <= {each.metadata.name for each in shop.world.all("services")}

    await shop.deploy({"s0": {"image": "app:1"}}, unwatched=True)
    assert (await shop.finish()).phase == SUCCEEDED
    assert names & {each.metadata.name for each in shop.world.all("services")} == {"s0"}


async def test_old_releases_and_their_secrets_go_except_for_the_last_good_one():
    shop = await Shop.create()
    await shop.deploy({"db": services()["db"]})
    await shop.finish()
    for _ in range(records.KEPT_MAX + 2):
        await shop.deploy({"db": services()["db"] | {"x-holdfast": {"release": "migrate"}}})
        await shop.end_command("Failed")
    await shop.deploy({"db": services()["db"]})
    await shop.world.wait(3601)
    assert [each.status.phase for each in shop.releases] == [
        SUCCEEDED,
        *[FAILED] * records.KEPT_MAX,
    ]
    kept = {name for each in shop.history for name in each.status.recordSecrets}
    assert {each.metadata.name for each in shop.world.all("secrets")} == kept

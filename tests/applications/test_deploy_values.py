"""The same commit and command give the same release from any machine, or a refusal (I23)."""

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED
UNCHANGED, REFUSED = ReleasePhase.UNCHANGED, ReleasePhase.REFUSED
KEEP, REPLACE = ValueAnswer.KEEP, ValueAnswer.REPLACE
BRIEF = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
PRODUCTION = {".env": "SECRET_KEY=live$$1\nPAYMENT_TOKEN=live-2\n"}
DEVELOPMENT = {".env": "SECRET_KEY=insecure\nDEBUG=1\n"}
LIVE = {"SECRET_KEY": "live$1", "PAYMENT_TOKEN": "live-2"}


def web(image="app:1", **keys):
    return {"web": BRIEF | {"image": image, **keys}}


def with_env_file(image="app:1"):
    return web(image, env_file=".env")


def with_references(image="app:1"):
    return web(image, environment=["SECRET_KEY=${SECRET_KEY:?}", "PAYMENT_TOKEN", "DEBUG"])


@pytest.fixture
async def shop():
    return await Shop.create()


async def deploy(shop, described, env_files=None, **options):
    description = shop.describe(described, env_files, **options)
    await shop.deploy(description, unwatched=not options.get("is_deploy", True))
    return await shop.finish()


async def store(shop, **variables):
    await shop.set({name: value and value.encode() for name, value in variables.items()})
    return await shop.finish()


def refusal(shop, described, env_files=None, **options):
    with pytest.raises(ApiError) as caught:
        shop.describe(described, env_files, **options)
    return caught.value.message


def variables(shop, service="web"):
    (pod,) = shop.pods(service)
    return shop.environment_of(pod.spec)


def stored(shop):
    return {name: value.decode() for name, value in shop.stored.items()}


@pytest.mark.parametrize("make", [with_env_file, with_references])
async def test_a_colleagues_env_file_stops_the_deploy_until_it_is_answered(shop, make):
    await deploy(shop, make(), PRODUCTION)
    assert shop.history[0].spec.storedVariables == sorted(LIVE) and stored(shop) == LIVE
    for env_files in (PRODUCTION, {}):
        assert (await deploy(shop, make(), env_files)).phase == UNCHANGED
    message = refusal(shop, make("app:2"), DEVELOPMENT)
    for part in ("would add DEBUG", "would change SECRET_KEY", "would remove PAYMENT_TOKEN"):
        assert f".env {part}\n" in message
    assert "live" not in message and "insecure" not in message
    status = await deploy(shop, make("app:2"), DEVELOPMENT, answer=KEEP)
    assert variables(shop) == stored(shop) == LIVE and status.keptVariables == sorted(LIVE)
    await deploy(shop, make("app:2"), DEVELOPMENT, answer=REPLACE)
    assert variables(shop) == stored(shop) == {"SECRET_KEY": "insecure", "DEBUG": "1"}
    assert (await deploy(shop, make("app:2"))).phase == UNCHANGED


async def test_only_the_values_that_the_files_use_are_stored_and_compared(shop):
    described = web(environment={"KEY": "${SECRET_KEY}"})
    await deploy(shop, described, PRODUCTION)
    assert stored(shop) == {"SECRET_KEY": "live$1"} and variables(shop) == {"KEY": "live$1"}
    other = {".env": "SECRET_KEY='live$1'\nEDITOR=vi"}
    assert (await deploy(shop, described, other)).phase == UNCHANGED


@pytest.mark.parametrize("make", [with_env_file, with_references])
async def test_a_tracked_file_ships_like_code_but_a_stored_value_wins(shop, make):
    await deploy(shop, make(), PRODUCTION, tracked=[".env"])
    await deploy(shop, make(), DEVELOPMENT, tracked=[".env"])
    assert variables(shop) == {"SECRET_KEY": "insecure", "DEBUG": "1"} and not stored(shop)
    await store(shop, SECRET_KEY="stored")
    status = await deploy(shop, make("app:2"), DEVELOPMENT, tracked=[".env"])
    assert variables(shop)["SECRET_KEY"] == "stored" and status.keptVariables == ["SECRET_KEY"]


async def test_a_value_of_the_shell_counts_for_one_release(shop):
    described = web(environment={"RESET": "${RESET:-no}"})
    await deploy(shop, described, shell={"RESET": "yes"})
    await store(shop, OTHER="1")
    assert variables(shop)["RESET"] == "yes" and "RESET" not in stored(shop)
    assert "the last release had RESET from the shell" in refusal(shop, described)
    status = await deploy(shop, described, answer=KEEP)
    assert (status.phase, status.reusedVariables) == (UNCHANGED, ["RESET"])
    await deploy(shop, described, answer=REPLACE)
    assert variables(shop)["RESET"] == "no"
    await deploy(shop, described, shell={"RESET": "no"})
    await deploy(shop, described)  # The default is the same.


async def test_an_undo_brings_back_only_the_shells_values_that_every_release_has(shop):
    variables_of_web = {"RESET": "${RESET:-no}", "COMMIT": "${COMMIT:-none}"}
    shell = {"RESET": "yes", "COMMIT": "1"}
    await deploy(shop, web(environment=variables_of_web), shell=shell)
    await deploy(
        shop, web("app:2", environment=variables_of_web), shell={"COMMIT": "2"}, answer=REPLACE
    )
    await shop.undo()
    assert (await shop.finish()).phase == SUCCEEDED
    assert variables(shop) == {"RESET": "no", "COMMIT": "1"}


async def test_the_shell_overrules_a_stored_value_only_when_told_and_only_once(shop):
    described = web(environment={"VERSION": "${VERSION:?}"})
    await shop.stage({"VERSION": b"1"})
    await deploy(shop, described, shell={"VERSION": "1"})
    assert "the shell contradicts the stored VERSION" in refusal(
        shop, described, shell={"VERSION": "2"}
    )
    await deploy(shop, described, shell={"VERSION": "2"}, answer=REPLACE)
    await store(shop, OTHER="1")
    assert variables(shop)["VERSION"] == "2" and stored(shop)["VERSION"] == "1"
    await store(shop, VERSION="1")
    assert variables(shop)["VERSION"] == "1"


async def test_ci_can_give_a_tag_that_the_services_env_file_has_too(shop):
    described, dotenv = web("app:${TAG}", env_file=".env"), {".env": "TAG=latest"}
    for tag in "12":
        await deploy(shop, described, dotenv, shell={"TAG": tag})
        assert shop.pods("web")[0].spec.containers[0].image == f"app:{tag}"
    assert variables(shop) == {"TAG": "latest"}


async def test_files_that_mean_different_things_by_a_name_keep_their_own_values(shop):
    described = web(env_file="web.env", environment={"LISTEN": "${HOST:-any}"})
    described["db"] = BRIEF | {"image": "db:1", "env_file": "db.env", "volumes": ["data:/d:nocopy"]}
    files = {"web.env": "PORT=80\nURL=:${PORT}", "db.env": "PORT=5432\nHOST=db\nURL=:${PORT}"}
    for env_files in (files, files, {}):
        await deploy(shop, described, env_files)
        assert variables(shop) == {"PORT": "80", "URL": ":80", "LISTEN": "any"}
        assert variables(shop, "db") == {"PORT": "5432", "URL": ":5432", "HOST": "db"}
    assert shop.phases == [SUCCEEDED]
    assert stored(shop) == {"PORT.web.env": "80", "PORT.db.env": "5432", "HOST.db.env": "db"}
    await store(shop, **{"HOST.db.env": "other"})
    assert variables(shop, "db")["HOST"] == "other" and "HOST.db.env" not in variables(shop)


async def test_a_stored_value_fills_a_reference_and_replaces_no_other_services_value(shop):
    described = web()
    described["worker"] = described["web"] | {"environment": {"QUEUE": "${QUEUE:-default}"}}
    described["mailer"] = described["web"] | {"environment": {"QUEUE": "mail"}}
    await deploy(shop, described)
    await store(shop, QUEUE="reports")
    queues = [variables(shop, name).get("QUEUE") for name in described]
    assert queues == [None, "reports", "mail"]


async def test_an_unset_variable_leaves_the_env_file_that_stored_it(shop):
    await deploy(shop, with_env_file(), PRODUCTION)
    await store(shop, PAYMENT_TOKEN=None)
    assert (await deploy(shop, with_env_file())).phase == UNCHANGED
    assert variables(shop) == {"SECRET_KEY": "live$1"}
    assert ".env would add PAYMENT_TOKEN" in refusal(shop, with_env_file(), PRODUCTION)


async def test_an_environment_reads_only_the_untracked_files_that_it_names(shop):
    own = {"namespace": "default", "services": {"web": {"env_file": "staging.env"}}}
    options = {"target": "staging", "x-holdfast": {"environments": {"staging": own}}}
    described = web(environment={"DEBUG": "${DEBUG:-0}"})
    await deploy(shop, described, DEVELOPMENT | {"staging.env": "MAIL=trap"}, **options)
    assert variables(shop) == {"DEBUG": "0", "MAIL": "trap"}
    described["other"] = web(env_file="other.env")["web"]
    assert "Git does not track other.env" in refusal(shop, described, {"other.env": ""}, **options)


async def test_a_third_partys_image_does_not_get_all_stored_variables_for_its_missing_file(shop):
    await shop.stage({"SECRET_KEY": b"live"})
    assert "cannot read /shop/analytics.env" in refusal(shop, web(env_file="analytics.env"))


async def test_an_untracked_file_does_not_choose_what_is_deployed(shop):
    dotenv = {".env": "COMPOSE_PROFILES=debug"}
    assert ".env sets COMPOSE_PROFILES, but Git does not track" in refusal(shop, web(), dotenv)
    assert (await deploy(shop, web(), dotenv, tracked=[".env"])).phase == SUCCEEDED


async def test_a_failed_deploy_stores_nothing(shop):
    await deploy(shop, with_env_file(), PRODUCTION)
    assert (
        await deploy(shop, with_env_file("broken"), DEVELOPMENT, answer=REPLACE)
    ).phase == FAILED
    assert variables(shop) == stored(shop) == LIVE
    assert (await deploy(shop, with_env_file(), PRODUCTION)).phase == UNCHANGED


@pytest.mark.parametrize("make", [with_env_file, with_references])
async def test_of_two_first_deploys_at_once_the_later_one_is_refused(shop, make):
    late = shop.describe(make(), {".env": PRODUCTION[".env"] + "DEBUG=1"})
    same = shop.describe(make(), PRODUCTION)
    await deploy(shop, make(), PRODUCTION)
    for description, phase in ((late, REFUSED), (same, UNCHANGED)):
        await shop.deploy(description)
        assert (await shop.finish()).phase == phase and variables(shop) == LIVE


async def test_a_deploy_that_has_waited_does_not_drop_what_a_colleague_has_added(shop):
    await deploy(shop, with_env_file(), PRODUCTION)
    waiting = shop.describe(with_env_file("app:2"))
    await deploy(shop, with_env_file(), {".env": PRODUCTION[".env"] + "NEW=1"}, answer=REPLACE)
    await shop.deploy(waiting)
    assert "the cluster's .env changed after this deploy began" in (await shop.finish()).message


async def test_an_undo_leaves_an_added_variable_for_the_next_deploy(shop):
    await deploy(shop, with_env_file(), PRODUCTION)
    grown = {".env": PRODUCTION[".env"] + "NEW=1"}
    await deploy(shop, with_env_file("app:2"), grown, answer=REPLACE)
    await shop.undo()
    assert (await shop.finish()).phase == SUCCEEDED and variables(shop) == LIVE
    await deploy(shop, with_env_file("app:3"))
    assert variables(shop) == LIVE | {"NEW": "1"}


@pytest.mark.parametrize("make", [with_env_file, with_references])
@pytest.mark.parametrize("env_files", [PRODUCTION, {}])
async def test_values_that_a_release_has_not_stored_are_stored_without_a_restart(
    shop, make, env_files
):
    await deploy(shop, make(), PRODUCTION, is_deploy=False)
    await shop.set({"SECRET_KEY": b"own"}, ["web"])
    await shop.finish()
    pods = [pod.metadata.uid for pod in shop.pods()]
    assert not stored(shop) and "change SECRET_KEY" in refusal(shop, make(), DEVELOPMENT)
    await deploy(shop, make(), env_files)
    assert stored(shop) == LIVE and [pod.metadata.uid for pod in shop.pods()] == pods


async def test_a_value_of_unknown_origin_does_not_stick_against_its_default(shop):
    described = web(environment={"RESET": "${RESET:-no}", "KEY": "${KEY}"})
    await deploy(shop, described, {".env": "RESET=yes\nKEY=1"}, is_deploy=False)
    assert "had RESET from the shell" in refusal(shop, described)
    await deploy(shop, described, answer=REPLACE)
    assert variables(shop) == {"RESET": "no", "KEY": "1"} and stored(shop) == {"KEY": "1"}

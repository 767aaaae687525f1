"""Stored variables fill references, outlast laptops, and do not go back unasked."""

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseSpec
from holdfast.api.errors import ApiError
from holdfast.applications.compose.value_rule import ValueAnswer
from holdfast.applications.model import names
from holdfast.applications.model.records import ReleasePhase
from tests.support.releases import Shop

SUCCEEDED, FAILED = ReleasePhase.SUCCEEDED, ReleasePhase.FAILED
UNCHANGED, REFUSED = ReleasePhase.UNCHANGED, ReleasePhase.REFUSED
KEEP, REPLACE = ValueAnswer.KEEP, ValueAnswer.REPLACE
BRIEF = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
STORE = BRIEF | {"image": "db:1", "volumes": ["data:/data:nocopy"]}
DOTENV = {".env": "PASSWORD=old\nURL=db://u:${PASSWORD}@db\nLEVEL=debug\n"}


def project(image="app:1", **variables):
    environment = {"URL": "db://u:${PASSWORD:?}@db", **variables}
    return {
        "web": BRIEF | {"image": image, "environment": environment},
        "db": STORE | {"environment": {"DB_PASSWORD": "${PASSWORD:?}"}},
    }


def with_env_file(image="app:1"):
    return {
        "web": BRIEF | {"image": image, "env_file": ".env"},
        "db": STORE | {"env_file": ".env"},
    }


@pytest.fixture
async def shop():
    return await Shop.create()


async def ended(shop, requesting):
    await requesting
    return await shop.finish()


async def deploy(shop, described, env_files=None, **sections):
    return await ended(shop, shop.deploy(shop.describe(described, env_files, **sections)))


def applying(shop):
    return shop.request(ApplicationReleaseSpec(overrides={}))


def passwords(shop):
    """Return the passwords that the pods of web and db have."""
    (web,), (db,) = shop.pods("web"), shop.pods("db")
    variables = shop.environment_of(db.spec)
    in_url = shop.environment_of(web.spec)["URL"].removeprefix("db://u:").removesuffix("@db")
    return {in_url, variables.get("DB_PASSWORD") or variables["PASSWORD"]}


async def test_what_is_stored_before_the_first_deploy_fills_references(shop):
    described = project(MAIL="${MAIL_TOKEN:?ask Ada}")
    with pytest.raises(ApiError, match=r"(?s)ask Ada.*holdfast app set PASSWORD MAIL_TOKEN"):
        shop.describe(described)
    await shop.stage({"PASSWORD": b"p$1", "MAIL_TOKEN": b"t", "DEBUG": b"0"})
    assert (await deploy(shop, described)).phase == SUCCEEDED
    wanted = {"URL": "db://u:p$1@db", "MAIL": "t", "DEBUG": "0"}
    assert shop.environment_of(shop.pods("web")[0].spec) == wanted
    assert shop.environment_of(shop.pods("db")[0].spec) == {"DB_PASSWORD": "p$1"}
    status = await deploy(shop, described, DOTENV, answer=KEEP)
    assert (status.phase, status.keptVariables) == (UNCHANGED, ["PASSWORD"])


@pytest.mark.parametrize(
    "described",
    [project(LEVEL="${LEVEL:-info}"), project(LEVEL=None), project(URL="${URL}"), with_env_file()],
)
async def test_a_clone_gets_the_stored_values_and_a_new_password_reaches_all(shop, described):
    await deploy(shop, described, DOTENV)
    assert (await deploy(shop, described)).phase == UNCHANGED
    edited = {".env": DOTENV[".env"].replace("old", "edited")}
    await deploy(shop, described, edited, answer=REPLACE)
    assert passwords(shop) == {"edited"}
    await ended(shop, shop.set({"PASSWORD": b"new"}))
    assert passwords(shop) == {"new"}
    for env_files in ({}, DOTENV):
        status = await deploy(shop, described, env_files, answer=KEEP)
        assert passwords(shop) == {"new"}
    assert status.keptVariables == ["PASSWORD"]


async def test_commands_and_files_get_a_new_value_and_an_image_with_the_next_deploy(shop):
    web = BRIEF | {"image": "app:${TAG}", "command": "serve ${KEY:-none}"}
    described = {"web": web | {"secrets": ["key"], "configs": ["ini"]}}
    sections = {"secrets": {"key": {"environment": "KEY"}}, "configs": {"ini": {"content": "$KEY"}}}
    await deploy(shop, described, {".env": "KEY=old\nTAG=1"}, **sections)
    assert (await deploy(shop, described, **sections)).phase == UNCHANGED
    status = await ended(shop, shop.set({"KEY": b"new", "TAG": b"2"}))
    for name in ("web-words", "shop-key", "shop-ini"):
        assert [*shop.world.get("secrets", name).data.values()] == [b"new"]
    assert "uses TAG outside of variables" in "".join(status.warnings)
    await deploy(shop, described, **sections)
    assert shop.pods("web")[0].spec.containers[0].image == "app:2"


async def test_stored_variables_stand_in_for_an_env_file_that_no_deploy_has_had(shop):
    with pytest.raises(ApiError, match=r"cannot read /shop/\.env"):
        shop.describe(with_env_file())
    await shop.stage({"PASSWORD": b"old", "URL": b"db://u:old@db"})
    await deploy(shop, with_env_file())
    assert passwords(shop) == {"old"}
    await ended(shop, shop.set({"LATER": b"1"}))
    assert shop.variable("db", "LATER") == "1"
    assert (await deploy(shop, with_env_file())).phase == UNCHANGED


async def test_env_files_that_disagree_about_a_name_keep_the_databases_value(shop):
    described = with_env_file()
    described["db"]["env_file"] = "db.env"
    await deploy(shop, described, {".env": "PORT=80", "db.env": "PORT=5432"})
    await ended(shop, shop.set({"PORT": b"81"}))
    assert (shop.variable("web", "PORT"), shop.variable("db", "PORT")) == ("81", "5432")


async def test_a_missing_value_is_refused_unless_it_was_missing_before(shop):
    status = await deploy(shop, project(A="${SECRET_KEY}"), DOTENV)
    assert status.phase == REFUSED and "holdfast app set SECRET_KEY" in status.message
    assert (await deploy(shop, project(A="${OPTIONAL}"), DOTENV)).phase == SUCCEEDED
    status = await deploy(shop, project(A="${OPTIONAL}", B="${NEW}"))
    assert status.phase == REFUSED and status.message.startswith("services.web.environment.B: NEW")


async def test_unset_returns_to_a_default_and_blanks_nothing(shop):
    described = project(LEVEL="${LEVEL:-info}")
    await shop.stage({"PASSWORD": b"stored"})
    await deploy(shop, described, DOTENV, answer=KEEP)
    await ended(shop, shop.set({"LEVEL": None}))
    assert (await deploy(shop, described)).phase == UNCHANGED
    assert shop.variable("web", "LEVEL") == "info"
    assert "needs PASSWORD" in (await ended(shop, shop.set({"PASSWORD": None}))).message
    await shop.stage({"PASSWORD": None})
    await deploy(shop, described, DOTENV, answer=REPLACE)
    assert passwords(shop) == {"old"}


async def test_a_staged_value_waits_for_a_change_and_outlasts_its_failure(shop):
    await deploy(shop, project(), DOTENV)
    await shop.stage({"COLOR": b"blue"})
    status = await deploy(shop, project("broken"))
    assert (status.phase, status.stagedVariables) == (FAILED, ["COLOR"])
    assert shop.variable("web") is None and shop.stored == {"COLOR": b"blue", "PASSWORD": b"old"}
    await ended(shop, shop.set({"DEBUG": b"1"}))
    assert shop.variable("web") == "blue"


async def test_a_set_that_fails_is_taken_back_but_not_what_was_staged_meanwhile(shop):
    await deploy(shop, project(), DOTENV)
    await shop.world.change("deployments.apps", "web", _break)
    await shop.set({"PASSWORD": b"mistyped"})
    await shop.stage({"COLOR": b"blue"})
    assert (await shop.finish()).phase == FAILED
    assert shop.variable("db", "DB_PASSWORD") == "old"
    assert shop.stored == {"COLOR": b"blue", "PASSWORD": b"old"}


def _break(deployment):
    deployment.spec.template.spec.containers[0].image = "broken"


async def test_a_value_that_does_not_rescue_a_first_release_stays_stored(shop):
    described = project()
    described["web"]["x-holdfast"], described["db"]["image"] = {"release": "migrate"}, "broken"
    assert (await deploy(shop, described, DOTENV)).phase == FAILED
    assert (await ended(shop, shop.set({"PASSWORD": b"new"}))).phase == FAILED
    assert shop.stored == {"PASSWORD": b"new"}


async def test_a_deploy_that_has_waited_gets_the_value_that_is_stored_by_then(shop):
    await deploy(shop, project(), DOTENV)
    description = shop.describe(project("app:2"), DOTENV)
    await ended(shop, shop.set({"PASSWORD": b"new"}))
    await ended(shop, shop.deploy(description))
    assert passwords(shop) == {"new"}


async def test_a_deploy_does_not_release_a_value_that_was_taken_back_while_it_built(shop):
    await deploy(shop, project(), DOTENV)
    await shop.stage({"PASSWORD": b"mistyped"})
    description = shop.describe(project("app:2"))
    await shop.stage({"PASSWORD": None})
    assert "PASSWORD is no longer stored" in (await ended(shop, shop.deploy(description))).message


@pytest.mark.parametrize("make", [project, with_env_file])
@pytest.mark.parametrize("how", ["deploy", "set"])
async def test_a_failed_release_does_not_bring_an_old_password_back(shop, make, how):
    await deploy(shop, make(), DOTENV)
    await (shop.stage if how == "deploy" else shop.set)({"PASSWORD": b"new"})
    if how == "deploy":
        await shop.deploy(shop.describe(make("app:2")))
    name, seen = await shop.deploy(shop.describe(make("broken"))), set()
    shop.world.cache.subscribe("secrets", lambda _: seen.add(shop.variable("web", "URL")))
    await shop.finish()
    status = shop.status(name)
    assert status.phase == FAILED and "PASSWORD keeps its new value" in "".join(status.warnings)
    assert seen == {"db://u:new@db"} and passwords(shop) == {"new"}
    assert (await ended(shop, applying(shop))).phase == UNCHANGED
    await ended(shop, shop.undo(status.fallback, "Restore"))
    assert passwords(shop) == {"old"} and shop.stored["PASSWORD"] == b"old"


@pytest.mark.parametrize("make", [project, with_env_file])
async def test_an_undo_takes_back_code_and_keeps_what_was_set_since(shop, make):
    await deploy(shop, make(), DOTENV)
    await deploy(shop, make("app:2"))
    await shop.stage({"PASSWORD": b"new"})
    await ended(shop, applying(shop))
    assert "To take back release 2, give the number 1" in (await ended(shop, shop.undo())).message
    await ended(shop, shop.set({"COLOR": b"blue"}, ["web"]))
    await shop.stage({"LATER": b"1"})
    assert "--variables keep" in (await ended(shop, shop.undo(1, restoresData=True))).message
    status = await ended(shop, shop.undo(1))
    assert status.keptVariables == ["COLOR", "PASSWORD"] and passwords(shop) == {"new"}
    assert shop.version_of(shop.pods("web")[0].spec) == "app:1 blue"
    assert shop.variable("web", "LATER") is None and "LATER" in shop.stored


async def test_a_password_that_an_undo_has_kept_is_what_a_clone_gets(shop):
    await deploy(shop, project(), DOTENV)
    await deploy(shop, project("app:2"), {".env": "PASSWORD=new"}, answer=REPLACE)
    await ended(shop, shop.undo())
    await deploy(shop, project("app:3"))
    assert passwords(shop) == {"new"}


async def test_the_digests_that_view_reads_do_not_confirm_a_guessed_password():
    described = project()
    described["web"]["depends_on"] = {"db": {"condition": "service_started", "restart": True}}
    described["job"] = project()["web"] | {"restart": "no", "deploy": {"mode": "replicated-job"}}
    digests = []
    for seed in (1, 2):  # The second one is the guess, in a cluster of the guesser's.
        shop = await Shop.create(seed)
        await shop.deploy(shop.describe(described, DOTENV))
        holders = shop.live["Job", "job"], shop.live["Deployment", "web"]["spec"]["template"]
        digests += (each["metadata"]["annotations"][names.DIGEST_ANNOTATION] for each in holders)
        digests.append(shop.history[0].status.recordDigest)
    assert len({*digests}) == len(digests)


@pytest.mark.parametrize("tracked", [(), ("stats.env",)])
async def test_a_name_that_means_something_else_in_another_service_stays_there(tracked):
    shop = await Shop.create()
    described = {
        "web": {"image": "app:3f2a9c1", "environment": {"DATABASE_URL": "db/shop"}},
        "stats": {"image": "stats:1", "env_file": "stats.env"},
    }
    files = {"stats.env": "DATABASE_URL=db/stats\nTHEME=dark\n"}
    await shop.deploy(shop.describe(described, files, tracked=tracked))
    await shop.finish()
    status = shop.status(await shop.set({"DATABASE_URL": b"managed/shop"}))
    if tracked:  # The other one is stored under a name of its own.
        assert status.message == (
            "web and stats each have a DATABASE_URL of their own: give --service with one of web,"
            " stats"
        )
        await shop.set({"DATABASE_URL": b"managed/shop"}, ["web"])
    await shop.set({"THEME": b"light"})
    await shop.finish()
    assert [shop.variable(each, "DATABASE_URL") for each in ("web", "stats")] == [
        "managed/shop",
        "db/stats",
    ]
    assert shop.variable("stats", "THEME") == "light"

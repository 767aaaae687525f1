"""What `deploy` and `compose up` take from a clone, with Git and a real control node (I23)."""

import itertools
import json
import random
import subprocess

import pytest

from holdfast.applications.commands.projects import site_folders

pytestmark = pytest.mark.timeout(240)
WEB = {"image": "web:1", "restart": "always", "scale": 0}
WEB["deploy"] = {"update_config": {"monitor": "1s"}}
_numbers = itertools.count()


@pytest.fixture
def team(shared_cluster, files):
    cluster = shared_cluster.inside(f"deploy-values-{next(_numbers)}")
    yield cluster
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def git(folder, *arguments):
    identity = "-c", "user.name=Test", "-c", "user.email=test@example.com"
    subprocess.run(["git", *identity, *arguments], cwd=folder, check=True, capture_output=True)


def commit(folder, *paths):
    git(folder, "init")
    git(folder, "add", *paths)
    git(folder, "commit", "-m", folder.name)


def write(folder, web, **sections):
    project = {"name": "shop", "services": {"web": web}, **sections}
    (folder / "compose.yaml").write_text(json.dumps(project))


def running(cluster):
    return cluster.run("app", "variables", "--show-values").split()


def test_a_refusal_has_a_flag_for_each_answer(team, files):
    write(files, WEB | {"env_file": ["defaults.env", ".env"]})
    (files / "defaults.env").write_text("LEVEL=info")
    (files / ".env").write_text("KEY=live")
    commit(files, "compose.yaml", "defaults.env")
    assert "adds KEY, LEVEL\n  Stores the variables: KEY\n" in team.run("deploy")
    (files / "defaults.env").write_text("LEVEL=warn")
    (files / ".env").write_text("KEY=dev")
    for command in (["deploy"], ["deploy", "--dry-run"], ["compose", "up", "-d"]):
        assert "\n  .env would change KEY\nAdd --keep-variables" in team.refused(*command)
    assert "together" in team.refused("deploy", "--keep-variables", "--replace-variables", code=2)
    assert "  Keeps the stored values of: KEY\n" in team.run("deploy", "--keep-variables")
    assert running(team) == ["KEY=live", "LEVEL=warn"]
    team.run("compose", "ps")
    team.run("compose", "up", "-d", "--replace-variables")
    assert running(team) == ["KEY=dev", "LEVEL=warn"]


def test_an_untracked_secret_file_is_not_replaced_unasked(team, files):
    web = WEB | {"secrets": ["token"], "volumes": ["./secrets/key:/key:ro"]}
    write(files, web, secrets={"token": {"file": "token.txt"}})
    (files / "secrets").mkdir()

    def deployed(text, *flags):
        for path in ("token.txt", "secrets/key"):
            (files / path).write_text(text)
        return team.attempt("deploy", *flags)

    assert deployed("live").code == 0
    assert "Git does not track secrets/key, token.txt, and" in deployed("dev").err
    assert "nothing needs to change" in deployed("dev", "--keep-variables").err
    assert "release 2 has succeeded" in deployed("new", "--replace-variables").err
    commit(files, ".")
    assert "release 3 has succeeded" in deployed("shipped").err


def test_a_sites_env_file_follows_the_same_rule(team, files):
    def deploy(text, *flags):
        (files / "site.env").write_text(text)
        site = "--name=web", "--image=web:1", f"--host={team.namespace}.test", "--port=80"
        return team.attempt("deploy", *site, "--issuer=none", "--env-file=site.env", "-d", *flags)

    assert "Stores the variables: KEY, TOKEN" in deploy("KEY=live\nTOKEN=1").out
    result = deploy("KEY=dev")
    assert result.code == 1
    assert "site.env would change KEY\n  site.env would remove TOKEN\n" in result.err
    assert team.run("app", "variables", "--stored", "--show-values").split() == [
        "KEY=live",
        "TOKEN=1",
    ]
    assert "changes KEY; removes TOKEN" in deploy("KEY=dev", "--replace-variables", "--dry-run").out


def test_compose_up_keeps_a_deployed_service_restarting(team, files):
    write(files, {key: value for key, value in WEB.items() if key != "restart"})
    team.run("deploy")
    team.run("compose", "up", "-d")
    (web,) = team.get("application/shop")["spec"]["services"]
    assert "maxRestarts" not in web


def test_a_site_knows_its_folder_in_every_clone_but_not_a_namesake(tmp_path):
    for project in ("shop", "blog"):
        (tmp_path / project / "web").mkdir(parents=True)
        (tmp_path / project / "web/Dockerfile").write_text("FROM scratch")
    shop, blog = tmp_path / "shop/web", tmp_path / "blog/web"
    untracked = site_folders.inspect(shop).record("")
    assert not site_folders.inspect(blog).is_recorded_as(untracked)
    for folder in (shop, blog):
        commit(folder.parent, ".")
    assert site_folders.inspect(shop).is_recorded_as(untracked)
    recorded = site_folders.inspect(shop).record(untracked)
    assert not site_folders.inspect(blog).is_recorded_as(recorded)
    git(shop, "commit", "--allow-empty", "-m", "more")
    git(tmp_path, "clone", "shop", "full")
    git(tmp_path, "clone", "--depth=1", (tmp_path / "shop").as_uri(), "shallow")
    for clone in ("full", "shallow"):
        found = site_folders.inspect(tmp_path / clone / "web")
        assert found.is_recorded_as(recorded) and found.record(recorded) == recorded


def test_a_dry_run_takes_more_values_than_one_message_holds(team, files):
    names = [f"s{number}" for number in range(30)]
    for name in names:
        (files / name).write_bytes(random.Random(name).randbytes(150 << 10))
    project = {
        "name": "shop",
        "services": {name: WEB | {"secrets": [name]} for name in names},
        "secrets": {name: {"file": name} for name in names},
    }
    (files / "compose.yaml").write_text(json.dumps(project))
    assert team.run("deploy", "--dry-run").count("new service") == len(names)

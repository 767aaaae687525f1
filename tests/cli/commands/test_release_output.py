"""What the commands that start a release print, and how long they wait, on hollow nodes."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import pty
import subprocess
import sys

import pytest
import yaml

from tests.cli.commands.release_plans import planned

pytestmark = pytest.mark.timeout(180)

DEPLOY = "deploy", "-f", "compose.yaml"
_numbers = itertools.count()


@pytest.fixture
def shop(shared_cluster):
    cluster = shared_cluster.inside(f"release-output-{next(_numbers)}")
    yield cluster
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def write(files, password="hunter2", monitor="1s", **settings):
    web = {"image": "app:1", "environment": {"PASSWORD": password}, "x-holdfast": settings}
    web |= {"deploy": {"update_config": {"monitor": monitor}}, "healthcheck": {"test": "true"}}
    project = {"name": "shop", "services": {"web": web}}
    (files / "compose.yaml").write_text(yaml.safe_dump(project))


def advised(cluster, text):
    """Return the arguments of the command that a text ends with."""
    arguments = text.rpartition("holdfast ")[2].split()
    assert arguments[-2:] == ["-n", cluster.namespace]
    return arguments


def test_a_dry_run_prints_the_plan_and_a_secret_only_if_asked(shop, files):
    write(files)
    text = shop.run("deploy", "--dry-run", "-f", "compose.yaml")
    assert text == "Plan:\n  web  new service; image app:1; adds PASSWORD\n"
    report = json.loads(shop.run(*DEPLOY, "--dry-run", "-ojson"))
    assert (report["status"], report["services"][0]["addedVariables"]) == ("Planned", ["PASSWORD"])
    hidden = shop.attempt(*DEPLOY, "--dry-run=client", "-oyaml")
    assert "kind: Secret" not in hidden.out and "--show-values" in hidden.err
    assert "aHVudGVyMg==" in shop.run(*DEPLOY, "--dry-run", "client", "-oyaml", "--show-values")
    assert not shop.run("get", "applicationreleases,secrets,deployments", "-oname")


def test_a_detached_release_is_waited_for_later(shop, files):
    write(files, release="sleep 9999")
    first = shop.attempt(*DEPLOY, "--detach", "-m", "First try")
    assert first.code == 0 and "runs its release command" in planned(first.out)["web"]
    write(files)
    second = shop.attempt(*DEPLOY, "-d", "-ojson")
    assert (json.loads(second.out)["number"], second.code) == (None, 0)
    assert "continues in the cluster" in shop.attempt("app", "wait", "--timeout=1ms", "1").err

    shop.run("delete", "job/web-release-1")
    failed = shop.attempt(*advised(shop, first.err), "-ojson")
    report = json.loads(failed.out)
    assert (failed.code, report["status"], report["message"]) == (1, "Failed", "First try")
    assert f"error: {report['error']}" in failed.err
    assert "release 2 has succeeded" in shop.attempt(*advised(shop, second.err)).err
    shop.run("create", "rolebinding", "intern", "--clusterrole=view", "--user=intern")
    assert "release 2 has succeeded" in shop.attempt("--as=intern", "app", "wait").err
    assert "has no release 7" in shop.refused("app", "wait", "7")

    assert planned(shop.run("app", "set", "A=1", "--dry-run")) == {"web": "adds A"}
    assert shop.run("app", "variables", "--show-values") == "PASSWORD=hunter2\n"
    report = json.loads(shop.run("app", "set", "A=1", "-ojson", "--message=Try A"))
    assert (report["number"], report["status"], report["message"]) == (3, "Succeeded", "Try A")
    assert planned(shop.run("app", "undo", "--variables=restore", "--dry-run")) == {
        "web": "removes A"
    }


def test_a_terminal_gets_its_prompt_back_during_the_watch(shop, files):
    write(files, monitor="1h")
    screen, terminal = pty.openpty()
    argv = [sys.executable, "-m", "holdfast.cli.main", *DEPLOY]
    environment = {**shop.environment, "CI": ""}
    with subprocess.Popen(argv, env=environment, stdout=terminal, stderr=terminal) as process:
        os.close(terminal)
        shown = b""
        with open(screen, "rb", buffering=0) as reader, contextlib.suppress(OSError):  # noqa: PTH123
            while data := reader.read(4096):
                shown += data
    assert process.returncode == 0, shown
    assert b"release 1 is live. The cluster goes on watching it.\r\n" in shown
    assert shop.items("applicationreleases")[0]["status"]["phase"] == "Watching"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((*DEPLOY, "-m", "x" * 1025), "at most 1024 bytes"),
        ((*DEPLOY, "--show-values"), "--show-values is for manifests"),
        ((*DEPLOY, "--detach", "-oyaml"), "the only output format is json"),
    ],
)
def test_wrong_flags_are_refused_before_any_work(shared_cluster, arguments, message):
    result = shared_cluster.attempt(*arguments)
    assert result.code == 2 and message in result.err

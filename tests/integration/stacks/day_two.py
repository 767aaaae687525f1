"""The steps of a team's life with Wagtail, and what must hold after each of them (I20).

A step changes the application as the manual describes, and updates what `DayTwo.check` expects.
Any step may follow any other. The checks ask the application itself, through the gateway.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from tests.integration.stacks import programs
from tests.integration.stacks.teams import DEPLOY, MONITOR, StackTeam, TeamCommand
from tests.integration.stacks.visitors import StackBrowser
from tests.support.control_nodes import leader, pid_of
from tests.support.waiting import eventually, until

_MIGRATION = """\
from django.db import migrations

class Migration(migrations.Migration):
    dependencies = {dependencies!r}
    operations = [migrations.RunSQL({statements!r})]
"""
_SETTINGS = 'INSTALLED_APPS += ["witness"]\nROOT_URLCONF = "witness.urls"\n'


def add_witness(folder: Path) -> None:
    """Add the application `witness` to a copy of Wagtail. It still needs its `release.py`."""
    shutil.copytree(Path(__file__).with_name("witness"), folder / "witness")
    (migrations := folder / "witness/migrations").mkdir()
    (migrations / "__init__.py").touch()
    table = "CREATE TABLE witness (kind text, value text, id serial)"
    (migrations / "m0000.py").write_text(_MIGRATION.format(dependencies=[], statements=[table]))
    with (folder / "settings.py").open("a") as settings:
        settings.write(_SETTINGS)


def postpone_task(compose: Path) -> None:
    """Schedule the hourly task for half a day later, because it cannot run beside a manual run."""
    hourly, text = '"0 * * * *"', compose.read_text()
    assert hourly in text
    compose.write_text(text.replace(hourly, f'"0 {(time.gmtime().tm_hour + 12) % 24} * * *"'))


class DayTwo:
    """A deployed Wagtail, and what its team expects of it."""

    def __init__(self, team: StackTeam) -> None:
        self.team = team
        self.numbers = itertools.count(1)
        self.code = 0
        """The number of the code that all processes run. Its `.env` has it as SHOP_CODE."""
        self.column = "kind"
        """The newest column, which the code reads."""
        self.variables: dict[str, str] = {}
        """The other variables of all processes."""
        self.web_variables: dict[str, str] = {}
        self.hosts = {team.host: True}
        """Whether each host that the site ever had is served."""
        self.redirects: list[str] = []
        self.edits: dict[str, Callable[[Any, Any], object]] = {}
        """For each edit, whether the Deployment and the Ingress still have it."""
        self.uploads: dict[str, bytes] = {}
        self.rows: list[int] = []
        """The rows that the site has acknowledged."""
        self.never_served: set[int] = set()
        """The numbers of the code that no visitor may see."""
        self._env = (team.folder / ".env").read_text()
        for command in (["init"], ["add", "--force", ".env"]):  # It then ships with the code.
            subprocess.run(["git", *command], cwd=team.folder, check=True, capture_output=True)
        self._row_numbers = itertools.count()
        add_witness(team.folder)
        postpone_task(team.folder / "compose.yaml")
        self.code = self.write_code()
        team.holdfast(*DEPLOY)
        self.browser = team.browser()
        self.uploads[programs.wagtail(team, self.browser, b"first")] = b"first"

    def write_code(self, fault: str = "", env: str = "", folder: Path | None = None) -> int:
        """Change the code and a variable together, and return the number that both have."""
        number, folder = next(self.numbers), folder or self.team.folder
        code = f"import sys\nNUMBER = {number}\nCOLUMN = {self.column!r}\n{fault}\n"
        (folder / "witness/release.py").write_text(code)
        (folder / ".env").write_text(f"{self._env}SHOP_CODE={number}\n{env}\n")
        return number

    def write_migration(self, *statements: str) -> Path:
        """Add a migration after the existing ones."""
        folder = self.team.folder / "witness/migrations"
        earlier = [("witness", path.stem) for path in sorted(folder.glob("m*.py"))]
        path = folder / f"m{next(self.numbers):04}.py"
        path.write_text(_MIGRATION.format(dependencies=earlier[-1:], statements=list(statements)))
        return path

    def expect_release(self, number: int) -> None:
        """Expect this code from now on. Its release command must have run exactly once."""
        self.code = number
        assert [row["code"] for row in self.stored("migrate")].count(number) == 1

    def stored(self, kind: str) -> list[Any]:
        """Return the rows of a kind, oldest first."""
        return self.browser.visit(f"/witness/rows/{kind}").json()

    def read(self, visitor: StackBrowser) -> None:
        """A steady visit, which must never meet the code of one release with another's variable."""
        web = visitor.visit("/witness/web").json()
        assert web["variables"]["SHOP_CODE"] == str(web["code"]), web
        assert web["code"] not in self.never_served, web

    def write(self, visitor: StackBrowser) -> None:
        """A steady visit, which adds a row."""
        visitor.visit("/witness/rows/visit", "POST", json=(number := next(self._row_numbers)))
        self.rows.append(number)

    def check(self) -> None:
        """Check that nothing is gone, and that all processes run the expected release."""
        team, browser, key = self.team, self.browser, f"check-{next(self.numbers)}"
        team.wait_for_old_pods()
        variables = self.variables | {"SHOP_CODE": str(self.code)}
        expected = {"code": self.code, "variables": variables}
        web = expected | {"variables": variables | self.web_variables}
        for host, is_served in self.hosts.items():
            url = f"https://{host}/witness/web"
            if is_served:
                assert browser.visit(url).json() == web, host
            else:
                assert (
                    browser.get(f"https://{team.host}", headers={"Host": host}).status_code == 404
                )
        for host in self.redirects:
            assert browser.visit(f"https://{host}/search/").url == f"https://{team.host}/search/"

        browser.visit(f"/witness/worker/{key}", "POST")
        runs = len(self.stored("publish_scheduled"))
        team.holdfast("app", "run-task", "publish")
        task = until(lambda: self.stored("publish_scheduled")[runs:], "the task has run")
        assert task[-1] == expected, "the scheduled task"
        assert until(lambda: self.stored(key), "the worker has run") == [expected], "the worker"

        acknowledged, stored = set(self.rows), self.stored("visit")
        assert not acknowledged - set(stored) and len(stored) == len(set(stored))
        content = os.urandom(4096).hex().encode()
        self.uploads[programs.wagtail_document(browser, key, content)] = content
        for path, content in self.uploads.items():
            assert browser.visit(path).content == content, path
        objects = team.get("deployment/web", "ingress/web")["items"]
        assert not [name for name, remains in self.edits.items() if not remains(*objects)], objects


STEPS: dict[str, Callable[[DayTwo], None]] = {}


def _step(function: Callable[[DayTwo], None]) -> Callable[[DayTwo], None]:
    STEPS[function.__name__] = function
    return function


# Releases


@_step
def release(site: DayTwo) -> None:
    number = site.write_code()
    site.team.holdfast(*DEPLOY)
    site.expect_release(number)


@_step
def migration(site: DayTwo) -> None:
    site.column = f"column_{next(site.numbers)}"
    site.write_migration(f"ALTER TABLE witness ADD {site.column} text")
    release(site)


@_step
def undo(site: DayTwo) -> None:
    before = site.code
    migration(site)
    site.team.holdfast("app", "undo")
    site.code = before


def _fail(site: DayTwo, cause: str, fault: str = "") -> str:
    """Deploy a release that must serve nobody, and return the output, which must have the cause."""
    site.never_served.add(site.write_code(fault))
    output = site.team.holdfast(*DEPLOY, exit_code=1).output
    assert cause in output
    return output


@_step
def crash_at_import(site: DayTwo) -> None:
    """Gunicorn opens its port before it imports the application."""
    _fail(site, "No module named 'mistyped'", "if 'gunicorn' in sys.modules: import mistyped")


@_step
def wrong_variable(site: DayTwo) -> None:
    """Django starts, and answers every request with 400 until the time is up."""
    annotate = "annotate", "--overwrite", "deployment/web"
    site.team.holdfast(*annotate, "holdfast.dev/progress-deadline=40s")
    site.never_served.add(site.write_code(env="ALLOWED_HOSTS=mistyped.example"))
    output = site.team.holdfast("deploy", "-f", "compose.yaml", exit_code=1).output
    assert "was rolled back" in output and "status 400" in output
    site.team.holdfast(*annotate, "holdfast.dev/progress-deadline=15m")


@_step
def bad_migration(site: DayTwo) -> None:
    path = site.write_migration("DELETE FROM witness", "ALTER TABLE mistyped ADD price int")
    output = _fail(site, 'relation "mistyped" does not exist')
    assert "the release command failed: container web ended with exit code 1" in output
    path.unlink()


@_step
def crashing_worker(site: DayTwo) -> None:
    """Nothing shows that a worker has started, so the window must outlast its start."""
    compose = site.team.folder / "compose.yaml"
    text = compose.read_text()
    compose.write_text(text.replace(f"monitor: {MONITOR}", "monitor: 2m"))
    site.write_code("if 'db_worker' in sys.argv: import mistyped")
    assert "No module named 'mistyped'" in site.team.holdfast(*DEPLOY, exit_code=1).output
    compose.write_text(text)


# Accidents


@contextlib.contextmanager
def _submitted(site: DayTwo) -> Iterator[TeamCommand]:
    """Start a deploy, and enter the block once the cluster has its release."""

    def releases() -> set[str]:
        listed = site.team.get("applicationreleases")["items"]
        return {each["metadata"]["name"] for each in listed if each.get("status", {}).get("number")}

    before = releases()
    with site.team.started(*DEPLOY) as command:
        until(lambda: " pushed " in command.output or not command.is_running, "a push", 600)
        until(lambda: releases() - before, "the release is submitted")
        assert command.is_running, command.output
        yield command


def _wait_for_outcome(site: DayTwo, expected: str) -> None:
    """Wait until the cluster has finished the newest release by itself."""

    def status() -> str:
        return site.team.holdfast("app", "releases").output.splitlines()[-1].split()[1]

    finished = ("Succeeded", "Failed", "Superseded")
    assert eventually(status, finished.__contains__, "the release has ended", 300, 3) == expected


@_step
def killed_client(site: DayTwo) -> None:
    number = site.write_code()
    with _submitted(site) as command:
        command.kill()
    _wait_for_outcome(site, "Succeeded")
    site.expect_release(number)


@_step
def killed_client_of_bad_release(site: DayTwo) -> None:
    site.never_served.add(site.write_code("if 'gunicorn' in sys.modules: import mistyped"))
    with _submitted(site) as command:
        command.kill()
    _wait_for_outcome(site, "Failed")


@_step
def killed_leader(site: DayTwo) -> None:
    """One leader dies at the start of the release, and the next after its release command."""
    number, lab = site.write_code(), site.team.lab
    with _submitted(site) as command:
        os.kill(pid_of(lab, leader(lab)), signal.SIGKILL)
        until(lambda: site.stored("migrate")[-1]["code"] == number, "the migration has run", 300)
        os.kill(pid_of(lab, leader(lab)), signal.SIGKILL)
        assert command.wait() == 0, command.output
    site.expect_release(number)


@_step
def two_deploys(site: DayTwo) -> None:
    team = site.team
    clone = team.folder.parent / f"clone-{next(site.numbers)}" / team.folder.name
    shutil.copytree(team.folder, clone)
    numbers = site.write_code(), site.write_code(folder=clone)
    with team.started(*DEPLOY) as ours, team.started(*DEPLOY, folder=clone) as theirs:
        exit_codes = dict(zip(numbers, (ours.wait(), theirs.wait()), strict=True))
    team.wait_for_old_pods()
    served = site.browser.visit("/witness/web").json()["code"]
    assert exit_codes.get(served) == 0, (served, exit_codes)
    site.expect_release(served)


# Variables and hosts


@_step
def set_variables(site: DayTwo) -> None:
    value = f'two "lines"\nand $(SHOP_CODE) = {next(site.numbers)}'
    site.team.holdfast("app", "set", f"SHOP_BANNER={value}", "SHOP_SALE=on")
    site.team.holdfast("app", "unset", "SHOP_SALE")
    site.variables["SHOP_BANNER"] = value


@_step
def set_wrong_variable(site: DayTwo) -> None:
    wrong = "DJANGO_SETTINGS_MODULE=mistyped", "SHOP_REJECTED=yes"
    assert "No module named" in site.team.holdfast("app", "set", *wrong, exit_code=1).output


@_step
def undo_variable(site: DayTwo) -> None:
    site.team.holdfast("app", "set", "SHOP_UNDONE=yes")
    site.team.holdfast("app", "undo")


def _wait_for_host(site: DayTwo, host: str) -> None:
    """Only `edit` returns before the host has its certificate."""

    def answers() -> bool:
        with contextlib.suppress(OSError):
            return site.browser.get(f"https://{host}/witness/web").ok
        return False

    until(answers, f"{host} is served")


@_step
def add_hosts(site: DayTwo) -> None:
    host = f"added-{next(site.numbers)}.example.com"
    site.team.holdfast("app", "host", "add", host)
    site.team.holdfast("app", "host", "add", f"www.{host}", "--redirect")
    site.hosts[host] = True
    site.redirects.append(f"www.{host}")


@_step
def remove_host(site: DayTwo) -> None:
    host = f"removed-{next(site.numbers)}.example.com"
    site.team.holdfast("app", "host", "add", host)
    site.browser.visit(f"https://{host}/")
    site.team.holdfast("app", "host", "remove", host)
    site.hosts[host] = False


# Edits of the objects


def _pod(deployment: Any) -> Any:
    return deployment["spec"]["template"]["spec"]


def _container(deployment: Any, name: str = "web") -> Any:
    return next((each for each in _pod(deployment)["containers"] if each["name"] == name), {})


def _roll(site: DayTwo, *arguments: str) -> None:
    site.team.holdfast(*arguments)
    site.team.holdfast("rollout", "status", "deployment/web")


def _patch_pod(site: DayTwo, pod: Any) -> None:
    _roll(site, "patch", "deployment/web", "-p", json.dumps({"spec": {"template": {"spec": pod}}}))


@_step
def edit_host(site: DayTwo) -> None:
    host, editor = f"edited-{next(site.numbers)}.example.com", Path(__file__).with_name("editor.py")
    site.team.holdfast("edit", "ingress", "web", EDITOR=f"{sys.executable} {editor} {host}")
    _wait_for_host(site, host)
    site.hosts[host] = True


@_step
def patch_volume(site: DayTwo) -> None:
    team, name = site.team, f"exports-{next(site.numbers)}"
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
    (manifest := team.folder.parent / "claim.json").write_text(json.dumps(claim | {"spec": spec}))
    team.holdfast("apply", "-f", str(manifest))
    container = {"name": "web", "volumeMounts": [{"name": name, "mountPath": f"/{name}"}]}
    volume = {"name": name, "persistentVolumeClaim": {"claimName": name}}
    _patch_pod(site, {"containers": [container], "volumes": [volume]})
    shell = "exec", "deployment/web", "--container=web", "--", "sh", "-c"
    team.holdfast(*shell, f"echo kept >/{name}/file")
    site.edits[name] = lambda *_: team.holdfast(*shell, f"cat /{name}/file").output == "kept\n"


@_step
def patch_sidecar(site: DayTwo) -> None:
    command = ["sh", "-c", "trap exit TERM; sleep 86400 & wait"]
    _patch_pod(site, {"containers": [{"name": "side", "image": "postgres:18", "command": command}]})
    site.edits["sidecar"] = lambda web, _: _container(web, "side").get("command") == command


@_step
def patch_secret(site: DayTwo) -> None:
    value = str(next(site.numbers))
    patch = json.dumps({"stringData": {"SHOP_PATCHED": value}})
    site.team.holdfast("patch", "secret/web-env", "-p", patch)
    _roll(site, "rollout", "restart", "deployment/web")
    site.web_variables["SHOP_PATCHED"] = value


@_step
def set_env_and_resources(site: DayTwo) -> None:
    value, web = str(next(site.numbers)), ("deployment/web", "--containers=web")
    site.team.holdfast("set", "env", *web, f"SHOP_EDITED={value}")
    _roll(site, "set", "resources", *web, "--limits=memory=1Gi")
    site.web_variables["SHOP_EDITED"] = value
    site.edits["limit"] = lambda web, _: _container(web)["resources"]["limits"]["memory"] == "1Gi"


@_step
def scale_and_annotate(site: DayTwo) -> None:
    key, strategy = "holdfast.dev/compression", {"rollingUpdate": {"maxSurge": 2}}
    site.team.holdfast("annotate", "--overwrite", "ingress/web", f"{key}=false")
    site.team.holdfast("label", "--overwrite", "deployment/web", "team=red")
    site.team.holdfast(
        "patch", "deployment/web", "-p", json.dumps({"spec": {"strategy": strategy}})
    )
    _roll(site, "scale", "deployment/web", "--replicas=2")
    site.edits |= {
        "annotation": lambda _, ingress: ingress["metadata"]["annotations"].get(key) == "false",
        "label": lambda web, _: web["metadata"]["labels"].get("team") == "red",
        "strategy": lambda web, _: web["spec"]["strategy"]["rollingUpdate"]["maxSurge"] == 2,
        "replicas": lambda web, _: web["spec"]["replicas"] == 2,
    }

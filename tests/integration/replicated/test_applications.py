"""A team replicates its application with one command, deploys it again, and takes that back."""

from __future__ import annotations

import json
import signal
import subprocess

import pytest

from tests.machines.light import storage_pools
from tests.support.cluster import HOLDFAST, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

PROJECT = """
name: shop
x-code: &code
  image: localhost/holdfast-demo:1
  command: sleep 9999
  restart: always
  stop_grace_period: 1s
  deploy: {update_config: {monitor: 1s}}
  x-holdfast: {role: code}
services:
  web: {<<: *code, volumes: [uploads:/uploads], deploy: {replicas: 2, update_config: {monitor: 1s}}}
  worker: {<<: *code, volumes: [uploads:/uploads, queue:/queue]}
  clock: {<<: *code, volumes: [queue:/queue]}
  db: {<<: *code, volumes: [db:/data], x-holdfast: {role: data}}
volumes: {uploads: , queue: , db: , logs: }
"""
FILES = {"web": "/uploads/photo", "clock": "/queue/jobs.sqlite", "db": "/data/rows"}


class Team:
    def __init__(self, lab, folder):
        self.lab, self.file, kubeconfig = lab, folder / "compose.yaml", folder / "kubeconfig"
        lab.holdfast("user", "add", "ada", "-n", "team", f"--file={kubeconfig}")
        self.command = "env", f"KUBECONFIG={kubeconfig}", HOLDFAST

    def attempt(self, *arguments):
        result = self.lab.attempt(*self.command, *arguments, timeout_s=storage_pools.WAIT_S)
        print(f"$ holdfast {' '.join(arguments)}\n{result.stdout}{result.stderr}")  # noqa: T201
        return result.returncode, result.stdout + result.stderr

    def run(self, *arguments):
        code, output = self.attempt(*arguments)
        assert code == 0, output
        return output

    def deploy(self, text):
        self.file.write_text(text)
        return self.run("deploy", "-f", str(self.file))

    def status(self, part):
        return {e["name"]: e for e in json.loads(self.run("app", "status", "-o", "json"))[part]}

    def claims(self):
        listed = json.loads(self.lab.holdfast("get", "pvc", "-n", "team", "-o", "json"))["items"]
        specs = {each["metadata"]["name"]: each["spec"] for each in listed}
        return {name: (s["storageClassName"], *s["accessModes"]) for name, s in specs.items()}

    def assert_files(self):
        for service, path in FILES.items():
            assert self.run("app", "exec", service, "cat", path).startswith(path)


def test_an_application_is_replicated_deployed_and_taken_back(tmp_path):
    with cluster() as lab:
        flags = "--detach", "--nodes", "3", "--control", "3"
        lab.run(HOLDFAST, "up", *flags, timeout_s=storage_pools.WAIT_S)
        try:
            _follow(Team(lab, tmp_path))
        finally:
            lab.attempt(HOLDFAST, "down", "--purge", timeout_s=storage_pools.WAIT_S)


def _follow(team):
    assert "because of its volume shop-uploads" in team.deploy(PROJECT)
    assert len({each["machine"] for each in team.status("volumes").values()}) == 1
    assert "clock, db, web and worker are down until it returns" in team.run("app", "status")
    for service, path in FILES.items():
        team.run("app", "exec", service, "sh", "-c", f"echo {path} >{path}")
    before = team.claims()
    code, output = team.attempt("app", "replicate", "--yes")
    assert code == 1 and "holdfast storage enable" in output

    storage_pools.enable(team.lab)
    assert "has an SQLite database" in team.run("app", "replicate", "--dry-run")
    assert team.attempt("app", "replicate")[0] == 2 and team.claims() == before
    argv = *team.lab.home.entering, *team.command, "app", "replicate", "--yes"
    with subprocess.Popen(argv, env=team.lab.environment) as first:
        until(lambda: "shop-" in team.lab.holdfast("get", "volumemoves", "-A"), "a move", 120)
        first.send_signal(signal.SIGKILL)
    assert "until it returns" not in team.run("app", "replicate", "--yes")
    exclusive, shared = ("replicated", "ReadWriteOnce"), ("replicated", "ReadWriteMany")
    pooled = {"shop-db": exclusive, "shop-queue": exclusive, "shop-uploads": shared}
    assert team.claims() == pooled
    team.assert_files()

    assert "warning" not in team.deploy(PROJECT).lower()
    changed = PROJECT.replace("9999", "9998").replace("[db:/data]", "[db:/data, logs:/logs]")
    team.deploy(changed)
    services = team.status("services")
    assert len(services["web"]["machines"]) == 2
    assert services["worker"]["machines"] == services["clock"]["machines"]
    assert team.claims() == pooled | {"shop-logs": exclusive}

    team.run("app", "replicate", "--undo", "--yes")
    assert team.claims() == before | {"shop-logs": before["shop-db"]}
    (home,) = {each["machine"] for each in team.status("volumes").values()}
    assert {name for e in team.status("services").values() for name in e["machines"]} == {home}
    assert "warning" not in team.deploy(changed).lower()
    team.assert_files()

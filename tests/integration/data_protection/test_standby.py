"""A standby follows another cluster's backups and takes over, with real containers and restic."""

import json
import os
import signal

import pytest

from tests.integration.data_protection.test_restore import APPLICATION, WAIT_S, get, run
from tests.machines.light.clusters import HOLDFAST, cluster
from tests.machines.light.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

FROZEN = (
    "{apiVersion: v1, kind: ConfigMap, metadata: {name: frozen}, immutable: true, data: {v: %s}}"
)


def back_up(lab, name):
    lab.holdfast("exec", "db-0", "-n", "shop", "--", "sh", "-c", f"echo {name} > /data/rows")
    run(lab, f"backup create {name}")


def names(lab, resources):
    return {item["metadata"]["name"] for item in get(lab, resources)["items"]}


def wait_for_backup(lab, name):
    def is_restored():
        return get(lab, "standby/main")["status"].get("backup", {}).get("name") == name

    until(is_restored, f"the standby has restored {name}", WAIT_S)


def set_sync_period(lab, seconds):
    patch = json.dumps({"spec": {"syncPeriodSeconds": seconds}})
    lab.holdfast("patch", "backuprepository/vault", "-p", patch)

    def is_listed():
        repository = get(lab, "backuprepository/vault")
        return repository["status"]["observedGeneration"] == repository["metadata"]["generation"]

    until(is_listed, "the repository has been listed", WAIT_S)


def restart_leader(lab):
    (control,) = lab.pids("holdfast.control")
    os.kill(control, signal.SIGKILL)
    until(lambda: not lab.attempt(HOLDFAST, "get", "nodes").returncode, "a restart", WAIT_S)


def rows(lab):
    until(lambda: lab.attempt(HOLDFAST, "logs", "db-0", "-n", "shop").stdout, "a start", WAIT_S)
    return run(lab, "exec db-0 -n shop -- cat /data/rows").strip()


@pytest.mark.parametrize("repository_survives", [True, False])
def test_a_standby_follows_and_takes_over(tmp_path, repository_survives):
    repository, password = tmp_path / "repository", tmp_path / "password"
    repository.mkdir()
    password.write_text("correct horse")
    with cluster() as primary, cluster() as standby:
        run(primary, "up --detach")
        run(standby, "up --detach")
        run(primary, "create namespace shop")
        run(primary, "apply -n shop -f -", f"{APPLICATION}---\n{FROZEN % 'one'}")
        run(primary, "create configmap obsolete -n shop")
        run(primary, f"rollout status statefulset/db -n shop --timeout {WAIT_S}s")
        run(primary, f"backup repository add main {repository} --password-file {password}")
        back_up(primary, "first")

        flags = f"--from {repository} --password-file {password} --repository vault"
        output = run(standby, f"standby start {flags}")
        assert "holds the backup first" in output, output
        assert "Warning" not in output, output
        run(standby, "create configmap local -n shop")

        primary.holdfast("patch", "cm/settings", "-n", "shop", "-p", '{"data":{"color":"blue"}}')
        run(primary, "delete configmap obsolete frozen -n shop")
        run(primary, "apply -n shop -f -", FROZEN % "two")
        back_up(primary, "second")
        set_sync_period(standby, 86400)
        wait_for_backup(standby, "second")
        assert names(standby, "configmaps") - {"kube-root-ca.crt"} == {
            "settings",
            "frozen",
            "local",
        }
        assert get(standby, "configmap/settings")["data"] == {"color": "blue"}
        assert get(standby, "configmap/frozen")["data"] == {"v": "two"}
        assert not names(standby, "pods,jobs,statefulsets,shops")
        assert "holds the backup second" in standby.attempt(HOLDFAST, "why", "standby/main").stdout

        back_up(primary, "third")
        if not repository_survives:
            repository.rename(tmp_path / "lost")
        run(standby, "standby promote --yes --no-wait")
        restart_leader(standby)
        output = run(standby, "standby promote")
        promoted = "third" if repository_survives else "second"
        assert f"was promoted with the backup {promoted}" in output, output
        assert ("may not be the newest" in output) != repository_survives, output
        assert rows(standby) == promoted
        assert names(standby, "pods,shops") == {"db-0", "main"}
        if not repository_survives:
            return

        back_up(primary, "fourth")
        run(standby, "standby stop")
        assert "keeps its own data" in standby.refused("standby", "start", "--repository", "vault")
        assert rows(standby) == "third"

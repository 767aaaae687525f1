"""A standby follows another cluster's backups and takes over, with real containers and restic."""

import json
import os
import signal

import pytest

from tests.integration.data_protection.applications import APPLICATION, IMAGE, WAIT_S, get, run
from tests.support.cluster import HOLDFAST, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

FROZEN = (
    "{apiVersion: v1, kind: ConfigMap, metadata: {name: frozen}, immutable: true, data: {v: %s}}"
)
FILES = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
READER = f"""
apiVersion: v1
kind: Pod
metadata: {{name: reader}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: main
      image: {IMAGE}
      command: [sleep, "9999"]
      volumeMounts: [{{name: files, mountPath: /files}}]
  volumes: [{{name: files, persistentVolumeClaim: {{claimName: files}}}}]
"""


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


def follow_two_backups(primary, standby, flags):
    run(primary, "create namespace shop")
    run(primary, "apply -n shop -f -", "\n---\n".join((APPLICATION, FROZEN % "one", FILES, READER)))
    run(primary, "create configmap obsolete -n shop")
    run(primary, f"rollout status statefulset/db -n shop --timeout {WAIT_S}s")
    wait_for_reader(primary)
    run(primary, f"backup repository add main {flags}")
    back_up(primary, "first")

    output = run(standby, f"standby start --repository vault --from {flags}")
    assert "holds the backup first" in output, output
    assert "Warning" not in output, output
    run(standby, "create configmap local -n shop")

    primary.holdfast("patch", "cm/settings", "-n", "shop", "-p", '{"data":{"color":"blue"}}')
    run(primary, "delete configmap obsolete frozen -n shop")
    run(primary, "apply -n shop -f -", FROZEN % "two")
    back_up(primary, "second")
    set_sync_period(standby, 86400)  # Only a promotion will notice the next backup.
    wait_for_backup(standby, "second")
    assert names(standby, "configmaps") - {"kube-root-ca.crt"} == {"settings", "frozen", "local"}
    assert get(standby, "configmap/settings")["data"] == {"color": "blue"}
    assert get(standby, "configmap/frozen")["data"] == {"v": "two"}
    assert not names(standby, "pods,jobs,statefulsets,shops")
    assert "holds the backup second" in standby.attempt(HOLDFAST, "why", "standby/main").stdout
    assert "holds the backup second" in standby.attempt(HOLDFAST, "check").stdout


def wait_for_reader(lab):
    until(lambda: get(lab, "pod/reader")["status"]["phase"] == "Running", "the reader", WAIT_S)


def promote_through_a_restart(lab):
    run(lab, "standby promote --yes --no-wait")
    restart_leader(lab)
    return run(lab, "standby promote")


@pytest.mark.parametrize("case", ["repository-answers", "repository-lost", "mixed-volumes"])
def test_a_standby_follows_and_takes_over(tmp_path, case):
    repository, password = tmp_path / "repository", tmp_path / "password"
    repository.mkdir()
    password.write_text("correct horse")
    with cluster() as primary, cluster() as standby:
        run(primary, "up --detach")
        run(standby, "up --detach")
        follow_two_backups(primary, standby, f"{repository} --password-file {password}")
        back_up(primary, "third")
        if case == "repository-answers":
            output = promote_through_a_restart(standby)
            assert "was promoted with the backup third" in output, output
            assert "Warning" not in output, output
            assert rows(standby) == "third"
            back_up(primary, "fourth")
            run(standby, "standby stop")
            error = standby.refused("standby", "start", "--repository", "vault")
            assert "keeps its own data" in error
            assert rows(standby) == "third"
        elif case == "repository-lost":
            repository.rename(tmp_path / "lost")
            output = promote_through_a_restart(standby)
            assert "second may not be the newest backup" in output, output
            assert rows(standby) == "second"
        else:
            run(standby, "apply -n shop -f -", READER)  # Its volume cannot be replaced.
            wait_for_reader(standby)
            run(standby, "standby promote --yes --no-wait")
            until(
                lambda: standby.attempt(HOLDFAST, "standby", "status").returncode, "a block", WAIT_S
            )
            # An interrupted attempt leaves it open whether the files were replaced.
            mixture = "of the backup third, but claim shop/files has the data of"
            assert mixture in standby.refused("standby", "promote")
            assert not names(standby, "statefulsets")
            assert mixture in run(standby, "standby promote --yes --force")
            assert rows(standby) == "third"
        assert names(standby, "pods,shops") == {"db-0", "reader", "main"}

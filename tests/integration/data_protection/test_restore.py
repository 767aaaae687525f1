"""`holdfast restore` with real containers and a real restic, in the same and in a new cluster."""

import json
import os
import signal

import pytest

from tests.integration.data_protection.applications import APPLICATION, WAIT_S, get, run
from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

ANN_MAY_EDIT = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ann}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: User, name: ann}]
"""
STATIC_VOLUME = """
apiVersion: v1
kind: PersistentVolume
metadata: {{name: disk}}
spec:
  storageClassName: manual
  capacity: {{storage: 1Gi}}
  accessModes: [ReadWriteOnce]
  hostPath: {{path: {path}}}
"""


def assert_application_is_back(lab, namespace):
    def output():
        return lab.attempt(HOLDFAST, "logs", "db-0", "-n", namespace).stdout

    until(output, "the database has started", WAIT_S)
    assert output() == "found: 42\n"
    assert [pod["metadata"]["name"] for pod in get(lab, "pods", namespace)["items"]] == ["db-0"]
    (owner,) = get(lab, "configmap/settings", namespace)["metadata"]["ownerReferences"]
    assert owner["uid"] == get(lab, "shop/main", namespace)["metadata"]["uid"]


def back_up_application(lab, repository_flags):
    run(lab, "create namespace shop")
    run(lab, "apply -n shop -f -", APPLICATION)
    owner = {"apiVersion": "example.com/v1", "kind": "Shop", "name": "main"}
    owner["uid"] = get(lab, "shop/main")["metadata"]["uid"]
    patch = json.dumps({"metadata": {"ownerReferences": [owner]}})
    lab.holdfast("patch", "configmap/settings", "-n", "shop", "-p", patch)
    run(lab, f"rollout status statefulset/db -n shop --timeout {WAIT_S}s")
    lab.holdfast("exec", "db-0", "-n", "shop", "--", "sh", "-c", "echo 42 > /data/rows")
    run(lab, f"backup repository add main {repository_flags}")
    run(lab, "backup create first")


def restore_in_the_same_cluster(lab, disk):
    assert "add --yes" in lab.refused("restore", "first", "-n", "shop", "--to-namespace", "copy")
    run(lab, "restore first -n shop --to-namespace copy --yes")
    assert_application_is_back(lab, "copy")

    lab.holdfast("patch", "configmap/settings", "-n", "shop", "-p", '{"data":{"color":"blue"}}')
    assert "configmaps shop/settings" in lab.refused("restore", "first", "-n", "shop", "--yes")
    assert get(lab, "configmap/settings")["data"] == {"color": "blue"}
    assert "Wrote 1 of 1 objects" in run(lab, "restore first -n shop --overwrite --yes")
    assert get(lab, "configmap/settings")["data"] == {"color": "red"}

    one_claim = "restore first -n shop --claim data-db-0 --yes"
    assert "--replace-data" in lab.refused(*one_claim.split())
    lab.holdfast("exec", "db-0", "-n", "shop", "--", "sh", "-c", "echo 43 > /data/rows")
    run(lab, f"{one_claim} --replace-data")
    run(lab, f"rollout status statefulset/db -n shop --timeout {WAIT_S}s")
    assert run(lab, "exec db-0 -n shop -- cat /data/rows") == "42\n"
    disk.mkdir()
    run(lab, "apply -f -", STATIC_VOLUME.format(path=disk))
    run(lab, f"{one_claim} --to-claim old --storage-class standard=manual")
    assert {path.name: path.read_text() for path in disk.iterdir()} == {"rows": "42\n"}
    assert get(lab, "pvc/old")["spec"]["volumeName"] == "disk"
    until(lambda: not get(lab, "pods,pvc", "kube-system")["items"], "the helpers are gone", WAIT_S)

    run(lab, "create namespace team")
    run(lab, "apply -n team -f -", ANN_MAY_EDIT)
    as_tenant = "restore first -n shop --to-namespace team --yes --as ann"
    assert "not found" in lab.refused(*as_tenant.split())
    run(lab, "apply -n shop -f -", ANN_MAY_EDIT)
    assert "you may not write its status" in run(lab, as_tenant)
    assert get(lab, "pvc/data-db-0", "team")["status"]["phase"] == "Bound"


def test_an_application_comes_back_with_its_data(tmp_path):
    repository, password, wrong = tmp_path / "repository", tmp_path / "password", tmp_path / "wrong"
    repository.mkdir()
    password.write_text("correct horse")
    wrong.write_text("battery staple")
    with cluster() as lab:
        run(lab, "up --detach")
        back_up_application(lab, f"{repository} --password-file {password}")
        service = get(lab, "service/db")["spec"]
        restore_in_the_same_cluster(lab, tmp_path / "disk")
    with cluster() as lab:
        run(lab, "up --detach")
        command = f"restore --from {repository} --yes --password-file"
        assert "password" in lab.refused(*command.split(), str(wrong))
        assert not get(lab, "backuprepositories")["items"]
        plan = run(lab, f"{command} {password} --no-wait")
        assert "Fill with data:\n  shop/data-db-0 (3B)" in plan, plan
        (control,) = lab.pids("holdfast.control")
        os.kill(control, signal.SIGKILL)
        until(lambda: not lab.attempt(HOLDFAST, "get", "nodes").returncode, "a restart", WAIT_S)
        assert "Wrote 0 of 0 objects" in run(lab, f"{command} {password}")
        assert_application_is_back(lab, "shop")
        assert get(lab, "service/db")["spec"] == service


def test_a_restored_pod_waits_for_the_layers_of_its_image(tmp_path):
    archive = public_images.archive("busybox:1.37")
    (password := tmp_path / "password").write_text("correct horse")
    with cluster() as lab:
        run(lab, "up --detach")
        run(lab, "create namespace shop")
        run(lab, f"image push {archive} box:1 -n shop")
        run(lab, "run box -n shop --image holdfast.internal/box:1 -- sleep 9999")
        run(lab, f"backup repository add main {tmp_path / 'repository'} --password-file {password}")
        run(lab, "backup create first -n shop")
        run(lab, "restore first -n shop --to-namespace copy --no-wait --yes")
        run(lab, f"wait pod/box -n copy --for=condition=Ready --timeout={WAIT_S}s")
        events = get(lab, "events", "copy")["items"]
        assert [event["message"] for event in events if event["type"] == "Warning"] == []

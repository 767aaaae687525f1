"""An undo or a prune deletes neither data nor what a rollback needs (I14)."""

from __future__ import annotations

import itertools
import json

import pytest

from tests.cli import objects
from tests.cli.commands.waited_objects import CLAIM, FAILING_JOB, NAMESPACE, apply, exists, web
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(180)
_numbers = itertools.count()

KEPT = objects.config("kept")
PRUNE = "--prune --applyset=app"
BOUND_CLAIM = CLAIM.replace("spec: {", "spec: {volumeName: disk, ")
SNAPSHOT = """apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: before}
spec: {source: {persistentVolumeClaimName: data}}
"""
CRD = """apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ledgers.example.com, annotations: {holdfast.dev/holds-data: "true"}}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: ledgers, kind: Ledger}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""
ANN_MAY_EDIT = """apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: ann}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: User, name: ann}]
"""
LEDGER = "{apiVersion: example.com/v1, kind: Ledger, metadata: {name: main}}\n"


@pytest.fixture
def lab(shared_cluster: HollowCluster) -> HollowCluster:
    return shared_cluster.inside(f"safeguards-{next(_numbers)}")


def test_atomic_keeps_a_snapshot(lab: HollowCluster) -> None:
    result = apply(lab, "--atomic", SNAPSHOT, FAILING_JOB)
    assert "/before was not deleted: it holds data" in result.err
    assert exists(lab, "volumesnapshot/before") and not exists(lab, "job/migrate")


@pytest.mark.parametrize("flags", [PRUNE, "--prune --all", f"{PRUNE} --as=ann"])
def test_data_is_pruned_only_on_request(lab: HollowCluster, flags: str) -> None:
    lab.run("create", "-f-", stdin=ANN_MAY_EDIT)
    result = apply(lab, flags, KEPT, SNAPSHOT, BOUND_CLAIM)
    assert result.code == 0, result.err
    result = apply(lab, flags, KEPT)
    assert (result.code, result.lines) == (0, ["configmap/kept unchanged"])
    assert result.err.count("is not pruned") == 2
    assert apply(lab, f"{flags} --prune-data", KEPT).out.count(" pruned") == 2


def test_a_crd_declares_that_its_objects_hold_data(lab: HollowCluster) -> None:
    assert apply(lab, PRUNE, KEPT, CRD, LEDGER).code == 0
    try:
        assert lab.attempt("diff", "-f-", *PRUNE.split(), stdin=KEPT).code == 0
        assert "2 pruned" in lab.run("plan", "-f-", *PRUNE.split(), "--prune-data", stdin=KEPT)
        result = apply(lab, PRUNE, KEPT)
        assert "ledger.example.com/main is not pruned: it holds data" in result.err
        assert "deleting it would delete ledger.example.com/main" in result.err
    finally:
        lab.attempt("delete", "crd/ledgers.example.com")


def test_prune_keeps_the_namespace_and_the_owner_of_data(lab: HollowCluster) -> None:
    other = f"{lab.namespace}-other"
    assert apply(lab, PRUNE, KEPT, NAMESPACE.format(other), objects.config("owner")).code == 0
    for namespace in (lab.namespace, other):
        assert apply(lab, f"-n {namespace}", BOUND_CLAIM).code == 0
    uid = lab.get("cm/owner")["metadata"]["uid"]
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
    lab.run("patch", "pvc/data", "-p", json.dumps({"metadata": {"ownerReferences": [owner]}}))
    result = apply(lab, PRUNE, KEPT)
    assert result.lines == ["configmap/kept unchanged"]
    assert result.err.count("would delete persistentvolumeclaim/data") == 2


@pytest.mark.parametrize(
    ("kind", "flags"),
    [("Deployment", PRUNE), ("StatefulSet", PRUNE), ("DaemonSet", "--prune --all")],
)
def test_prune_keeps_what_a_revision_needs_while_it_exists(
    lab: HollowCluster, kind: str, flags: str
) -> None:
    def release(name: str) -> str:
        reader = web(kind=kind) + f"        envFrom: [{{configMapRef: {{name: {name}}}}}]\n"
        result = apply(lab, f"{flags} --wait", objects.config(name), reader)
        assert result.code == 0, result.err
        return result.out + result.err

    release("first")
    (revision,) = lab.run("get", "replicasets,controllerrevisions", "-o", "name").split()
    assert f"first is not pruned: a revision of {kind.lower()}/web needs it" in release("second")
    lab.run("delete", revision)
    assert "configmap/first pruned" in release("second")
    assert "configmap/second pruned" in apply(lab, flags, KEPT).out

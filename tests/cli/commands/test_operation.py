"""Test `operation`, and how Operations are authorized, admitted and audited, on hollow nodes.

A hollow node rejects every Operation, so a result that names it proves that the request was sent.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.manifests import BINDING
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(180)

AUDIT_POLICY = """apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{level: Metadata, resources: [{group: "", resources: [pods/exec]}]}]
"""
RESTART = """apiVersion: holdfast.dev/v1
kind: Operation
metadata: {name: restart}
spec: {selector: {matchLabels: {app: web}}, restart: true}
"""
BLIND = """apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: blind}
rules: [{apiGroups: [apps], resources: [deployments], verbs: [get]}]
"""
NO_REBOOT = """apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-reboot}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CONNECT], resources: [pods/exec]}
  validations:
  - expression: "request.userInfo.username != 'editor' || object.command[0] != 'reboot'"
    message: editors must not reboot
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-reboot}
spec: {policyName: no-reboot, validationActions: [Deny]}
"""
NO_EXEC = """apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: no-exec}
rules: [{apiGroups: [holdfast.dev], resources: ["*"], verbs: ["*"]}]
"""
BUDGET = """apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web}
spec: {minAvailable: 2, selector: {matchLabels: {app: web}}}
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("operations")


@pytest.fixture(scope="module")
def audited(directory: Path) -> Iterator[HollowCluster]:
    """Yield a cluster with an audit log, two pods that must not be disrupted, and two users."""
    (policy := directory / "policy.yaml").write_text(AUDIT_POLICY)
    flags = ("--audit-policy-file", str(policy), "--audit-log-path", str(directory / "audit.log"))
    with hollow_cluster(directory, *flags) as instance:
        text = "---\n".join((objects.SECRET, objects.DEPLOYMENT, NO_REBOOT, BUDGET))
        instance.run("apply", "-f", "-", stdin=text)
        for user, role in (("editor", "edit"), ("viewer", "view")):
            binding = BINDING.format(user=user, kind="ClusterRole", role=role)
            instance.run("apply", "-f", "-", stdin=binding)
        instance.run("rollout", "status", "deployment/web", "--timeout=60s")
        yield instance


def test_a_failure_is_shown_explained_and_audited(audited: HollowCluster, directory: Path) -> None:
    result = audited.attempt(
        "--as=editor", "operation", "run", "deployment/web", "--name=hi", "--", "echo", "-n", "hi"
    )
    assert result.code == 1
    assert "cannot run Operations, because it is hollow" in result.out
    assert result.err == 'error: operation "hi" did not succeed: 1 failed, 1 skipped\n'
    assert "run echo -n hi   Failed   0/2" in audited.run("get", "operation", "hi")
    assert "Skipped: it did not succeed in another pod" in audited.run("describe", "operation/hi")
    assert "is Failed: node" in audited.attempt("why", "operation/hi").out

    def entries() -> list[dict]:
        lines = (directory / "audit.log").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines if "=hi" in line and "ResponseComplete" in line]

    until(entries, "the execution is audited")
    (entry,) = entries()
    assert (entry["user"]["username"], entry["objectRef"]["subresource"]) == ("editor", "exec")
    assert entry["annotations"] == {
        "holdfast.dev/operation": "hi",
        "holdfast.dev/operation-result": "Failed",
    }


def test_admission_of_exec_applies_to_the_creator(audited: HollowCluster) -> None:
    result = audited.attempt("--as=editor", "operation", "run", "-l", "app=web", "--", "reboot")
    assert "editors must not reboot" in result.out


def test_viewers_can_neither_read_nor_create_operations(audited: HollowCluster) -> None:
    assert "forbidden" in audited.refused("--as=viewer", "get", "operations")
    assert "forbidden" in audited.refused("--as=viewer", "operation", "restart", "deployment/web")


def test_server_side_apply_needs_exec_too(audited: HollowCluster) -> None:
    binding = BINDING.format(user="no-exec", kind="Role", role="no-exec")
    audited.run("apply", "-f", "-", stdin=f"{NO_EXEC}---\n{binding}")
    text = RESTART.replace("name: restart", "name: applied")
    result = audited.attempt("--as=no-exec", "apply", "--server-side", "-f", "-", stdin=text)
    assert "needs the permission to exec" in result.err


def test_a_restart_is_planned_waits_for_its_budget_and_is_cancelled(audited: HollowCluster) -> None:
    plan = audited.attempt("plan", "-f", "-", stdin=RESTART).out
    assert "operation/restart: it would affect 2 pods, 1 at a time (restart): web-" in plan
    assert "it would wait for the disruption budget web" in plan
    audited.run("apply", "-f", "-", stdin=RESTART)
    audited.eventually("the disruption budget web needs 2 healthy pods", "get", "operations")
    assert "it is waiting for pod web-" in audited.attempt("why", "operation/restart").out
    audited.run("operation", "cancel", "restart")
    audited.run("wait", "operation/restart", "--for=condition=Finished", "--timeout=60s")
    assert "unchanged" in audited.run("apply", "-f", "-", stdin=RESTART)
    assert " Cancelled " in audited.run("get", "operation", "restart")
    assert "had already finished" in audited.run("operation", "cancel", "restart")


def test_bad_arguments(audited: HollowCluster) -> None:
    assert "a command" in audited.refused("operation", "run", "deployment/web", code=2)
    assert "exactly one way" in audited.refused("operation", "restart", code=2)
    for pods in (("-l", "app=web", "web-0"), ("web-0", "web-1"), ()):
        assert "exactly one way" in audited.refused("operation", "run", *pods, "--", "ls", code=2)
    assert "spec.signal" in audited.refused("operation", "signal", "NOPE", "deployment/web")
    assert "no pod matches" in audited.refused("operation", "restart", "-l", "app=none")


def test_a_workload_does_not_stand_for_others_with_its_labels(audited: HollowCluster) -> None:
    audited.run("create", "namespace", "shared")
    database = objects.DEPLOYMENT.replace("Deployment", "StatefulSet").replace(
        "name: web", "name: db"
    )
    text = "---\n".join((objects.SECRET, objects.DEPLOYMENT, database))
    audited.run("-n", "shared", "apply", "--wait", "-f", "-", stdin=text)
    audited.attempt("-n", "shared", "operation", "restart", "deployment/web", "--name=own")
    query = "-o=jsonpath={.status.pods[*].name}"
    names = audited.run("-n", "shared", "get", "operation/own", query).split()
    assert [name.partition("-")[0] for name in names] == ["web", "web"]

    binding = BINDING.format(user="blind", kind="Role", role="blind")
    audited.run("-n", "shared", "apply", "-f", "-", stdin=f"{BLIND}---\n{binding}")
    error = audited.refused("-n", "shared", "--as=blind", "operation", "restart", "deployment/web")
    assert "give -l app=web" in error

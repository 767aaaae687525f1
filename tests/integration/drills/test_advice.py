"""The steps for problems that need no machine, on a cluster with hollow nodes.

Most of these problems are reported only after minutes or days, so libfaketime moves the clock of
the cluster's processes.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from holdfast.api.values import times
from tests.cli.advice import cure, follow_advice, problems
from tests.cli.federated import federated_clusters
from tests.integration.data_protection.applications import CLAIM, addition
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.shifted_clocks import ENVIRONMENT
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

HOUR_S = 3600
UNSCHEDULABLE = '{"spec":{"template":{"spec":{"nodeSelector":{"disk":"%s"}}}}}'
CRON_JOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: a}
spec:
  schedule: "@hourly"
  concurrencyPolicy: Forbid
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}
"""
POLICY = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: strict}
spec:
  matchConstraints:
    resourceRules:
      - {apiGroups: ["*"], apiVersions: [v1], operations: [CREATE], resources: [endpointslices]}
  validations: [{expression: "false"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: strict}
spec: {policyName: strict, validationActions: [Deny]}
"""
LEFT_BEHIND = """
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.gone.example.com}
spec:
  {group: gone.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1,
   insecureSkipTLSVerify: true, service: {namespace: gone, name: gone}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: tools.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: tools, kind: Tool}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
    - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
  conversion:
    strategy: Webhook
    webhook:
      conversionReviewVersions: [v1]
      clientConfig: {service: {namespace: gone, name: gone}}
"""


class ClockedCluster(NamedTuple):
    admin: HollowCluster
    offset: Path

    def skip(self, duration_s: int) -> None:
        """Move the cluster's clock forward."""
        moved = self.offset.with_suffix(".new")
        moved.write_text(f"+{int(self.offset.read_text()) + duration_s}\n")
        moved.replace(self.offset)


@pytest.fixture
def clocked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClockedCluster]:
    """Yield a new cluster. Its hollow nodes lose their sessions when its clock moves."""
    directory = tmp_path_factory.mktemp("clocked")
    (offset := directory / "offset").write_text("+0\n")
    variables = dict(line.split("=") for line in ENVIRONMENT)
    variables["LD_PRELOAD"] = str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")))
    variables["FAKETIME_TIMESTAMP_FILE"] = str(offset)
    with hollow_cluster(directory, environment={**os.environ, **variables}) as admin:
        yield ClockedCluster(admin.inside("team"), offset)


@pytest.fixture
def team(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    with hollow_cluster(tmp_path_factory.mktemp("advice")) as admin:
        yield admin.inside("team")


def set_status(user: HollowCluster, subject: str, **status: object) -> None:
    patch = json.dumps({"status": status})
    user.run("patch", subject, "--subresource=status", "--type=merge", "-p", patch)


def test_a_finalizer_has_lost_its_controller(clocked: ClockedCluster) -> None:
    team = clocked.admin
    team.apply("{apiVersion: v1, kind: Secret, metadata: {name: a, finalizers: [example.com/a]}}")
    team.run("delete", "namespace", team.namespace, "--wait=false")
    team.eventually("deletionTimestamp", "get", "secret/a", "-o", "json")
    clocked.skip(HOUR_S)
    follow_advice(team, "Terminating", "patch")
    team.run("wait", "--for=delete", f"namespace/{team.namespace}", "--timeout=2m")


def test_a_job_blocks_its_cron_job(clocked: ClockedCluster) -> None:
    team = clocked.admin
    team.apply(CRON_JOB)
    clocked.skip(HOUR_S)
    team.run("annotate", "cronjob/a", "example.com/wake=up")  # Its timer ignores the clock.
    blocker = team.eventually("job", "get", "jobs", "-o", "name")
    clocked.skip(30 * HOUR_S)
    cure(team, "RunMissed", "delete job/")
    assert team.eventually("job", "get", "jobs", "-o", "name") != blocker


def test_the_cluster_has_no_backup(
    clocked: ClockedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    clocked.skip(30 * HOUR_S)
    cure(clocked.admin, "NoRecentBackup", "backup save")
    (saved,) = tmp_path.iterdir()
    assert "(verified)" in clocked.admin.run("backup", "inspect", saved.name)


def add_repository(admin: HollowCluster, directory: Path) -> None:
    (directory / "password").write_text("a long password for the test")
    admin.run(*addition(directory))


def test_a_repository_has_no_recent_backup(clocked: ClockedCluster, tmp_path: Path) -> None:
    add_repository(clocked.admin, tmp_path)
    clocked.skip(30 * HOUR_S)
    cure(clocked.admin, "NoRecentBackup", "backup create")


def test_a_schedule_has_a_read_only_repository(clocked: ClockedCluster, tmp_path: Path) -> None:
    admin = clocked.admin
    add_repository(admin, tmp_path)
    admin.run("backup", "schedule", "rare", "--cron=@every 8760h")
    admin.run("patch", "backuprepository/main", "--type=merge", "-p", '{"spec":{"readOnly":true}}')
    clocked.skip(HOUR_S)
    cure(admin, "RepositoryReadOnly", "patch")
    admin.run("backup", "create")


def test_a_backup_has_failed(team: HollowCluster, tmp_path: Path) -> None:
    add_repository(team, tmp_path)
    team.apply(CLAIM.format(name="data", node="node-0"))  # A hollow node cannot read it.
    team.eventually("Bound", "get", "pvc/data")
    team.refused("backup", "create", "unlucky", "--namespaces=team")
    team.run("delete", "pvc/data")
    cure(team, "BackupFailed", "backup create")


@pytest.mark.parametrize("has_data", [False, True])
def test_a_machine_is_gone_for_good(clocked: ClockedCluster, has_data: bool) -> None:
    team = clocked.admin
    team.apply("{apiVersion: v1, kind: Node, metadata: {name: gone}}")
    silent = {"type": "Ready", "status": "Unknown", "lastTransitionTime": times.time_text(0x10000)}
    set_status(team, "node/gone", conditions=[silent])
    team.run("taint", "--overwrite", "node", "gone", "node.kubernetes.io/unreachable:NoExecute")
    if has_data:
        team.apply(CLAIM.format(name="data", node="gone"))
        team.eventually("Bound", "get", "pvc/data")
    clocked.skip(HOUR_S)
    follow_advice(team, "Unreachable", "leave --dead gone")
    assert "gone" not in team.run("why", "-A") + team.run("get", "nodes")


def test_a_volume_cannot_be_reclaimed(team: HollowCluster) -> None:
    spec = "accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, nfs: {server: a, path: /a}"
    claim = f"claimRef: {{namespace: {team.namespace}, name: a, uid: deleted}}"
    team.apply(
        "{apiVersion: v1, kind: PersistentVolume, metadata: {name: orphan},"
        f" spec: {{{spec}, {claim}, persistentVolumeReclaimPolicy: Delete}}}}"
    )
    cure(team, "ReclaimFailed", "delete pv/")
    assert "orphan" not in team.run("get", "pv")


def test_an_operator_leaves_its_apis_behind(team: HollowCluster) -> None:
    team.apply(LEFT_BEHIND)
    team.run("wait", "--for=condition=Established", "crd/tools.example.com")
    team.apply("{apiVersion: example.com/v1, kind: Tool, metadata: {name: a}}")
    cure(team, "ConversionFailing", "delete")
    cure(team, "APIServiceUnavailable", "delete")


@pytest.mark.parametrize("step", ["patch", "delete"])
def test_a_policy_denies_a_controllers_writes(team: HollowCluster, step: str) -> None:
    team.apply(POLICY)
    team.run("create", "deployment", "web", "--image=web")
    team.run("expose", "deployment/web", "--port=80")
    cure(team, "SystemWritesDenied", step)
    team.eventually("web", "get", "endpointslices", "-o", "name")


def test_an_ingress_names_another_class(team: HollowCluster) -> None:
    team.run("create", "ingress", "web", "--class=traefik", "--rule=a.test/*=web:80")
    cure(team, "OtherClass", "patch", "ingress/web")


def test_two_bad_releases_are_paused(team: HollowCluster) -> None:
    team.run("create", "deployment", "web", "--image=web")
    team.run("patch", "deployment/web", "-p", '{"spec":{"progressDeadlineSeconds":5}}')
    team.run("rollout", "status", "deployment/web", "--timeout=1m")
    for disk in ("first", "second"):
        team.run("patch", "deployment/web", "-p", UNSCHEDULABLE % disk)
        assert team.attempt("rollout", "status", "deployment/web", "--timeout=1m").code
    team.run("rollout", "pause", "deployment/web")
    subject = "deployment/web"
    reason = until_proposed(team, subject)
    cure(team, reason, "rollout resume", subject)
    team.run("rollout", "status", "deployment/web", "--timeout=1m")
    assert "disk" not in team.run("get", subject, "-o", "jsonpath={.spec.template}")


def until_proposed(user: HollowCluster, subject: str) -> str:
    """Return the reason of an object's first problem that has a step."""

    def reasons() -> list[str]:
        return [each["reason"] for each in problems(user, subject) if each.get("steps")]

    until(lambda: bool(reasons()), f"a step for {subject}", poll_s=1)
    return reasons()[0]


@pytest.mark.parametrize("verb", ["undo", "retry"])
def test_a_release_was_rolled_back(team: HollowCluster, verb: str) -> None:
    team.run("create", "deployment", "web", "--image=web")
    settings = ("auto-rollback=true", "rollback-window=1s")
    team.run("annotate", "deployment/web", *(f"holdfast.dev/{each}" for each in settings))
    team.run("rollout", "status", "deployment/web", "--timeout=1m")
    team.run("patch", "deployment/web", "-p", UNSCHEDULABLE % verb)
    team.eventually("RolloutAnalysis", "get", "deployment/web", "-o", "json")
    team.run("rollout", "abort", "deployment/web")
    assert "rolled back" in team.attempt("rollout", "status", "deployment/web", "--timeout=1m").err
    team.run("label", "--overwrite", "node/node-0", f"disk={verb}")
    cure(team, "RolledBack", f"rollout {verb}", "deployment/web")
    team.run("rollout", "status", "deployment/web", "--timeout=1m")
    template = team.run("get", "deployment/web", "-o", "jsonpath={.spec.template}")
    assert ("disk" in template) == (verb == "retry")


def test_a_federation_loses_its_successor_and_a_member(tmp_path: Path) -> None:
    with federated_clusters(tmp_path, "eu", "us", grace_period_s=5) as clusters:
        eu = clusters["eu"]
        eu.run("patch", "federationmember/us", "-p", '{"spec":{"mayCoordinate":false}}')
        cure(eu, "NoSuccessor", "patch")
        clusters.cut_off("us")
        cure(eu, "Silent", "federation remove")

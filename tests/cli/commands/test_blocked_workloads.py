"""Test that `plan`, `rollout status`, `wait`, `drain` and `why` name what blocks a workload.

The fixtures come from tests/cli/conftest.py. `shared_cluster` is the test cluster that all CLI
tests share. `local_cluster` is that same cluster, with a new namespace for this module selected.
A cluster's `inside` creates and selects another namespace. `attempt` runs a command and returns its
exit code and output, `refused` runs one that must fail and returns the error message, and
`eventually(text, …)` repeats one until it prints `text`.
"""

from __future__ import annotations

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

QUOTA = '{apiVersion: v1, kind: ResourceQuota, metadata: {name: none}, spec: {hard: {pods: "0"}}}\n'
STATEFUL_SET_WITH_CLAIM = """apiVersion: apps/v1
kind: StatefulSet
metadata: {name: st}
spec:
  selector: {matchLabels: {app: st}}
  template:
    metadata: {labels: {app: st}}
    spec: {containers: [{name: c, image: demo, volumeMounts: [{name: d, mountPath: /d}]}]}
  volumeClaimTemplates:
  - metadata: {name: d}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def test_a_quota_that_blocks_every_pod(shared_cluster: HollowCluster) -> None:
    local_cluster = shared_cluster.inside("no-pods-allowed")
    text = "---\n".join((QUOTA, objects.SECRET, objects.DEPLOYMENT))
    planned = local_cluster.attempt("plan", "-f", "-", stdin=text)
    assert (planned.code, "exceeded quota: none" in planned.out) == (3, True)
    local_cluster.run("apply", "-f", "-", stdin=text + "---\n" + objects.STATEFUL_SET)
    for workload in ("deployment/web", "statefulset/db"):
        local_cluster.eventually("exceeded quota: none", "why", workload)
        status = local_cluster.attempt("rollout", "status", workload, "--timeout=1s")
        assert (status.code, "exceeded quota: none" in status.out) == (1, True)
    cause = "deployment/web: its pods cannot be created"
    local_cluster.eventually(cause, "why")
    local_cluster.eventually(f"{local_cluster.namespace}/{cause}", "why", "-A")
    assert "takes no arguments" in local_cluster.attempt("why", "-A", "deployment/web").err
    for timeout in ("--timeout=1s", "--timeout=0s"):
        error = local_cluster.refused(
            "wait", "deployment/web", "--for=condition=Available", timeout
        )
        assert "exceeded quota: none" in error


def test_drain_warns_of_unmovable_pod_and_why_command_suggests_uncordon(
    local_cluster: HollowCluster,
) -> None:
    local_cluster.run("apply", "-f", "-", stdin=STATEFUL_SET_WITH_CLAIM)
    local_cluster.run("create", "deployment", "free", "--image=demo", "--replicas=2")
    for workload in ("statefulset/st", "deployment/free"):
        local_cluster.run("rollout", "status", workload, "--timeout=30s")
    node = local_cluster.run("get", "pod/st-0", "-o", "jsonpath={.spec.nodeName}")
    drain = ("drain", node, "--pod-selector=app in (st,free)", "--grace-period=1")
    warning = f"Warning: statefulset/st ({local_cluster.namespace}): 1 pod has nowhere to go"
    try:
        dry_run = local_cluster.attempt(*drain, "--dry-run=server")
        assert (dry_run.code, dry_run.err.startswith(warning)) == (0, True)
        assert "SchedulingDisabled" not in local_cluster.run("get", "node", node)
        assert "no problems found" in local_cluster.run("why", "statefulset/st")
        drained = local_cluster.attempt(*drain)
        line, offer = drained.err.splitlines()
        assert offer.endswith("add --move-volumes")
        assert (drained.code, line.startswith(warning)) == (0, True)
        assert f'the data of claim "d-st-0" is on {node}' in line
        local_cluster.eventually(f"holdfast uncordon {node}", "why", "statefulset/st")
    finally:
        local_cluster.run("uncordon", node)

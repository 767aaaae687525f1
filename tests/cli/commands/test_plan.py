"""Test that `plan` predicts what `apply` then does, on two hollow nodes with 32 cores each.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Hollow nodes simulate their containers, as in Kubemark.

`plan` exits with 3 if some pods would stay pending, as the pod HUGE does.
"""

from __future__ import annotations

from collections import Counter

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

WEB = objects.DEPLOYMENT.replace("name: web", "name: shop").replace("app: web", "app: shop")
HUGE = objects.pod("huge") + "    resources: {requests: {cpu: 100}}\n"
ALL = "---\n".join((objects.SECRET, WEB, objects.STATEFUL_SET, objects.DAEMON_SET, HUGE))


def pods(cluster: HollowCluster) -> Counter[tuple[str, bool]]:
    """Count the pods by their `app` label and by whether they are scheduled."""
    items = cluster.items("pods")
    return Counter((pod["metadata"]["labels"]["app"], "nodeName" in pod["spec"]) for pod in items)


def test_plan_matches_the_outcome_of_apply(local_cluster: HollowCluster) -> None:
    planned = local_cluster.attempt("plan", "-f", "-", stdin=ALL)
    assert planned.code == 3, planned.err
    assert "+  password: '***'" in planned.out
    assert "+    app: shop" in planned.out
    summary = planned.out[planned.out.index("Objects: ") :].splitlines()
    assert summary[0] == "Objects: 5 created, 0 changed, 0 unchanged"
    created = {line.split()[0]: line for line in summary[2:] if " created" in line}
    for name, count in (("daemonset/agent", 2), ("deployment/shop", 2), ("statefulset/db", 2)):
        assert f": {count} created (node-" in created[name]
    pending_line = (
        f"pod/huge ({local_cluster.namespace}): 1 waits for a node: 0/2 nodes are available: "
    )
    assert summary[-1].strip().startswith(pending_line)
    assert not pods(local_cluster), "`plan` must not create pods"
    local_cluster.run("apply", "-f", "-", stdin=ALL)
    local_cluster.run("rollout", "status", "statefulset/db", "--timeout=20s")
    local_cluster.run("rollout", "status", "deployment/shop", "--timeout=20s")
    local_cluster.run("rollout", "status", "daemonset/agent", "--timeout=20s")
    assert pods(local_cluster) == {
        ("agent", True): 2, ("shop", True): 2, ("db", True): 2, ("huge", False): 1
    }  # fmt: skip
    second_plan = local_cluster.attempt("plan", "-f", "-", stdin=ALL)
    assert (second_plan.code, second_plan.lines[0]) == (
        3,
        "Objects: 0 created, 0 changed, 5 unchanged",
    )
    local_cluster.run("delete", "pod", "huge")
    scale_down_plan = local_cluster.attempt(
        "plan", "-f", "-", stdin=WEB.replace("replicas: 2", "replicas: 1")
    )
    assert scale_down_plan.code == 0, scale_down_plan.err
    assert (
        scale_down_plan.lines[-1].strip()
        == f"deployment/shop ({local_cluster.namespace}): 1 removed"
    )


def test_invalid_input_is_rejected(local_cluster: HollowCluster) -> None:
    invalid = objects.DEPLOYMENT.replace("matchLabels: {app: web}", "matchLabels: {app: other}")
    result = local_cluster.attempt("plan", "-f", "-", stdin=invalid)
    assert result.code == 1
    assert "selector" in result.err
    local_cluster.refused("plan", code=2)

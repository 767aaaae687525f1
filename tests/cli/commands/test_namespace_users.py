"""Test `why`, `plan` and `describe` for users who have a role in one namespace only."""

from __future__ import annotations

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import NODES, HollowCluster
from tests.support.manifests import BINDING

EDITOR, VIEWER, NO_LOGS = "--as=editor", "--as=viewer", "--as=no-logs"
POD_READER = """apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pod-reader}
rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]
"""
PAUSED = objects.DEPLOYMENT.replace("name: web", "name: hidden").replace(
    "replicas: 2", "paused: true"
)


def pod_with_host_port(name: str, node: str = "") -> str:
    """Return a pod with a host port, so that only one such pod fits on a node."""
    port = "    ports: [{containerPort: 80, hostPort: 18181}]\n"
    return objects.pod(name) + port + (f"  nodeName: {node}\n" if node else "")


@pytest.fixture(scope="module")
def team(local_cluster: HollowCluster) -> HollowCluster:
    """Create the users' roles, and occupy the host port on every node from another namespace."""
    roles = [("editor", "ClusterRole", "edit"), ("viewer", "ClusterRole", "view")]
    roles.append(("no-logs", "Role", "pod-reader"))
    bindings = [BINDING.format(user=user, kind=kind, role=role) for user, kind, role in roles]
    local_cluster.run("apply", "-f", "-", stdin="---\n".join((POD_READER, *bindings)))
    others = [pod_with_host_port(f"hidden-{number}", node) for number, node in enumerate(NODES)]
    local_cluster.inside("secret-team").run(
        "apply", "-f", "-", stdin="---\n".join((*others, PAUSED))
    )
    return local_cluster


@pytest.mark.parametrize("user", [EDITOR, VIEWER])
def test_why_names_no_other_namespace_and_no_node(team: HollowCluster, user: str) -> None:
    team.run("apply", "-f", "-", stdin=pod_with_host_port("blocked"))
    assert "delete secret-team/hidden-" in team.run("why", "pod/blocked")
    output = team.run("why", "pod/blocked", user)
    assert "2 nodes do not have free ports" in output
    assert "ask an administrator to add a node" in output
    for hidden_text in ("secret-team", "hidden", "node-", "holdfast token"):
        assert hidden_text not in output


def test_a_role_in_a_namespace_lets_its_user_read_that_namespace(team: HollowCluster) -> None:
    team.run("why", f"namespace/{team.namespace}", VIEWER)
    assert team.namespace in team.run("get", "namespace", team.namespace, VIEWER)
    assert "cannot get" in team.refused("get", "namespace", "secret-team", VIEWER)
    assert "cannot delete" in team.refused("delete", "namespace", team.namespace, EDITOR)


def test_the_shipped_custom_kinds_need_no_permission_to_list_crds(team: HollowCluster) -> None:
    snapshot = """apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: {name: early}
spec: {source: {persistentVolumeClaimName: absent}}
"""
    assert "created" in team.run("apply", "-f", "-", EDITOR, stdin=snapshot)
    assert "early" in team.run("get", "volumesnapshots,httproutes", VIEWER)
    assert "you may not list CRDs" in team.refused("get", "ferries", EDITOR)
    other = snapshot.replace("snapshot.storage.k8s.io", "example.com")
    assert "you may not list CRDs" in team.refused("apply", "-f", "-", EDITOR, stdin=other)


def test_why_needs_permission_to_get_the_object(team: HollowCluster) -> None:
    for name in ("hidden-0", "absent"):
        assert "cannot get" in team.refused("why", f"pod/{name}", "-n", "secret-team", EDITOR)
    assert "cannot get" in team.refused("why", "node/node-0", EDITOR)
    assert "cannot get" in team.refused("why", "secret/keys", VIEWER)


def test_why_shows_logs_only_to_users_who_may_read_them(team: HollowCluster) -> None:
    failing = objects.pod("failing") + '    command: ["false"]\n  restartPolicy: Never\n'
    team.run("apply", "-f", "-", stdin=failing)
    output = team.eventually("exit code 1", "why", "pod/failing", VIEWER)
    assert "a hollow node's containers have no logs" in output, "`why` must request the pod's log"
    without_logs = team.run("why", "pod/failing", NO_LOGS)
    assert "exit code 1" in without_logs
    assert "you may not read it" in without_logs
    assert "hollow" not in without_logs


def test_plan_needs_the_same_permissions_as_apply(team: HollowCluster) -> None:
    text = "---\n".join((objects.SECRET, objects.DEPLOYMENT))
    assert f"deployment/web ({team.namespace}): 2 created" in team.run(
        "plan", "-f-", EDITOR, stdin=text
    )
    change = objects.config("settings")
    assert "cannot create" in team.refused("plan", "-f-", VIEWER, stdin=change)
    assert "cannot create" in team.refused("apply", "-f-", VIEWER, stdin=change)
    team.run("apply", "-f-", EDITOR, stdin=change)
    assert "1 unchanged" in team.run("plan", "-f-", VIEWER, stdin=change)
    assert "unchanged" in team.run("apply", "-f-", VIEWER, stdin=change)
    blue = objects.config("settings", "blue")
    assert "cannot patch" in team.refused("plan", "-f-", VIEWER, stdin=blue)


def test_plan_names_no_other_namespace(team: HollowCluster) -> None:
    """The plan does not even name the namespace of a pod that would be preempted."""
    urgent = "{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: urgent}}"
    team.run("apply", "-f", "-", stdin=urgent.replace("}}", "}, value: 1000}"))
    text = pod_with_host_port("urgent") + "  priorityClassName: urgent\n"
    assert "(secret-team): 1 removed" in team.run("plan", "-f-", stdin=text)
    output = team.run("plan", "-f-", EDITOR, stdin=text)
    assert f"pod/urgent ({team.namespace}): 1 created" in output
    assert "secret-team" not in output
    assert "hidden" not in output
    assert "cannot get" in team.refused("plan", "-f-", "-n", "secret-team", EDITOR, stdin=PAUSED)


def test_describe_shows_what_the_user_may_see_and_says_what_is_missing(team: HollowCluster) -> None:
    team.run("apply", "-f", "-", stdin=objects.pod("described"))
    result = team.attempt("describe", "pod/described", NO_LOGS)
    assert (result.code, result.lines[0].split()) == (0, ["Name:", "described"])
    assert "the description is incomplete: events is forbidden" in result.err

"""Test `holdfast history`, `holdfast changes` and the chain of `holdfast why` on a cluster."""

from __future__ import annotations

import json

import pytest

from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(120)

DEPLOYMENT = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: %s}
spec:
  selector: {matchLabels: {app: %s}}
  template:
    metadata: {labels: {app: %s}}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: main, image: "app:1", ports: [{containerPort: 80}]}]
"""
SECRET = """
apiVersion: v1
kind: Secret
metadata: {name: keys, annotations: {note: %s}}
stringData: {login: %s}
"""
BINDING = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: %s}
roleRef: {kind: ClusterRole, name: %s}
subjects: [{kind: User, name: %s}]
"""
DIALS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: dials.history.example}
spec:
  group: history.example
  scope: Namespaced
  names: {plural: dials, kind: Dial}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""
DIAL = "{apiVersion: history.example/v1, kind: Dial, metadata: {name: volume}, spec: {level: %d}}"


def deploy(cluster: HollowCluster, name: str) -> None:
    cluster.run("apply", "-f", "-", stdin=DEPLOYMENT % (name, name, name))
    cluster.run("rollout", "status", f"deployment/{name}", "--timeout=60s")


def changes(cluster: HollowCluster, *arguments: str) -> list[dict]:
    return json.loads(cluster.run(*arguments, "-o", "json"))["changes"]


def test_history_of_a_deleted_workload(local_cluster):
    deploy(local_cluster, "web")
    local_cluster.run("set", "image", "deployment/web", "main=app:2")
    local_cluster.run("set", "image", "deployment/web", "main=app:3", "--dry-run=server")
    local_cluster.run("scale", "deployment/web", "--replicas=2")
    local_cluster.run("scale", "deployment/web", "--replicas=2")
    local_cluster.run("delete", "deployment/web")
    lines = local_cluster.run("history", "deploy/web").splitlines()
    assert lines[0].split() == ["TIME", "USER", "ACTION", "OBJECT"]
    assert [" ".join(line.split()[-3:]) if line[0] != " " else line for line in lines[1:]] == [
        "holdfast-admin created deployment/web",
        "holdfast-admin changed deployment/web",
        "    spec.template.spec.containers[main].image: app:1 → app:2",
        "holdfast-admin scaled deployment/web",
        "    spec.replicas: 1 → 2",
        "holdfast-admin deleted deployment/web",
    ]
    assert {"Pod", "ReplicaSet", "Event"}.isdisjoint(
        change["kind"] for change in changes(local_cluster, "changes", "--since=1h")
    )
    assert "action: deleted" in local_cluster.run("history", "deploy/web", "-o", "yaml")
    limited = local_cluster.attempt("history", "deploy/web", "--limit=1")
    assert ("deleted" in limited.out, "Only the newest 1" in limited.err) == (True, True)


def test_secret_values_are_hidden_and_only_readers_see_changes(local_cluster):
    for value in ("first-value", "second-value"):
        local_cluster.run("apply", "-f", "-", stdin=SECRET % (value, value))
    (_, change) = changes(local_cluster, "history", "secret/keys")
    assert sorted(change["fields"], key=lambda field: field["path"]) == [
        {"path": path, "before": "", "after": "", "redacted": True}
        for path in ("data.login", "metadata.annotations.note")
    ]
    local_cluster.run("apply", "-f", "-", stdin=BINDING % ("view", "view", "historian"))
    local_cluster.run("create", "configmap", "public")
    visible = changes(local_cluster, "changes", "-A", "--as=historian")
    assert {change["namespace"] for change in visible} == {local_cluster.namespace}
    assert {"keys", "public"} & {change["name"] for change in visible} == {"public"}
    assert "cannot get" in local_cluster.refused("history", "secret/keys", "--as=historian")


def test_impersonation_and_the_filter_by_user(local_cluster):
    local_cluster.run("apply", "-f", "-", stdin=BINDING % ("edit", "edit", "dev"))
    local_cluster.run("create", "configmap", "by-dev", "--as=dev")
    (line,) = local_cluster.run("changes", "--by=dev").splitlines()[1:]
    assert line.split()[-5:] == ["holdfast-admin", "(as", "dev)", "created", "configmap/by-dev"]
    assert "No changes" in local_cluster.attempt("changes", "--by=nobody").err


def test_custom_resources_and_server_side_apply(local_cluster):
    local_cluster.run("apply", "-f", "-", stdin=DIALS)
    try:
        local_cluster.run("wait", "crd/dials.history.example", "--for=condition=Established")
        for level in (1, 2):
            local_cluster.run("apply", "--server-side", "-f", "-", stdin=DIAL % level)
        assert "spec.level: 1 → 2" in local_cluster.run("history", "dial/volume")
    finally:
        local_cluster.run("delete", "crd/dials.history.example")


def test_a_new_namespace_does_not_show_its_predecessor(shared_cluster):
    for name in ("old", "new"):
        cluster = shared_cluster.inside("history-again")
        cluster.run("create", "configmap", name)
        assert [change["name"] for change in changes(cluster, "changes")] == [name]
        cluster.run("delete", "namespace", "history-again")


@pytest.mark.parametrize(
    ("name", "command", "cause"),
    [
        ("zero", "scale deployment/zero --replicas=0", "replicas of Deployment zero from 1 to 0"),
        (
            "large",
            "set resources deployment/large --requests=cpu=9000",
            "containers[main].resources.requests.cpu of Deployment large",
        ),
    ],
)
def test_why_names_the_change_and_no_other(local_cluster, name, command, cause):
    deploy(local_cluster, name)
    local_cluster.run(*command.split())
    local_cluster.run("label", f"deployment/{name}", "team=a")
    output = local_cluster.eventually(cause, "why", f"deployment/{name}")
    assert output.startswith("What probably led to this:\n")
    assert "team" not in output


def test_why_names_the_quota(shared_cluster):
    cluster = shared_cluster.inside("history-quota")
    deploy(cluster, "web")
    cluster.run("create", "quota", "other", "--hard=secrets=5")
    cluster.run("create", "quota", "small", "--hard=pods=1")
    cluster.run("scale", "deployment/web", "--replicas=2")
    cluster.eventually("created ResourceQuota small", "why", "deployment/web")
    output = cluster.eventually("from 1 to 2", "why", "deployment/web")
    assert "created ResourceQuota small" in output
    assert "ResourceQuota other" not in output
    cluster.run("delete", "namespace", "history-quota")


def test_why_names_the_selector(local_cluster):
    deploy(local_cluster, "shop")
    local_cluster.run("expose", "deployment/shop", "--port=80")
    local_cluster.run("patch", "service/shop", "-p", '{"spec":{"selector":{"app":"shpo"}}}')
    local_cluster.eventually(
        "spec.selector.app of Service shop from shop to shpo", "why", "svc/shop"
    )

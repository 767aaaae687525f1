"""Test what the history, traces, usage and overview reveal to whom, and how they are audited."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Iterator

import pytest
import yaml

from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(180)

POLICY = "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, users: [%s]}]}"
RBAC = "rbac.authorization.k8s.io/v1"


@pytest.fixture(scope="module")
def audited(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    directory = tmp_path_factory.mktemp("rights")
    (policy := directory / "policy.yaml").write_text(POLICY % "holdfast-admin")
    flags = (f"--audit-policy-file={policy}", f"--audit-log-path={directory / 'audit.log'}")
    with hollow_cluster(directory, *flags) as instance:
        yield instance


def deploy(namespace: HollowCluster) -> str:
    """Roll out the Deployment `web`, and return the name of its pod."""
    namespace.run("create", "deployment", "web", "--image=web")
    namespace.run("rollout", "status", "deployment/web", "--timeout=60s")
    return namespace.run("get", "pods", "-o", "name").strip().removeprefix("pod/")


def grant(namespace: HollowCluster, name: str, subject: dict, **rule: list[str]) -> None:
    role = {"kind": "Role", "rules": [rule]}
    reference = {"kind": "Role", "name": name}
    binding = {"kind": "RoleBinding", "roleRef": reference, "subjects": [subject]}
    trees = [{"apiVersion": RBAC, "metadata": {"name": name}, **tree} for tree in (role, binding)]
    namespace.run("apply", "-f", "-", stdin=yaml.safe_dump_all(trees))


@pytest.mark.parametrize(
    ("command", "method", "verb", "target"),
    [
        ("history secret/keys", "ChangeHistory/List", "get", ("", "secrets", "keys")),
        ("changes", "ChangeHistory/List", "list", ("", "*", "")),
        ("trace deploy/web", "Traces/List", "get", ("apps", "deployments", "web")),
        ("top pods --since=1h", "UsageHistory/Query", "list", ("metrics.k8s.io", "pods", "")),
        ("top --advice", "UsageHistory/Advise", "list", ("metrics.k8s.io", "pods", "")),
        ("why", "Overview/Problems", "watch", ("", "*", "")),
    ],
)
def test_a_read_is_audited_with_its_object(audited, command, method, verb, target):
    namespace = f"audit-{method.partition('/')[2].lower()}-{verb}"
    audited.attempt(*command.split(), "-n", namespace)

    def records() -> set[tuple[str, ...]]:
        lines = audited.kubeconfig.with_name("audit.log").read_text().split("\n")[:-1]
        fields = ("namespace", "apiGroup", "resource", "name")
        return {
            (event["verb"], *(event.get("objectRef", {}).get(field, "") for field in fields))
            for event in map(json.loads, lines)
            if event["requestURI"].endswith(method)
        }

    until(lambda: (verb, namespace, *target) in records(), "the read is audited")


def test_a_new_namespace_has_no_traces_or_usage_of_its_predecessor(audited):
    namespace = audited.inside("again")
    pod = deploy(namespace)
    assert pod in namespace.run("trace", "deploy/web", "-o", "json")
    namespace.run("delete", "pod", pod)
    usage = ("top", "pods", "--since=1h", "-o", "json")
    assert pod in namespace.eventually('"deleted": true', *usage)
    namespace.run("delete", "namespace", "again")
    namespace = audited.inside("again")
    assert (
        pod in namespace.run(*usage),
        [namespace.attempt("trace", name).code for name in ("deploy/web", f"pod/{pod}")],
    ) == (False, [1, 1])


def test_usage_and_advice_each_need_their_permission(audited):
    namespace, user = audited.inside("partly"), {"kind": "User", "name": "ann"}
    pod = deploy(namespace)
    metrics = {"apiGroups": ["metrics.k8s.io"], "resources": ["pods"], "verbs": ["list"]}
    grant(namespace, "metrics", user, **metrics)
    assert pod in namespace.run("top", "pods", "--since=1h", "--as=ann")
    assert not json.loads(namespace.run("top", "--advice", "-o", "json", "--as=ann"))["items"]
    for arguments in (
        "pods --since=1h -A",
        "pods --since=1h -n default",
        "nodes --since=1h",
        "deploy/missing",
        "--advice deploy/web",
    ):
        assert "forbidden" in namespace.refused("top", *arguments.split(), "--as=ann")
    rule = {"apiGroups": ["apps"], "resources": ["deployments"], "resourceNames": ["web"]}
    grant(namespace, "web", user, verbs=["get"], **rule)
    assert "deployment/web" in namespace.run("top", "--advice", "deploy/web", "--as=ann")


def test_rest_writes_evictions_and_deleted_collections_are_in_the_history(audited):
    namespace = audited.inside("rest")
    pod = deploy(namespace)
    account = {"kind": "ServiceAccount", "name": "default"}
    grant(namespace, "all", account, apiGroups=[""], resources=["*"], verbs=["*"])
    token = namespace.run("create", "token", "default").strip()
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", audited.port - 1, context=tls)
    try:
        for method, path, body in (
            ("POST", "secrets", {"metadata": {"name": "a"}, "stringData": {"x": "first"}}),
            ("POST", "secrets", {"metadata": {"name": "b"}}),
            ("PATCH", "secrets/a", {"stringData": {"x": "second"}}),
            ("DELETE", "secrets", {}),
            ("POST", f"pods/{pod}/eviction", eviction),
        ):
            media = "application/merge-patch+json" if method == "PATCH" else "application/json"
            headers = {"Authorization": f"Bearer {token}", "Content-Type": media}
            connection.request(method, f"/api/v1/namespaces/rest/{path}", json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
            assert response.status < 300, text
    finally:
        connection.close()
    output = namespace.run("changes", "--by=system:serviceaccount:rest:default")
    rows = [line if line[0] == " " else line.split(None, 1)[1] for line in output.splitlines()[1:]]
    assert sorted(" ".join(row.rpartition("default ")[2].split()) for row in rows) == [
        "changed secret/a",
        "created secret/a",
        "created secret/b",
        "data.x: changed (value hidden)",
        "deleted secret/a",
        "deleted secret/b",
        f"evicted pod/{pod}",
    ]

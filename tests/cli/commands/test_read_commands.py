"""Test `get`, `describe`, `events`, `wait`, `explain` and `api-resources`.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `web` is the shared test cluster with the Deployment "web" rolled out.
`files` is an empty working directory. `configs` is `local_cluster` with two ConfigMaps.

A cluster's `run` runs a command that must succeed, and `attempt` one that may fail. `refused` runs
a command that must fail, and returns the error message. `eventually` repeats a command until the
output contains the text in its first argument.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster


@pytest.fixture(scope="module")
def configs(local_cluster: HollowCluster) -> HollowCluster:
    """Create the ConfigMaps `a` and `b`, and label `b`."""
    local_cluster.run("apply", "-f", "-", stdin=objects.config("a") + "---\n" + objects.config("b"))
    local_cluster.run("label", "cm", "b", "tier=db")
    return local_cluster


def test_get_shows_a_table_with_kubectls_columns(configs: HollowCluster) -> None:
    header, *rows = configs.run("get", "cm").splitlines()
    assert header.split() == ["NAME", "DATA", "AGE"]
    assert {"a", "b"} <= {row.split()[0] for row in rows}
    assert "No resources found in" in configs.attempt("get", "pods", "-l", "app=none").err
    assert configs.namespace in configs.run("get", "cm", "-A")


def test_get_by_name_by_slash_by_list_and_by_file(configs: HollowCluster, files: Path) -> None:
    (files / "a.yaml").write_text(objects.config("a"))
    assert configs.run("get", "configmap", "b", "a", "--no-headers").split()[0] == "b"
    assert "configmap/a" in configs.run("get", "cm/a", "ns/default")
    assert "configmap/a" in configs.run("get", "cm,ns")
    assert configs.run("get", "-f", "a.yaml", "-o", "name") == "configmap/a\n"


def test_a_cluster_has_the_dns_service(local_cluster: HollowCluster) -> None:
    assert "53/UDP,53/TCP" in local_cluster.eventually(
        "kube-dns", "get", "services", "-n", "kube-system"
    )


def test_global_flags_may_precede_the_command(configs: HollowCluster) -> None:
    assert "configmap/a\n" not in configs.run("-n", "kube-system", "get", "cm", "-o", "name")
    assert configs.run("-n", "kube-system", "get", "cm", "a", "-n", configs.namespace)
    out = configs.run(
        "-n", "kube-system", "create", "configmap", "x", "--dry-run=server", "-o", "yaml"
    )
    assert "namespace: kube-system" in out


def test_get_formats(configs: HollowCluster) -> None:
    assert configs.run("get", "cm", "a", "-o", "name") == "configmap/a\n"
    tree = configs.get("cm", "a")
    assert (tree["kind"], tree["apiVersion"], tree["data"]) == ("ConfigMap", "v1", {"color": "red"})
    assert configs.get("cm")["kind"] == "List"
    assert "color: red" in configs.run("get", "cm/a", "-o", "yaml")
    assert configs.run("get", "cm/a", "-o", "jsonpath={.data.color}") == "red"
    assert configs.run("get", "cm/a", "-o", "custom-columns=N:.metadata.name,X:.data.none") == (
        "N   X\na   <none>\n"
    )


def test_managed_fields_are_shown_when_asked_for(configs: HollowCluster) -> None:
    for form in ("yaml", "json"):
        assert "managedFields" not in configs.run("get", "cm/a", f"-o={form}")
        assert "fieldsV1" in configs.run("get", "cm/a", f"-o={form}", "--show-managed-fields")


def test_get_selects_and_sorts(configs: HollowCluster) -> None:
    assert configs.run("get", "cm", "-l", "tier=db", "-o", "name") == "configmap/b\n"
    assert configs.run("get", "cm", "--field-selector", "metadata.name=a", "-o", "name") == (
        "configmap/a\n"
    )
    names = configs.run("get", "cm", "--sort-by", ".metadata.name", "-o", "name").split()
    assert names == sorted(names)
    assert configs.run("get", "cm", "b", "-L", "tier", "--no-headers").split()[-1] == "db"
    assert configs.run("get", "cm", "b", "--show-labels", "--no-headers").split()[-1] == "tier=db"


def test_get_prints_existing_objects_and_reports_missing_ones(configs: HollowCluster) -> None:
    result = configs.attempt("get", "cm", "a", "gone")
    assert result.code == 1
    assert "a " in result.out
    assert result.err == 'error: configmaps "gone" not found\n'
    assert configs.attempt("get", "cm", "gone", "--ignore-not-found").code == 0


def test_describe_a_pod(web: HollowCluster) -> None:
    first_name_path = "jsonpath={.items[0].metadata.name}"
    pod = web.run("get", "pods", "-l", "app=web", "-o", first_name_path)
    text = web.run("describe", "pod", pod)
    for part in (
        "Status:           Running",
        "Controlled By:    ReplicaSet/web-",
        "Readiness:      http-get http://:http/healthy delay=0s timeout=1s period=1s",
        "PASSWORD:  <set to the key 'password' in secret 'keys'>  Optional: false",
        "MODE:      fast",
        "/scratch from scratch (rw)",
        "EmptyDir (a temporary directory that shares a pod's lifetime)",
    ):
        assert part in text
    web.eventually("Successfully assigned", "describe", "pod", pod)
    # A prefix of the name is enough.
    assert "Name:             " + pod in web.run("describe", "pod", pod[:-1])


def test_describe_says_plainly_why_a_pod_is_pending(local_cluster: HollowCluster) -> None:
    text = objects.pod("big").replace(
        "image: demo", "image: demo\n    resources: {requests: {cpu: 900}}"
    )
    local_cluster.run("apply", "-f", "-", stdin=text)
    local_cluster.run("wait", "pod/big", "--for=condition=PodScheduled=False", "--timeout=10s")
    line = next(
        x for x in local_cluster.run("describe", "pod/big").splitlines() if x.startswith("Message:")
    )
    assert "nodes" in line and "cpu" in line


def test_describe_workloads_and_services(web: HollowCluster) -> None:
    text = web.run("describe", "deployment/web")
    assert "2 desired | 2 updated | 2 total | 2 available | 0 unavailable" in text
    assert "OldReplicaSets:" in text and "(2/2 replicas created)" in text
    web.eventually("Scaled up replica set", "describe", "deployment/web")
    assert "2 Running / 0 Pending" in web.run("describe", "rs", "-l", "app=web")
    service = web.run("describe", "service/web")
    endpoints = next(x for x in service.splitlines() if x.startswith("Endpoints:"))
    assert endpoints.count(":8080") == 2
    assert "TargetRef:   Pod/web-" in web.run("describe", "endpointslices", "--show-events=false")
    events = web.run("get", "events", "-o", "name").split()
    assert "Involved Object:" in web.run("describe", events[0])


def test_describe_shows_no_secret(web: HollowCluster) -> None:
    text = web.run("describe", "secret/keys")
    assert "password:  11 bytes" in text
    assert "open-sesame" not in text


def test_describe_other_kinds(configs: HollowCluster) -> None:
    local_cluster = configs
    assert "color:  red" in local_cluster.run("describe", "cm/a")
    assert "Status:           Active" in local_cluster.run(
        "describe", "namespace", local_cluster.namespace
    )
    assert "Name:" in local_cluster.run("describe", "serviceaccount/default")
    node = local_cluster.run("describe", "node/node-0")
    assert "Allocated resources:" in node and "hollow" in node


def test_events_about_one_object(web: HollowCluster) -> None:
    web.eventually("ScalingReplicaSet", "events", "--for", "deployment/web")
    assert "No events" in web.attempt("events", "--for", "deployment/web", "--types=Warning").err


@pytest.mark.parametrize("command", ["events", "get events"])
def test_watched_events_are_printed_as_yaml_documents(
    local_cluster: HollowCluster, command: str
) -> None:
    cluster = local_cluster.inside(f"watched-{command.replace(' ', '-')}")

    def create_event(name: str) -> None:
        event = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": name},
            "involvedObject": {"kind": "Pod", "name": "web", "namespace": cluster.namespace},
            "message": f"{name}-message",
        }
        cluster.run("create", "-f", "-", stdin=json.dumps(event))

    create_event("listed")
    with cluster.process(*command.split(), "-w", "-o", "yaml") as process:
        try:
            assert process.stdout is not None
            lines = [process.stdout.readline()]
            create_event("watched")
            while lines[-1] and "watched-message" not in lines[-1]:
                lines.append(process.stdout.readline())
        finally:
            process.kill()
    assert lines.count("---\n") == 1
    assert lines[-1] == "message: watched-message\n"


def test_wait_for_condition_jsonpath_create_and_delete(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.pod("one"))
    local_cluster.run("wait", "pod/one", "--for=condition=Ready", "--timeout=20s")
    local_cluster.run("wait", "pod", "-l", "app=one", "--for=jsonpath={.status.phase}=Running")
    local_cluster.run("wait", "pod/one", "--for=create", "--timeout=0s")
    local_cluster.run("delete", "pod/one", "--wait=false")
    local_cluster.run("wait", "pod/one", "--for=delete", "--timeout=20s")
    assert "not found" in local_cluster.refused("wait", "pod/one", "--for=condition=Ready")


def test_wait_timeout_names_the_pending_objects(configs: HollowCluster) -> None:
    for timeout in ("0s", "0.1s"):
        error = configs.refused("wait", "cm/a", "--for=condition=Ready", f"--timeout={timeout}")
        assert "condition=Ready" in error and "configmap/a" in error


def test_explain_reads_the_schema(local_cluster: HollowCluster) -> None:
    text = local_cluster.run("explain", "pods.spec.containers")
    assert "FIELD:    containers <[]Container>" in text
    assert "merged by containerPort" in text
    assert "<quantity>" not in text
    assert "not supported yet" in local_cluster.run("explain", "pods.spec")
    assert "matchLabels <" not in local_cluster.run("explain", "deploy")
    assert "matchLabels  <map[string]string>" in local_cluster.run(
        "explain", "deploy", "--recursive"
    )
    error = local_cluster.refused("explain", "pods.spec.container")
    assert error == 'pods.spec has no field "container", did you mean "containers"?'


def test_api_resources(local_cluster: HollowCluster) -> None:
    assert "deployments" in local_cluster.run("api-resources", "--api-group=apps")
    assert "componentstatuses" in local_cluster.run("api-resources", "--all", "-o", "name")
    assert "nodes" in local_cluster.run(
        "api-resources", "--namespaced=false", "-o", "wide", "--no-headers"
    )

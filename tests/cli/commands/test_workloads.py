"""Test `scale`, `rollout`, `set`, `expose`, `run`, `logs` and `exec`.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `web` is the shared test cluster with the Deployment "web" rolled out.
`files` is an empty working directory. A cluster's `refused` runs a command that must fail, and
returns the error message. Its `eventually(text, ...)` repeats a command until it prints `text`.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster


def deployment(web: HollowCluster, path: str) -> str:
    """Return the field of the Deployment "web" that the JSONPath `path` selects."""
    return web.run("get", "deployment/web", "-o", f"jsonpath={{{path}}}")


@pytest.fixture(autouse=True, scope="module")
def rolled_out(web: HollowCluster) -> HollowCluster:
    """Roll out the Deployment "web" before any test of this module runs."""
    return web


def test_scale(web: HollowCluster) -> None:
    assert web.run("scale", "deployment/web", "--replicas=3") == "deployment.apps/web scaled\n"
    assert deployment(web, ".spec.replicas") == "3"
    assert "has 3 replicas" in web.refused(
        "scale", "deploy", "web", "--replicas=1", "--current-replicas=2"
    )
    assert web.refused("scale", "cm/x", "--replicas=1") == "configmaps cannot be scaled"
    web.run("scale", "deployment/web", "--replicas=2", "--current-replicas=3")


def test_deployment_rollout_and_undo(web: HollowCluster) -> None:
    web.run("annotate", "deployment/web", "kubernetes.io/change-cause=first", "--overwrite")
    web.eventually("first", "rollout", "history", "deployment/web")
    before = deployment(web, ".spec.template.spec.containers[0].image")
    assert web.run("set", "image", "deployment/web", "main=demo:2") == (
        "deployment.apps/web image updated\n"
    )
    status = web.run("rollout", "status", "deployment/web", "--timeout=20s").splitlines()
    assert status[-1] == 'deployment "web" successfully rolled out'
    history = web.run("rollout", "history", "deployment/web")
    assert len(history.splitlines()) >= 4
    latest_revision = history.splitlines()[-1].split()[0]
    revision_details = web.run(
        "rollout", "history", "deployment/web", f"--revision={latest_revision}"
    )
    assert "image: demo:2" in revision_details
    assert web.run("rollout", "undo", "deployment/web", "--dry-run=server").endswith(
        "rolled back (server dry run)\n"
    )
    assert web.run("rollout", "undo", "deployment/web") == "deployment.apps/web rolled back\n"
    assert deployment(web, ".spec.template.spec.containers[0].image") == before
    assert "revision 99" in web.refused("rollout", "undo", "deploy/web", "--to-revision=99")


def test_rollout_pause_resume_restart(web: HollowCluster) -> None:
    web.run("rollout", "pause", "deployment/web")
    assert "is paused" in web.refused("rollout", "undo", "deployment/web")
    web.run("rollout", "resume", "deployment/web")
    web.run("rollout", "restart", "deployment/web")
    assert "restartedAt" in deployment(web, ".spec.template.metadata.annotations")
    assert (
        web.refused("rollout", "status", "pod/x")
        == "rollout works on deployments, daemonsets and statefulsets, not on pods"
    )


def test_daemonset_rollout_and_undo(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.DAEMON_SET)
    output = local_cluster.run("rollout", "status", "ds/agent", "--timeout=20s")
    assert output.endswith('daemon set "agent" successfully rolled out\n')
    local_cluster.run("set", "image", "ds/agent", "a=a:2")
    local_cluster.run("rollout", "status", "ds/agent", "--timeout=20s")
    history = local_cluster.run("rollout", "history", "ds/agent")
    assert [line.split()[0] for line in history.splitlines()[2:]] == ["1", "2"]
    assert "image: a:1" in local_cluster.run("rollout", "history", "ds/agent", "--revision=1")
    local_cluster.run("rollout", "undo", "ds/agent")
    local_cluster.run("rollout", "status", "ds/agent", "--timeout=20s")
    image = local_cluster.run("get", "ds", "agent", "-o", "jsonpath={..image}")
    assert image == "a:1"
    local_cluster.run("rollout", "restart", "ds/agent")
    assert "cannot be paused" in local_cluster.refused("rollout", "pause", "ds/agent")
    page = local_cluster.run("describe", "ds", "agent")
    assert re.search("Desired Number of Nodes Scheduled: +[1-9]", page)
    local_cluster.run("delete", "ds", "agent")


def test_a_stateful_set(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.STATEFUL_SET)
    local_cluster.run("rollout", "status", "sts/db", "--timeout=20s")
    assert local_cluster.run("get", "sts", "db", "-o", "jsonpath={.status.readyReplicas}") == "2"
    local_cluster.run("set", "image", "sts/db", "a=a:2")
    assert "complete 2 pods" in local_cluster.run("rollout", "status", "sts/db", "--timeout=20s")
    local_cluster.run("rollout", "undo", "sts/db")
    local_cluster.run("scale", "sts/db", "--replicas=0")
    local_cluster.run("delete", "sts", "db")


def test_a_job(local_cluster: HollowCluster) -> None:
    local_cluster.run("create", "job", "once", "--image=demo", "--", "sleep", "1000")
    local_cluster.eventually("once-", "get", "pods", "-l", "job-name=once")
    assert re.search("once +Running +0/1", local_cluster.run("get", "jobs"))
    assert "Pods Statuses" in local_cluster.run("describe", "job", "once")
    local_cluster.run("delete", "job", "once")
    local_cluster.run("wait", "--for=delete", "pod", "-l", "job-name=once", "--timeout=20s")


def test_set_env_and_resources(web: HollowCluster) -> None:
    web.run("set", "env", "deployment/web", "NEW=1", "MODE-")
    names = deployment(web, ".spec.template.spec.containers[0].env[*].name")
    assert "NEW" in names and "MODE" not in names
    web.run("set", "resources", "deployment/web", "--limits=memory=128Mi")
    assert "128Mi" in deployment(web, ".spec.template.spec.containers[0].resources")
    assert "no such container; it has main" in web.refused("set", "image", "deploy/web", "x=y")


def test_set_env_switches_between_value_and_value_from(web: HollowCluster) -> None:
    web.run("set", "env", "deployment/web", "PASSWORD=plain")
    path = ".spec.template.spec.containers[0].env[?(@.name=='PASSWORD')]"
    assert deployment(web, path) == '{"name":"PASSWORD","value":"plain"}'
    web.run("set", "env", "deployment/web", "--from=secret/keys", "--keys=password")
    assert '"secretKeyRef":{"key":"password","name":"keys"}' in deployment(web, path)
    output = web.run("set", "env", "deployment/web", "--list", "-c=ma*")
    assert "# PASSWORD <set to the key 'password' in secret 'keys'>" in output


def test_set_local_does_not_change_the_cluster(web: HollowCluster, files: Path) -> None:
    (files / "web.yaml").write_text(objects.DEPLOYMENT)
    out = web.run("set", "image", "-f", "web.yaml", "main=other:3", "--local", "-o=yaml")
    assert "image: other:3" in out
    assert deployment(web, ".spec.template.spec.containers[0].image") != "other:3"


def test_rollout_reports_why_new_pods_are_not_running(local_cluster: HollowCluster) -> None:
    text = objects.DEPLOYMENT.replace("name: web\n", "name: stuck\n", 1)
    local_cluster.run("apply", "-f", "-", stdin=text.replace("cpu: 50m", "cpu: 900"))
    result = local_cluster.attempt("rollout", "status", "deployment/stuck", "--timeout=3s")
    assert "Waiting for deployment" in result.out
    assert "  pod/stuck-" in result.out and "cpu" in result.out
    assert result.out.count("  pod/") == 1
    assert result.err == 'error: deployment "stuck" did not roll out within 3 s\n'
    local_cluster.run("delete", "deployment/stuck")


def test_expose_and_run(web: HollowCluster) -> None:
    assert web.run("expose", "deployment/web", "--name=other", "--port=80") == (
        "service/other created\n"
    )
    shown = "jsonpath={.spec.selector.app} {.metadata.labels} {.spec.ports[0].protocol}"
    assert web.run("get", "svc", "other", "-o", shown) == 'web {"app":"web"} TCP'
    web.eventually("endpoints/other", "get", "ep", "-o", "name")
    assert web.refused("get", "ep", "nope") == 'endpoints "nope" not found'
    assert web.refused("expose", "cm/x", "--port=80") == "configmaps cannot be exposed"
    assert web.run("run", "one", "--image=demo", "--env=A=b", "--", "sleep", "9") == (
        "pod/one created\n"
    )
    shown = web.run("get", "pod/one", "-o", "jsonpath={.spec.containers[0].args}{.metadata.labels}")
    assert shown == '["sleep","9"]{"run":"one"}'
    web.run("run", "two", "--image=demo", "--image-pull-policy=Never")
    assert web.run("get", "pod/two", "-o", "jsonpath={..imagePullPolicy}") == "Never"


def test_logs_and_exec_name_what_is_missing(web: HollowCluster) -> None:
    assert web.refused("logs", "gone") == (
        'pods "gone" not found; to read the logs of deleted pods, add --search'
    )
    assert web.refused("logs", "foo/web") == '"foo/web" is not a pod, workload or Service'
    assert 'resource type "foo"' in web.refused("logs", "foo/web", "--search")
    assert web.attempt("logs", "deploy/web", "--grep=x").err == "No matching lines found.\n"
    error = web.refused("logs", "deployment/web", "-c", "nope")
    assert 'container "nope" is not in pod' in error and "it has main" in error
    web.run("create", "configmap", "plain")
    assert web.refused("logs", "cm/plain") == "configmaps have no pods of their own"
    assert "it has main" in web.refused("exec", "deploy/web", "-c", "nope", "--", "ls")
    assert "you must specify a command" in web.refused("exec", "deploy/web", code=2)

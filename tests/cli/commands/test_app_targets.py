"""`deploy`, `compose` and `app` act where the user thinks, and delete data only when told to."""

from __future__ import annotations

import itertools
import json

import pytest

from holdfast.applications.operations import removal
from tests.cli.commands.release_plans import changes_nothing

pytestmark = pytest.mark.timeout(240)

_numbers = itertools.count()
DEPLOY = "deploy", "-f", "compose.yaml"
TASK = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: "@yearly"
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: report, image: report}]
          volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""
CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
OTHER = "{apiVersion: v1, kind: ConfigMap, metadata: {name: other}}"


@pytest.fixture
def production(shared_cluster, files):
    """Yield a namespace of the name of the project in the working directory."""
    cluster = shared_cluster.inside(f"shop-{next(_numbers)}")
    write(files, cluster.namespace)
    yield cluster
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


@pytest.fixture
def staging(shared_cluster, production):
    cluster = shared_cluster.inside(f"{production.namespace}-staging")
    yield cluster
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def write(files, name, volumes=("data:/data:nocopy",), services=("web",)):
    service = {"image": "web", "restart": "always", "scale": 0, "volumes": volumes}
    service["deploy"] = {"update_config": {"monitor": "1s", "failure_action": "rollback"}}
    project = {"services": dict.fromkeys(services, service), "volumes": {"data": {"name": "data"}}}
    (files / "compose.yaml").write_text(json.dumps({"name": name, **project}))


def names(cluster, kinds="deployments,pvc,secrets"):
    items = json.loads(cluster.run("get", kinds, "-ojson"))["items"]
    return {
        each["metadata"]["name"]
        for each in items
        if not each["metadata"].get("ownerReferences")
        and "deletionTimestamp" not in each["metadata"]
    }


def test_a_kubeconfig_for_staging_never_reaches_production(shared_cluster, production, staging):
    first = production.attempt(*DEPLOY).err.splitlines()[0]
    assert first.startswith("Target: ") and production.namespace in first
    assert "https://127.0.0.1:" in first
    before = names(production)
    up, down, execute = (
        ("compose", "up", "-d"),
        ("compose", "down"),
        ("compose", "exec", "web", "ls"),
    )
    for command in (DEPLOY, up, down, execute):
        assert f"-n {production.namespace} or -n {staging.namespace}" in staging.refused(*command)
    for command in (DEPLOY, up, down):  # This context names no namespace.
        assert f"-n {production.namespace} or -n default" in shared_cluster.refused(*command)
    shared_cluster.run("compose", "ps")

    staging.run(*DEPLOY, "-n", staging.namespace)
    for command in (DEPLOY, ("app", "set", "A=1"), down, up, (*down, "-v", "--yes")):
        result = staging.attempt(*command)
        assert result.code == 0 and staging.namespace in result.err.splitlines()[0], result.err
    assert (names(production), names(staging)) == (before, set())


def test_up_applies_no_override_file_to_a_deployed_project_unasked(production, files):
    production.run(*DEPLOY)
    (files / "compose.override.yaml").write_text("services: {web: {image: debug}}")
    assert "compose.override.yaml" in production.refused("compose", "up", "-d")
    assert changes_nothing(production.run(*DEPLOY))
    production.run("compose", "-f", "compose.yaml", "-f", "compose.override.yaml", "up", "-d")


def test_two_namespaces_never_write_into_one_folder(production, staging, files):
    write(files, production.namespace, ["./data:/data"])
    up = "compose", "up", "-d", "--bind-mounts=host", "--bind-node=node-0", "-n"
    production.run(*up, production.namespace)
    assert f"{files}/data" in staging.refused(*up, staging.namespace)
    production.run(*up, production.namespace)
    write(files, production.namespace, ["./data:/data:ro"])
    staging.run(*up, staging.namespace)


@pytest.mark.parametrize("command", ["app remove --delete-data", "compose down -v"])
def test_without_a_terminal_deployed_data_needs_yes(production, command):
    production.run(*DEPLOY)
    for _ in ("running", "stopped"):
        before = names(production)
        assert "add --yes" in production.refused(*command.split(), stdin="y\n", code=2)
        assert names(production) == before
        production.run("compose", "down")
    # No pod has used the claim, so it has no volume that could be taken back.
    assert "holdfast volume adopt" not in production.attempt(*command.split(), "--yes").err
    assert not names(production)


def test_down_fails_if_pods_do_not_stop(production, files, monkeypatch):
    monkeypatch.setattr(removal, "STOP_MARGIN_S", 1.0)
    (files / "compose.yaml").write_text("services: {web: {image: web, stop_grace_period: 1s}}")
    compose = "compose", "-p", production.namespace
    production.run(*compose, "up", "-d")
    pod = production.run("get", "pods", "-oname").strip()
    production.run("patch", pod, "-p", '{"metadata": {"finalizers": ["example.com/hold"]}}')
    result = production.attempt(*compose, "down")
    production.run("patch", pod, "-p", '{"metadata": {"finalizers": null}}')
    assert result.code == 1 and "may still be running" in result.err


def test_variables_stay_until_the_data_is_deleted(production, files):
    def variables():
        return production.run("app", "variables", "--service=web", "--show-values")

    write(files, production.namespace, [])
    production.run(*DEPLOY)
    production.run("app", "set", "KEY=secret")
    production.run("compose", "down")
    production.run("compose", "up", "-d")
    assert variables() == "KEY=secret\n"
    assert "set KEY" in production.run("app", "releases")

    write(files, production.namespace, [], ["other"])
    production.run(*DEPLOY, "--remove-orphans")
    production.run("apply", "--prune", "--all", "-f-", stdin=OTHER)
    write(files, production.namespace, [])
    production.run(*DEPLOY, "--remove-orphans")
    assert variables() == "KEY=secret\n"

    assert "app remove --delete-data" in production.attempt("app", "remove").err
    production.run(*DEPLOY)
    assert variables() == "KEY=secret\n"
    production.run("app", "remove")
    production.run("app", "remove", "--delete-data", "--yes")
    assert not names(production)


def test_the_variables_of_a_removed_application_do_not_hide_another(production):
    production.run(*DEPLOY)
    production.run("create", "secret", "generic", f"{production.namespace}-env")
    labels = f"app={production.namespace}", "app.kubernetes.io/managed-by=holdfast-deploy"
    production.run("label", f"secret/{production.namespace}-env", *labels)
    for flags in ((), ("-a", production.namespace)):
        assert "deploy" in production.run("app", "releases", *flags)
    assert "delete secret" in production.refused("app", "remove", "--delete-data", "--yes")


@pytest.mark.parametrize("command", ["app remove --delete-data", "compose down -v"])
def test_a_volume_that_another_task_mounts_stays_with_the_variables(production, command):
    production.run(*DEPLOY)
    production.run("app", "set", "KEY=secret")
    production.run("apply", "-f-", stdin=TASK)
    production.run(*command.split(), "--yes")
    assert {"data", "web-env"} <= names(production)


def test_a_prune_with_data_keeps_a_volume_that_a_task_mounts(production):
    prune = "apply", "--prune", "--prune-data", "--applyset=set", "-f-"
    production.run(*prune, stdin=f"{CLAIM}---{TASK}")
    assert "cronjob/report mounts it" in production.attempt(*prune, stdin=TASK).err
    production.run(*prune, stdin=OTHER)
    assert not names(production, "pvc,cronjobs")

"""Test `apply --wait`, `--atomic` and `--applyset` on hollow nodes, where `false` crashes."""

from __future__ import annotations

import itertools
import json
import signal
from pathlib import Path

import pytest

from tests.cli import objects
from tests.cli.commands.waited_objects import (
    CLAIM,
    FAILING_JOB,
    NAMESPACE,
    apply,
    exists,
    web,
)
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(180)
_numbers = itertools.count()

COLORS = "{.items[0].data.color}{.items[1].data.color}"


@pytest.fixture
def lab(shared_cluster: HollowCluster) -> HollowCluster:
    return shared_cluster.inside(f"apply-wait-{next(_numbers)}")


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet"])
def test_wait_prints_the_ready_objects(lab: HollowCluster, kind: str) -> None:
    result = apply(lab, "--wait -o json", web(kind=kind), objects.SERVICE, CLAIM)
    assert result.code == 0, result.err
    status = json.loads(result.out)["items"][0]["status"]
    assert status.get("readyReplicas") or status.get("numberReady")
    assert result.err.endswith("3 objects are ready\n")


def test_a_server_dry_run_tells_a_change_from_none(lab: HollowCluster) -> None:
    assert apply(lab, "", objects.config("a"), objects.config("b")).code == 0
    result = apply(lab, "--dry-run=server", objects.config("a", "blue"), objects.config("b"))
    assert [line.split()[1] for line in result.out.splitlines()] == ["configured", "unchanged"]


def test_a_config_map_does_not_repeat_the_progress_of_its_workload(lab: HollowCluster) -> None:
    metadata = '{name: web, annotations: {holdfast.dev/roll-on-change: "true"}}'
    reader = web("false").replace("{name: web}", metadata)
    reader += "        envFrom: [{configMapRef: {name: a}}]\n"
    result = apply(lab, "--wait", objects.config("a"), reader)
    assert "error: deployment.apps/web failed" in result.err
    assert "configmap/a: " not in result.err and "configmap/a failed" not in result.err


def test_a_crash_fails_early_and_its_fix_ignores_the_old_pods(lab: HollowCluster) -> None:
    result = apply(lab, "--wait", web("false", probe=""))
    assert result.code == 1
    assert "error: deployment.apps/web failed: pod web-" in result.err
    assert "container main ended with exit code 1" in result.err
    assert apply(lab, "--wait --server-side", web()).code == 0


def test_a_service_needs_an_endpoint_unless_no_pod_is_wanted(lab: HollowCluster) -> None:
    result = apply(lab, "--wait --timeout=300ms", objects.SERVICE)
    assert result.code == 1
    assert "service/web is not ready after 0.3 s: it has no endpoints" in result.err
    assert apply(lab, "--wait", objects.SERVICE, web() + "  replicas: 0\n").code == 0


@pytest.mark.parametrize("mode", ["", "--server-side"])
def test_atomic_takes_everything_back_and_prunes_nothing(lab: HollowCluster, mode: str) -> None:
    flags = f"--atomic --prune --applyset=app {mode}"
    assert apply(lab, flags, objects.config("a"), objects.config("old"), web()).code == 0
    before = lab.get("deployment/web")["spec"]
    new = (objects.config("a", "blue"), objects.config("new"), web("other"))
    result = apply(lab, flags, *new, FAILING_JOB)
    assert result.code == 1
    assert "job.batch/migrate failed: Job has reached the specified backoff limit" in result.err
    assert "error: the change was taken back\n" in result.err
    assert lab.get("cm/a")["data"] == {"color": "red"}
    assert lab.get("deployment/web")["spec"] == before
    assert exists(lab, "cm/old") and not exists(lab, "cm/new") and not exists(lab, "job/migrate")
    result = apply(lab, flags, *new)
    assert result.code == 0, result.err
    assert result.lines[-1] == "configmap/old pruned"


def test_atomic_writes_nothing_if_the_dry_run_fails(lab: HollowCluster) -> None:
    result = apply(lab, "--atomic", objects.config("a"), objects.config("Bad_Name"))
    assert (result.code, result.out) == (1, "")
    assert "nothing was changed" in result.err
    assert not exists(lab, "cm/a")


def test_atomic_deletes_a_namespace_that_it_created(lab: HollowCluster) -> None:
    name = f"{lab.namespace}-new"
    result = apply(lab, f"--atomic --applyset=app -n {name}", NAMESPACE.format(name), FAILING_JOB)
    assert "error: the change was taken back\n" in result.err
    assert not exists(lab, "namespace", name)


def test_ctrl_c_keeps_data_and_the_changes_of_others(lab: HollowCluster, files: Path) -> None:
    apply(lab, "", objects.config("same"), objects.config("other"))
    user = (
        objects.pod("user") + "  volumes: [{name: d, persistentVolumeClaim: {claimName: data}}]\n"
    )
    changed = (objects.config(name, "blue") for name in ("same", "other", "new"))
    (files / "f.yaml").write_text("---\n".join((*changed, CLAIM, user, objects.SERVICE)))
    with lab.process("apply", "--atomic", "-f", "f.yaml") as process:
        try:
            lab.eventually("Bound", "get", "pvc")
            lab.eventually("blueblue", "get", "cm", "same", "other", "-o", f"jsonpath={COLORS}")
            for name, key in (("same", "color"), ("other", "size"), ("new", "color")):
                lab.run("patch", "cm", name, "-p", json.dumps({"data": {key: "theirs"}}))
        finally:
            process.send_signal(signal.SIGINT)
        _, errors = process.communicate()
    assert process.returncode == 130, errors
    assert "configmap/same was not restored: someone else has changed data.color since" in errors
    assert "configmap/new was not deleted: someone else has changed it since" in errors
    assert "persistentvolumeclaim/data was not deleted: it has a volume" in errors
    assert "taken back, except for 3 objects" in errors
    assert lab.get("cm/other")["data"] == {"color": "red", "size": "theirs"}
    assert not exists(lab, "service/web") and not exists(lab, "pod/user")


def test_an_applyset_prunes_other_kinds_scopes_and_namespaces(lab: HollowCluster) -> None:
    other = f"{lab.namespace}-other"
    far = objects.config("far").replace("\ndata:", f"\n  namespace: {other}\ndata:")
    flags, kept = "--prune --applyset=app", objects.config("kept")
    lab.run("create", "configmap", "stranger")
    assert apply(lab, flags, NAMESPACE.format(other), far, objects.SERVICE, kept).code == 0
    apply(lab, flags, "")
    apply(lab, flags, kept, "{apiVersion: v1, kind: Servise, metadata: {name: web}}")
    preview = ("-f", "-", *flags.split())
    assert "--- live service/web" in lab.attempt("diff", *preview, stdin=kept).out
    assert "1 unchanged, 3 pruned" in lab.run("plan", *preview, stdin=kept)
    assert "service/web pruned (server" in apply(lab, f"{flags} --dry-run=server", kept).out
    assert apply(lab, flags, kept).lines == [
        "configmap/kept unchanged",
        "configmap/far pruned",
        f"namespace/{other} pruned",
        "service/web pruned",
    ]
    annotations = lab.get("secret/app")["metadata"]["annotations"]
    assert annotations["applyset.kubernetes.io/contains-group-kinds"] == "ConfigMap"
    assert exists(lab, "cm/stranger")
    assert "belongs to another ApplySet" in apply(lab, "--applyset=second", kept).err
    assert "is not the parent" in apply(lab, "--applyset=cm/stranger", objects.SERVICE).err


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--prune", "--applyset NAME"),
        ("--prune --all --applyset=a", "exactly one"),
        ("--timeout=1s", "--timeout needs --wait"),
        ("--wait --timeout=soon", "is not a duration"),
        ("--applyset=pod/a", "--applyset must be"),
    ],
)
def test_usage_errors(local_cluster: HollowCluster, flags: str, message: str) -> None:
    result = apply(local_cluster, flags, objects.config("a"))
    assert result.code == 2
    assert message in result.err

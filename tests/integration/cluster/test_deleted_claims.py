"""Test that the data of a deleted claim or namespace can be taken back, as the commands say."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from tests.support.cluster import HOLDFAST, Cluster
from tests.support.objects import (
    claim_spec,
    demo_pod_spec,
    deployment_manifest,
    documents,
    manifest,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
NAMESPACE = "deleted-claims"
VOLUMES = [
    {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
    {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim_spec()}}},
]
DB_POD = demo_pod_spec(
    "db", command=["sleep", "3600"], volumeMounts=[{"name": "data", "mountPath": "/data"}]
)
MANIFEST = documents(
    manifest(
        "v1", "PersistentVolumeClaim", "data", metadata={"labels": {"app": "db"}}, spec=claim_spec()
    ),
    deployment_manifest("db", DB_POD | {"volumes": VOLUMES}),
)


def test_a_deleted_claim_and_a_deleted_namespace_get_their_data_back(
    one_node: Cluster, tmp_path: Path
) -> None:
    lab, manifest, editor = one_node, tmp_path / "db.yaml", "--as=jane"
    manifest.write_text(MANIFEST)

    def holdfast(*arguments: str) -> str:
        result = lab.attempt(HOLDFAST, "-n", NAMESPACE, *arguments)
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr

    def start() -> None:
        holdfast("apply", "-f", str(manifest), "--wait")

    def add_editor() -> None:
        holdfast("create", "rolebinding", "jane", "--clusterrole=edit", "--user=jane")

    def printed_adoption(output: str) -> list[str]:
        (command,) = re.findall(r"holdfast (volume adopt .*)", output)
        return shlex.split(command, comments=True)

    def has_orders() -> bool:
        read = ("exec", "deployment/db", "--", "cat", "/data/orders")
        return lab.attempt(HOLDFAST, "-n", NAMESPACE, *read).stdout == "42\n"

    def volumes() -> list[str]:
        items = lab.items("pv")
        return [each for each in items if each["spec"]["claimRef"]["namespace"] == NAMESPACE]

    lab.holdfast("create", "namespace", NAMESPACE)
    add_editor()
    start()
    holdfast("exec", "deployment/db", "--", "sh", "-c", "echo 42 >/data/orders")
    assert "would stay for 7 days" in holdfast("plan", "--delete", "-f", str(manifest))
    adoption = printed_adoption(holdfast("delete", "-f", str(manifest), editor))
    name = adoption[2]
    until(lambda: not volumes(), "the PersistentVolumes are gone")
    assert re.findall(r"pvc-\S+", holdfast("volume", "list", editor)) == [name]
    holdfast(*adoption, editor)
    assert name in holdfast("get", "pvc", "-l", "app=db")
    start()
    assert has_orders()

    assert printed_adoption(holdfast("delete", "namespace", NAMESPACE)) == adoption
    lab.holdfast("create", "namespace", NAMESPACE)
    add_editor()
    start()
    assert not has_orders()
    assert name not in holdfast("volume", "list", editor)
    assert "there is no deleted" in lab.refused(*adoption, editor)
    assert "with -n" in lab.refused(*adoption[:3])
    holdfast(*adoption)
    until(has_orders, "the pod has the old data")

    holdfast("delete", "namespace", NAMESPACE)
    assert "--yes" in lab.refused("volume", "discard", "--all", "-n", NAMESPACE)
    assert holdfast("volume", "discard", "--all", "--yes").count("discarded") == 2
    assert not [*lab.data_dir.glob(f"nodes/*/volumes/*{name}")]

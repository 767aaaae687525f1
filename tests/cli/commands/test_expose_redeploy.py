"""Test that a deployment does not delete what `expose` and `debug` derived from its objects."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.api.objects.applysets import PART_OF
from tests.support.hollow_cluster import HollowCluster

APPLY = ("apply", "-f", "web.json", "--applyset=web", "--prune")
DEPLOYMENTS = {"apply": APPLY, "server": (*APPLY, "--server-side"), "compose": ("compose",)}


def _labels(cluster: HollowCluster, name: str) -> dict[str, str]:
    return json.loads(cluster.run("get", name, "-ojson"))["metadata"].get("labels", {})


def _write_files(cluster: HollowCluster, files: Path, service: str) -> None:
    """Describe the Deployment "web" and a Service, as manifests and as a Compose project."""
    items = [
        json.loads(cluster.run("create", *words, "--dry-run=client", "-ojson"))
        for words in (
            ("deployment", "web", "--image=web"),
            ("service", "clusterip", service, "--tcp=80"),
        )
    ]
    web = {"image": "web", "restart": "always", "container_name": service}
    (files / "web.json").write_text(
        json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    )
    (files / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))


@pytest.mark.timeout(180)
@pytest.mark.parametrize("tool", DEPLOYMENTS)
def test_exposed_hosts_survive(local_cluster: HollowCluster, files: Path, tool: str) -> None:
    cluster, deploy = local_cluster.inside(f"redeploy-{tool}"), DEPLOYMENTS[tool]
    if tool == "compose":
        deploy += ("-p", cluster.namespace, "up", "-d")
    _write_files(cluster, files, "first")
    cluster.run(*deploy)
    expose = ("expose", "deployment/web", "--port=80", "-oname")
    exposed = cluster.run(*expose, "--name=new", f"--host=new.{tool}.example").split()
    # kubectl and earlier releases copy every label.
    copied = ",".join(map("=".join, _labels(cluster, "deployment/web").items()))
    exposed += cluster.run(
        *expose, "--name=old", f"--host=old.{tool}.example", "-l", copied
    ).split()
    cluster.run("annotate", "service/old", "edited=yes")

    _write_files(cluster, files, "second")
    cluster.run(*deploy)
    remaining = cluster.run("get", "services,ingresses,networkpolicies", "-oname").split()
    assert {*exposed, "service/second"} <= set(remaining)
    assert "service/first" not in remaining
    for name in ("service/new", "ingress/new"):
        assert _labels(cluster, name) == ({} if tool == "compose" else {"app": "web"})
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")


def test_a_debug_copy_is_not_pruned(local_cluster: HollowCluster, files: Path) -> None:
    cluster = local_cluster.inside("redeploy-debug")
    pod = cluster.run("run", "web", "--image=web", "--dry-run=client", "-ojson")
    (files / "web.json").write_text(pod)
    cluster.run(*APPLY)
    cluster.run(
        "debug", "web", "--copy-to=copy", "--image=a", "--keep-labels", "--keep-annotations"
    )
    assert PART_OF not in _labels(cluster, "pod/copy")
    assert "pruned" not in cluster.run(*APPLY)
    assert "pruned" not in cluster.run("apply", "-f", "web.json", "--prune", "--all")
    cluster.run("delete", "namespace", cluster.namespace, "--wait=false")

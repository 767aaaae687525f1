"""Test `cordon`, `uncordon`, `drain` and `taint` on hollow nodes.

The fixture `local_cluster` is the shared test cluster, with a namespace for this module (see
tests/cli/conftest.py). A cluster's `refused` runs a command that must fail, and returns the error
message. Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from statistics import mode

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.cli.commands import taint
from tests.cli import objects
from tests.support.hollow_cluster import NODES, HollowCluster


@pytest.fixture
def uncordoned(local_cluster: HollowCluster) -> Iterator[None]:
    """Uncordon the nodes afterwards, even if the test fails, because other tests share them."""
    yield
    for node in NODES:
        local_cluster.run("uncordon", node)


@pytest.mark.usefixtures("uncordoned")
def test_drain_respects_disruption_budgets(local_cluster: HollowCluster) -> None:
    local_cluster.run("create", "deployment", "guarded", "--image=web", "--replicas=4")
    local_cluster.run("create", "pdb", "guarded", "--selector=app=guarded", "--min-available=4")
    local_cluster.run("wait", "deployment/guarded", "--for=condition=Available", "--timeout=20s")
    local_cluster.run("wait", "pods", "-l", "app=guarded", "--for=condition=Ready", "--timeout=20s")
    node_names = local_cluster.run(
        "get", "pods", "-l", "app=guarded", "-o", "jsonpath={.items[*].spec.nodeName}"
    )
    node = mode(node_names.split())  # has at least two pods, so one eviction must wait
    drain = ("drain", node, "--pod-selector=app=guarded", "--grace-period=1")
    error = local_cluster.refused(*drain, "--timeout=1s")
    assert f"node/{node} was not drained within 1 s" in error
    assert (
        len(local_cluster.run("get", "pods", "-l", "app=guarded", "-o", "name").splitlines()) == 4
    )
    local_cluster.run("patch", "pdb/guarded", "-p", '{"spec": {"minAvailable": 3}}')
    local_cluster.run(
        "wait", "pdb/guarded", "--for=jsonpath={.status.disruptionsAllowed}=1", "--timeout=20s"
    )
    assert local_cluster.run("get", "pdb").split()[-4:-1] == ["3", "N/A", "1"]
    out = local_cluster.run(*drain, "--timeout=60s")
    assert "waiting: cannot evict pod" in out
    assert "the disruption budget guarded needs 3 healthy pods and has 3" in out
    assert out.splitlines()[-1] == f"node/{node} drained"


@pytest.mark.usefixtures("uncordoned")
def test_drain_names_the_pods_that_lose_their_files(local_cluster: HollowCluster) -> None:
    drain = (*_single_replica(local_cluster, "files"), "--dry-run=server")
    assert "lose the files" not in local_cluster.attempt(*drain).err
    local_cluster.run("label", "pods", "-lapp=files", f"{COMPOSE_PROJECT}=shop")
    assert "lose the files outside their volumes" in local_cluster.attempt(*drain).err
    assert "lose the files" not in local_cluster.attempt(*drain, "--delete-emptydir-data").err
    local_cluster.run("delete", "deployment/files")


def _single_replica(cluster: HollowCluster, name: str) -> tuple[str, ...]:
    """Create a Deployment with one pod, and return the command that drains that pod's node."""
    cluster.run("create", "deployment", name, "--image=web")
    cluster.run("rollout", "status", f"deployment/{name}", "--timeout=30s")
    node = cluster.run("get", "pods", f"-lapp={name}", "-o", "jsonpath={.items[0].spec.nodeName}")
    return "drain", node, f"--pod-selector=app={name}"


@pytest.mark.usefixtures("uncordoned")
def test_drain_starts_the_replacement_of_a_single_replica_first(
    local_cluster: HollowCluster,
) -> None:
    drain = _single_replica(local_cluster, "only")
    local_cluster.run("create", "pdb", "veto", "--selector=app=only", "--max-unavailable=0")
    assert "was not drained" in local_cluster.refused(*drain, "--timeout=1s")
    local_cluster.run("delete", "pdb/veto")
    # This budget denies the eviction of the only pod, so the drain can end only by a replacement.
    local_cluster.run("create", "pdb", "only", "--selector=app=only", "--min-available=1")
    assert "starts on another node first" in local_cluster.run(*drain, "--timeout=60s")
    local_cluster.run("delete", "pdb/only", "deployment/only")


@pytest.mark.usefixtures("uncordoned")
@pytest.mark.parametrize("obstacle", ["cordon", "quota"])
def test_drain_does_not_wait_for_an_impossible_replacement(
    local_cluster: HollowCluster, obstacle: str
) -> None:
    drain = _single_replica(local_cluster, obstacle)
    if obstacle == "cordon":
        local_cluster.run("cordon", *NODES)
    else:
        quota = (
            "{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: 0}}}"
        )
        local_cluster.run("apply", "-f", "-", stdin=quota)
    result = local_cluster.attempt(*drain, "--timeout=60s")
    local_cluster.run("delete", "resourcequota/q", f"deployment/{obstacle}", "--ignore-not-found")
    assert result.code == 0, result.err


def test_create_pdb_needs_min_available_or_max_unavailable(local_cluster: HollowCluster) -> None:
    flags = ("create", "pdb", "other", "--selector=app in (web,api),tier", "--dry-run=server")
    assert "one of --min-available and --max-unavailable" in local_cluster.refused(*flags, code=2)
    spec = local_cluster.run(*flags, "--max-unavailable=50%", "-o", "jsonpath={.spec}")
    assert '"maxUnavailable":"50%"' in spec.replace(" ", "")
    assert "must be" in local_cluster.refused(*flags, "--min-available=many")


def test_cordon_and_uncordon(local_cluster: HollowCluster) -> None:
    assert local_cluster.run("cordon", "node-1") == "node/node-1 cordoned\n"
    assert local_cluster.run("cordon", "node-1") == "node/node-1 already cordoned\n"
    assert "SchedulingDisabled" in local_cluster.run("get", "node", "node-1")
    assert local_cluster.run("uncordon", "node/node-1") == "node/node-1 uncordoned\n"
    assert "name nodes or give -l" in local_cluster.refused("cordon", code=2)
    assert local_cluster.refused("cordon", "node-9") == 'nodes "node-9" not found'


def test_taint_and_untaint(local_cluster: HollowCluster) -> None:
    assert (
        local_cluster.run("taint", "node", "node-1", "k=v:PreferNoSchedule")
        == "node/node-1 tainted\n"
    )
    assert "add --overwrite" in local_cluster.refused(
        "taint", "node", "node-1", "k=w:PreferNoSchedule"
    )
    assert "Taints:" in local_cluster.run("describe", "node/node-1")
    assert local_cluster.run("taint", "node", "node-1", "k-") == "node/node-1 untainted\n"
    assert "is not on node/node-1" in local_cluster.refused("taint", "node", "node-1", "k-")
    assert "effect must be one of" in local_cluster.refused(
        "taint", "node", "node-1", "k=v:Sometimes"
    )


def test_taint_keeps_a_concurrently_added_taint_and_its_time(local_cluster: HollowCluster) -> None:
    other = {"key": "other", "effect": "PreferNoSchedule", "timeAdded": "2020-01-01T00:00:00Z"}

    async def taint_a_stale_node() -> None:
        async with Client.connect(kubeconfig.load((local_cluster.kubeconfig,), None)) as client:
            stale = await client.get("nodes", "node-1")
            body = json.dumps([{"op": "add", "path": "/spec/taints", "value": [other]}])
            await client.patch("nodes", "node-1", "", "json", body.encode())
            await taint.update_taints(client, stale, ["mine:PreferNoSchedule"], overwrite=False)

    asyncio.run(taint_a_stale_node())
    taints = local_cluster.get("node/node-1")["spec"]["taints"]
    local_cluster.run("taint", "node", "node-1", "mine-", "other-")
    assert other in taints
    assert {"key": "mine", "effect": "PreferNoSchedule"} in taints


def test_drain_needs_force_for_a_pod_without_a_controller(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=objects.pod("alone"))
    local_cluster.run("wait", "pod/alone", "--for=condition=Ready", "--timeout=20s")
    node = local_cluster.run("get", "pod/alone", "-o", "jsonpath={.spec.nodeName}")
    assert node in NODES
    error = local_cluster.refused("drain", node, "--pod-selector=app=alone")
    assert (
        f"{local_cluster.namespace}/alone (has no controller to replace it: add --force)" in error
    )
    out = local_cluster.run(
        "drain", node, "--pod-selector=app=alone", "--force", "--grace-period=1"
    )
    assert out.splitlines()[-1] == f"node/{node} drained"
    local_cluster.refused("get", "pod/alone")
    local_cluster.run("uncordon", node)

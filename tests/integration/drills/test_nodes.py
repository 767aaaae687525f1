"""The drills of nodes: a cloned machine, deleted Nodes, and a node's stopped programs."""

from __future__ import annotations

import pytest

from holdfast.api.local import machine_identity
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.control.registry.deleted_nodes import DELETED_AT
from tests.integration.drills.drill import EFFECT_S, Drill, DrillOutcome
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]

WORKER = "node-1"
NODE_DIR = "/var/lib/holdfast/node"
RECORD = f"{NODE_DIR}/{machine_identity.FILE}"
CTR = ("ctr", "--namespace=k8s.io")


def nodes(cluster: InstalledCluster) -> dict[str, tuple]:
    """Return each Node's pod ranges, labels and own taints, unless it is being deleted."""
    return {
        node["metadata"]["name"]: (
            node["spec"]["podCIDRs"],
            node["metadata"]["labels"],
            [taint for taint in node["spec"].get("taints", ()) if "/" not in taint["key"]],
        )
        for node in cluster.items("nodes")
        if DELETED_AT not in node["metadata"].get("annotations", {})
    }


def assert_idle(cluster: InstalledCluster, clone: str) -> None:
    assert not cluster.run(clone, *CTR, "tasks", "list", "--quiet")
    assert "haproxy" not in cluster.attempt(clone, "sh", "-c", "cat /proc/[0-9]*/comm").stdout
    assert "10.244." not in cluster.run(clone, "ip", "route")


def test_deleted_nodes_return_and_their_containers_keep_running(drill: Drill) -> None:
    cluster, drill.is_reusable = drill.cluster, False
    cluster.holdfast("label", "node", WORKER, "node-role.kubernetes.io/database=")
    cluster.holdfast("taint", "nodes", WORKER, "database:PreferNoSchedule")
    before, containers = nodes(cluster), cluster.containers()
    for name in before:  # This is what kubectl sends, and what it waits for.
        path = f"/api/v1/nodes/{name}"
        deleted = drill.observer.request("DELETE", path, on="control-2")["details"]["uid"]
        assert drill.observer.request("GET", path)["metadata"]["uid"] != deleted
    drill.wait_until_well()
    assert (nodes(cluster), cluster.containers()) == (before, containers)

    for name in (FIRST, WORKER):
        cluster.run(name, "systemctl", "stop", "holdfast-node")
    drill.type(FIRST, "holdfast delete nodes --all")
    for name in (WORKER, FIRST):
        cluster.run(name, "systemctl", "start", "--no-block", "holdfast-node")
    drill.wait_until_well()
    assert (nodes(cluster), cluster.containers()) == (before, containers)

    cluster.holdfast("cordon", WORKER)
    cluster.holdfast("delete", "node", WORKER)
    until(lambda: not cluster.run(WORKER, *CTR, "tasks", "list", "--quiet"), "no pods", EFFECT_S, 2)
    assert WORKER not in nodes(cluster)
    metadata = {"name": WORKER, "labels": before[WORKER][1]}
    moved = {"metadata": metadata, "spec": {"podCIDR": "10.244.77.0/24"}}
    drill.observer.request("POST", "/api/v1/nodes", moved)
    cluster.run(WORKER, "systemctl", "restart", "holdfast-node")
    drill.wait_until_well()


def test_a_clone_runs_nothing_and_joins_as_a_new_node(drill: Drill) -> None:
    cluster = drill.cluster
    cluster.holdfast("label", "node", WORKER, f"{GATEWAY_NODE_LABEL}=true")
    exists = "test", "-e", f"{NODE_DIR}/gateway/{machine_identity.FILE}"
    until(lambda: not cluster.attempt(WORKER, *exists).returncode, "a gateway", EFFECT_S, 2)
    clone = drill.clone(WORKER)
    cluster.run(clone, "hostname", WORKER)
    assert cluster.addresses[clone] in drill.wait_for_report("NodeCloned").cause
    drill.type(FIRST, f"holdfast why node/{WORKER}")
    assert "is running" in cluster.refused("repair", "--yes", "--replace-original", on=clone)
    assert_idle(cluster, clone)

    cluster.run(clone, "rm", RECORD)  # Now only the leader can recognize it.
    until(
        lambda: "true" in cluster.attempt(clone, "cat", RECORD).stdout, "a rejection", EFFECT_S, 2
    )
    cluster.machines.power_off(WORKER)
    drill.wait_for_report("Unreachable")
    cluster.machines.power_on(WORKER)
    until(lambda: not drill.observer.symptoms(), "the original", EFFECT_S, 2)
    until(lambda: len(drill.reports()) == 1, "only the clone's report", EFFECT_S, 2)
    assert_idle(cluster, clone)

    volumes = cluster.run(clone, "ls", "-lR", f"{NODE_DIR}/volumes")
    assert drill.recover([f"nodes/{WORKER}"]) is DrillOutcome.CURED
    drill.observer.nodes = list(nodes(cluster))
    assert len(drill.observer.nodes) == len(cluster.names)
    drill.wait_until_well()
    assert cluster.run(clone, "ls", "-lR", f"{NODE_DIR}/volumes") == volumes


def test_a_clone_leaves_alone_or_replaces_a_lost_original(drill: Drill) -> None:
    cluster, containers = drill.cluster, drill.cluster.containers()
    clone = drill.clone(WORKER)
    drill.type(clone, "holdfast leave --delete-data")
    cluster.machines.power_off(clone)
    drill.wait_until_well()
    assert cluster.containers() == containers

    clone = drill.clone(WORKER)
    cluster.machines.power_off(WORKER)
    drill.wait_for_report("Unreachable")
    step = drill.wait_for_report("NodeCloned").steps[-1]
    assert step.erases
    assert_idle(cluster, clone)
    drill.follow(step)
    drill.wait_until_well()

    cluster.machines.power_on(WORKER)
    assert cluster.addresses[WORKER] in drill.wait_for_report("NodeCloned").cause
    assert not cluster.run(WORKER, *CTR, "tasks", "list", "--quiet")


def test_deleted_images_and_cni_files_return(single: Drill) -> None:
    cluster, containers = single.cluster, single.cluster.containers()
    images = [row.split() for row in cluster.run(FIRST, *CTR, "images", "list").splitlines()]
    digests = {row[2] for row in images if "pause" in row[0]}
    cluster.run(FIRST, *CTR, "images", "delete", *(row[0] for row in images if row[2] in digests))
    cluster.run(FIRST, "sh", "-c", f"rm -r /etc/cni/net.d/* {NODE_DIR}/cni {NODE_DIR}/logs/*")
    single.wait_until_well()
    assert cluster.containers() == containers


@pytest.mark.parametrize(
    ("unit", "reason"),
    [
        ("holdfast-node", "Unreachable"),
        ("holdfast-netproxy", "NetworkUnavailable"),
        ("holdfast-gateway.*", "GatewayDisconnected"),
        ("containerd", "NotReady"),
    ],
)
def test_a_stopped_program_is_reported_and_repaired(single: Drill, unit: str, reason: str) -> None:
    single.cluster.run(FIRST, "systemctl", "stop", unit)
    assert single.wait_for_report(reason).steps[0].commands == ("holdfast repair",)
    assert single.recover([f"nodes/{FIRST}"]) is DrillOutcome.CURED

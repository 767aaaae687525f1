"""Test `drain` and `app move-ports` with a deployed project, on hollow nodes."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.support.hollow_cluster import NODES, hollow_cluster

pytestmark = pytest.mark.timeout(240)

QUICK = {"image": "app", "restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
PORT = 18317


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory):
    """Start a separate cluster, because a drain would meet the volumes of other tests."""
    with hollow_cluster(tmp_path_factory.mktemp("cluster")) as instance:
        yield instance.inside("drains")


@pytest.fixture
def shop(local_cluster, files):
    """A project that is all on the first node."""
    services = {"web": QUICK | {"ports": [f"{PORT}:80"], "shm_size": "64m"}, "cron": QUICK}
    (files / "compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": services}))
    try:
        for node in NODES[1:]:
            local_cluster.run("cordon", node)
        deployed = local_cluster.attempt("deploy", "-f", "compose.yaml")
        assert f"web: {PORT}/tcp is published at " in deployed.err, deployed
        for node in NODES[1:]:
            local_cluster.run("uncordon", node)
        yield local_cluster
    finally:
        for node in NODES:
            local_cluster.run("uncordon", node)
        local_cluster.attempt("app", "remove", "--yes")


def machines(cluster) -> list[str]:
    (port,) = json.loads(cluster.run("app", "status", "-o", "json"))["ports"]
    return [each["name"] for each in port["machines"]]


def is_cordoned(cluster, node) -> bool:
    return bool(cluster.get("node", node)["spec"].get("unschedulable"))


def test_a_rejected_drain_changes_nothing_and_a_port_moves_on_request(shop):
    home, other = NODES[:2]
    overrides = json.dumps({"spec": {"nodeName": home}})
    shop.run("run", "bare", "--image=app", "--overrides", overrides)
    error = shop.refused("drain", home, "--yes", "--ignore-daemonsets")
    assert "bare (has no controller" in error and f"{shop.namespace}/web" not in error
    assert not is_cordoned(shop, home)
    shop.run("delete", "pod/bare")

    selector = "--pod-selector=compose.holdfast.dev/project=shop"
    plan = shop.run("drain", home, selector, "--yes", "--dry-run=server")
    assert f"shop/cron ({shop.namespace}) pauses until it has started on another node" in plan
    assert "starts on another node first" not in shop.run("drain", home, selector)
    assert (machines(shop), is_cordoned(shop, home)) == ([home], True)
    shop.eventually("holdfast app move-ports web", "app", "status")
    assert f":{PORT} ({other})" in shop.run("app", "move-ports", "web")

    assert "name another one with --node" in shop.refused("app", "move-ports", "web")
    assert 'there is no node "none"' in shop.refused("app", "move-ports", "web", "--node=none")
    assert "cron has no port" in shop.refused("app", "move-ports", "cron")


def test_only_a_drain_with_consent_changes_an_address(shop):
    flags = NODES[0], "--force", "--delete-emptydir-data", "--ignore-daemonsets", "--dry-run=server"
    change = f"shop/web ({shop.namespace}) changes its address"
    assert change in shop.run("drain", *flags, "--yes")
    for extra in (), ("--yes", "--no-move"):
        result = shop.attempt("drain", *flags, *extra)
        assert change not in result.out and "holdfast app move-ports web" in result.err


def test_a_volume_that_cannot_move_refuses_the_drain_before_its_cordon(local_cluster, files):
    """Hollow nodes have no data to send."""
    project = {"name": "store", "services": {"db": QUICK | {"volumes": ["data:/data:nocopy"]}}}
    (files / "compose.yaml").write_text(yaml.safe_dump(project | {"volumes": {"data": {}}}))
    local_cluster.run("deploy", "-f", "compose.yaml")
    selector = "compose.holdfast.dev/project=store"
    node = local_cluster.items("pods", "-l", selector)[0]["spec"]["nodeName"]
    error = local_cluster.refused("drain", node, "--pod-selector", selector, "--yes")
    assert "store-data cannot move" in error and "--no-move" in error
    assert not is_cordoned(local_cluster, node)
    local_cluster.run("app", "remove", "--yes", "--delete-data")

"""Test `holdfast network` and `holdfast check network` against a cluster of simulated nodes."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from holdfast.api.objects.node_network import REPORT
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

MANIFEST = """
{apiVersion: holdfast.dev/v1, kind: ClusterNetwork, metadata: {name: default},
 spec: {encryption: WireGuard}}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    with hollow_cluster(tmp_path_factory.mktemp("network")) as instance:
        yield instance


def test_encryption_goes_on_and_off(site: HollowCluster) -> None:
    assert "no keys to rotate" in site.refused("network", "rotate-keys")
    assert "would change to WireGuard" in site.run("plan", "-f", "-", stdin=MANIFEST)
    site.run("apply", "--wait", "-f", "-", stdin=MANIFEST)
    assert "encrypted with WireGuard" in site.run("network", "encryption")
    assert "unchanged" in site.run("network", "encryption", "wireguard")
    site.run("network", "rotate-keys")
    assert site.run("network", "encryption", "none").endswith("encryption is off\n")


def test_a_wait_names_its_node_and_revocation_removes_the_report(site: HollowCluster) -> None:
    site.run("create", "-f", "-", stdin="{apiVersion: v1, kind: Node, metadata: {name: slow}}")
    conditions = [
        {"type": "Ready", "status": "True"},
        {"type": "NetworkUnavailable", "status": "False"},
    ]
    body = {"metadata": {"annotations": {REPORT: "{}"}}, "status": {"conditions": conditions}}
    patch = ("--subresource=status", "--type=merge", "-p", json.dumps(body))
    patch += ("--as=system:node:slow", "--as-group=system:nodes")
    assert "only its own Node" in site.refused("patch", "node/node-0", *patch)
    assert REPORT in site.run("patch", "node/slow", *patch, "-o", "json")
    site.run("certificate", "revoke", "system:node:slow")
    site.eventually("<>", "get", "node/slow", "-o", "jsonpath=<{.metadata.annotations}>")
    site.run("network", "encryption", "wireguard", "--no-wait")
    site.eventually("Waiting:", "network", "encryption")
    assert "node slow" in site.refused("network", "encryption", "wireguard", "--timeout=1ms")
    site.run("delete", "node/slow")
    site.run("network", "encryption", "none")


def test_check_network_explains_why_it_cannot_measure(site: HollowCluster) -> None:
    assert "node-0, node-1: the node is simulated" in site.run("check", "network")
    for words in (("network", "node-0", "-ojson"), ("-ojson", "network")):
        assert json.loads(site.run("check", *words))["paths"] == []
    assert '"absent" not found' in site.refused("check", "network", "absent")
    assert "nodes/metrics" in site.refused("check", "network", "--as=jane")
    assert "--before" in site.refused("check", "--before=node", "network", code=2)

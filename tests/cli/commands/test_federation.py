"""Test `holdfast federation` and `get --all-clusters` with two clusters."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.cli.federated import FederatedClusters, federated_clusters
from tests.cli.harness import Cluster


@pytest.fixture(scope="module")
def clusters(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FederatedClusters]:
    """Yield a federation in which load cannot make a member silent. No test changes its members."""
    directory = tmp_path_factory.mktemp("federation")
    with federated_clusters(directory, "eu", "us", grace_period_s=600) as running:
        yield running


def test_labels_are_set_in_the_coordinator_and_copied(clusters: FederatedClusters) -> None:
    assert 'only in the coordinator, "eu"' in clusters["us"].refused(
        "federation", "label", "us", "tier=gold"
    )
    clusters["eu"].run("federation", "label", "us", "tier=gold")
    clusters["us"].eventually("site=us,tier=gold", "federation", "list")
    assert "eu (epoch 1)" in clusters["us"].run("describe", "federationmember", "us")
    assert "it is the coordinator" in clusters["us"].run("why", "federationmember", "eu")


def test_commands_can_be_repeated(clusters: FederatedClusters) -> None:
    eu, us = clusters["eu"], clusters["us"]
    assert "already" in eu.run("federation", "init", "eu")
    assert "already" in eu.run("federation", "takeover")
    assert "already" in us.run("federation", "join", "us", stdin=eu.run("federation", "token"))
    assert " clusters " in eu.run("token", "list")


@pytest.mark.parametrize(
    ("cluster", "words", "expected"),
    [
        ("us", "federation token", 'the coordinator is "eu"'),
        ("us", "federation remove eu", "only in the coordinator"),
        ("us", "federation remove us", "federation leave"),
        ("us", "federation init other", 'already, as "us"'),
        ("eu", "federation leave", "coordinates other members"),
        ("eu", "federation takeover --as=jane", "forbidden"),
        ("eu", 'patch federationmember us -p {"spec":{"podCIDRs":["10.9.0.0/16"]}}', "immutable"),
        ("eu", 'patch federationmember us -p {"spec":{"endpoints":["a:1"]}}', 'only in "us"'),
        ("eu", 'patch federationmember eu -p {"spec":{"mayCoordinate":false}}', "must be true"),
        ("eu", 'patch federationmember eu -p {"metadata":{"finalizers":null}}', "immutable"),
    ],
)
def test_refusals(clusters: FederatedClusters, cluster: str, words: str, expected: str) -> None:
    assert expected in clusters[cluster].refused(*words.split())


def test_a_cluster_that_cannot_join_is_told_why_and_unchanged(
    clusters: FederatedClusters, local_cluster: Cluster
) -> None:
    eu, outsider = clusters["eu"], local_cluster
    token = eu.run("federation", "token")
    join = ("federation", "join")
    assert "metadata.name" in outsider.refused(*join, "Not_A_Name", stdin=token)
    assert 'under the name "us"' in outsider.refused(*join, "us", stdin=token)
    wrong_cluster = f"--endpoint={clusters.relays['us'].address}"
    assert "cannot reach" in outsider.refused(*join, "asia", wrong_cluster, stdin=token)
    node_token = f"{eu.run('token', 'create').strip()}@{token.partition('@')[2]}"
    assert "is for machines" in outsider.refused(*join, "asia", stdin=node_token)
    assert "not a join token" in outsider.refused(*join, "asia", stdin="hf1.cut@host")
    assert "in no federation" in outsider.refused("get", "pods", "--all-clusters")
    assert "asia" not in eu.run("federation", "list")


def test_get_reads_all_clusters_with_the_users_contexts(clusters: FederatedClusters) -> None:
    eu, us = clusters["eu"], clusters["us"]
    for cluster in (eu, us):
        cluster.run("create", "configmap", "settings")
    get = ("get", "configmap", "settings", "--all-clusters")
    partial = eu.attempt(*get, "-o", "name")
    assert (partial.code, partial.lines) == (1, ["eu configmap/settings"])
    assert 'cluster "us" is missing: your kubeconfig has no context' in partial.err
    both = replace(eu, kubeconfig=Path(f"{eu.kubeconfig}{os.pathsep}{us.kubeconfig}"))
    assert [line.split()[0] for line in both.run(*get).splitlines()] == ["CLUSTER", "eu", "us"]
    items = json.loads(both.run(*get, "-o", "json"))["items"]
    assert items[1]["metadata"]["annotations"] == {"holdfast.dev/cluster": "us"}
    assert both.refused("get", "configmap", "absent", "--all-clusters").endswith("not found")

"""Test `holdfast federation` and `get --all-clusters` with two clusters."""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.api.rpc.v1 import dashboard_pb2, federation_pb2
from holdfast.api.tls import tokens
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation.federation_tokens import MemberTokenSource, signing_key
from holdfast.control.features.federation.links import SERVICE, endpoint_of
from tests.cli.federated import FederatedClusters, federated_clusters
from tests.support.hollow_cluster import HollowCluster

pytestmark = pytest.mark.timeout(600)  # The first test starts two clusters.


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
    clusters: FederatedClusters, local_cluster: HollowCluster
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


async def _members(cluster: HollowCluster) -> list[Any]:
    async with Client.connect(kubeconfig.load((cluster.kubeconfig,))) as admin:
        return list((await admin.list(federation.RESOURCE)).objects)


def test_a_token_does_not_let_its_holder_replace_a_member(clusters: FederatedClusters) -> None:
    token = tokens.parse_target(clusters["eu"].run("federation", "token").strip()).token

    async def join_as_us() -> None:
        eu, us = await _members(clusters["eu"])
        request = federation_pb2.FederationAdmitRequest(
            token_id=token.id, token_secret=token.secret, member=us
        )
        async with Client.connect(endpoint_of(eu)) as client:
            await client.unary(SERVICE + "Admit", request, bytes, timeout_s=60)

    with pytest.raises(ApiError, match="has not proved that it holds the key"):
        asyncio.run(join_as_us())


def test_a_member_cannot_sign_in_to_the_dashboard(clusters: FederatedClusters) -> None:
    ca = open_ca(clusters["us"].kubeconfig.with_name("control"), time.time, Random())

    async def sign_in_as_us() -> None:
        eu, us = await _members(clusters["eu"])
        source = MemberTokenSource(
            signing_key(ca),
            time.time,
            federation_id=eu.spec.membership.federationID,
            name="us",
            cluster_id=us.spec.clusterID,
            audience="eu",
        )
        method = "/holdfast.api.rpc.v1.Dashboard/CreateLogin"
        async with Client.connect(endpoint_of(eu)) as client:
            peer = client.acting_as(source.authorization)
            await peer.unary(method, dashboard_pb2.CreateLoginRequest(), bytes, timeout_s=60)

    with pytest.raises(ApiError, match="cannot sign in"):
        asyncio.run(sign_in_as_us())


def test_a_member_gets_no_service_range_that_the_others_do_not_know(
    clusters: FederatedClusters,
) -> None:
    def creation(cidr: str) -> str:
        tree = {"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR"}
        return json.dumps(tree | {"metadata": {"name": "more"}, "spec": {"cidrs": [cidr]}})

    us, create = clusters["us"], ("create", "-f", "-")
    assert "leave the federation" in us.refused(*create, stdin=creation("10.200.0.0/24"))
    us.run(*create, stdin=creation("10.201.7.0/24"))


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

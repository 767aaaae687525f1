"""Test Placements through the command line, with real control nodes and hollow nodes."""

from __future__ import annotations

import asyncio
import base64
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation, placements
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation.federation_tokens import MemberTokenSource, signing_key
from holdfast.control.features.federation.links import endpoint_of
from tests.cli.federated import FederatedClusters, federated_clusters
from tests.support.hollow_cluster import HollowCluster
from tests.support.https import Http, scrape, total
from tests.support.objects import deployment_manifest, documents, ingress_manifest, manifest
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

WAIT_S = 120
TIMEOUT = f"--timeout={WAIT_S}s"
NAMESPACE = """
apiVersion: v1
kind: Namespace
metadata: {name: NAME-templates, labels: {holdfast.dev/templates-for: NAME}}
"""
NODE_PORT = {
    "type": "NodePort",
    "selector": {"app": "web"},
    "ports": [{"port": 80, "nodePort": 30080}],
}
SHOP = documents(
    deployment_manifest("web", {"containers": [{"name": "web", "image": "web:1"}]}, replicas=6),
    manifest("v1", "Service", "web", spec=NODE_PORT),
    ingress_manifest("web", "shop.example.com"),
    manifest("v1", "Secret", "database", stringData={"password": "correct-horse-battery"}),
    manifest("holdfast.dev/v1", "Placement", "shop", spec={}),
)


@pytest.fixture
def clusters(tmp_path: Path) -> Iterator[FederatedClusters]:
    with federated_clusters(tmp_path, "eu", "us", grace_period_s=5) as running:
        yield running


def _wait_for_web(member: HollowCluster, path: str, value: str, namespace: str = "shop") -> None:
    get = ("get", "deployment", "web", "-n", namespace, "--ignore-not-found")
    until(
        lambda: member.run(*get, "-o", f"jsonpath={{{path}}}") == value, f"{path}={value}", WAIT_S
    )


def _wait_for_replicas(clusters: FederatedClusters, replicas: int) -> None:
    for member in clusters.clusters.values():
        _wait_for_web(member, ".status.availableReplicas", str(replicas))


def test_rollout_failover_and_takeover(clusters: FederatedClusters, tmp_path: Path) -> None:
    eu, us, templates = clusters["eu"], clusters["us"], ("-n", "shop-templates")
    eu.run("apply", "-f", "-", stdin=NAMESPACE.replace("NAME", "shop"))
    assert "3 in eu, 3 in us" in eu.attempt("plan", *templates, "-f", "-", stdin=SHOP).out
    eu.run("apply", *templates, "-f", "-", stdin=SHOP)
    eu.run("rollout", "status", *templates, "deployment/web", TIMEOUT)
    eu.run("wait", *templates, "placement/shop", "--for=condition=Ready", TIMEOUT)
    _wait_for_replicas(clusters, 3)
    assert not eu.run("get", *templates, "pods,replicasets,endpointslices")
    assert not eu.run("get", *templates, "service/web", "-o", "jsonpath={.spec.clusterIP}")
    assert "shop-templates" not in eu.run("get", "events", "-n", "shop")
    assert "Available Pods" in eu.run("describe", *templates, "placement/shop")
    why = ("why", *templates, "deployment/web")
    until(lambda: "it is a template" in eu.attempt(*why).out, "the diagnosis", WAIT_S)
    with closing((web := Http(eu)).connection):
        state = scrape(web, "/metrics/state")
    assert total(state, "holdfast_placement_objects", namespace="shop-templates") == 2 * 4
    assert total(state, "holdfast_federationmember_coordinator", member="eu") == 1
    stored = b"".join(path.read_bytes() for path in tmp_path.glob("us/control/**/*.db*"))
    assert b"shop.example.com" in stored
    assert base64.b64encode(b"correct-horse-battery") not in stored

    clusters.cut_off("eu")
    _wait_for_replicas(clusters, 6)
    eu.eventually("us(silent)", "get", "placements", *templates)
    assert 'the cluster "us" is silent' in eu.attempt("why", *templates, "placement/shop").out
    us.run("federation", "takeover")
    _wait_for_web(us, ".spec.replicas", "6", "shop-templates")
    us.run("apply", "--wait", TIMEOUT, *templates, "-f", "-", stdin=SHOP.replace("web:1", "web:2"))
    clusters.heal()
    _wait_for_replicas(clusters, 3)
    _wait_for_web(eu, ".spec.template.spec.containers[0].image", "web:2")
    assert (
        'only in the coordinator, "us"'
        in eu.attempt("apply", *templates, "-f", "-", stdin=SHOP).err
    )

    us.run("delete", "namespace", "shop-templates", TIMEOUT)
    for member in (eu, us):
        _wait_for_web(member, ".metadata.name", "")


def test_a_member_reads_only_the_records_that_are_for_it(
    clusters: FederatedClusters, tmp_path: Path
) -> None:
    async def read_as_us(eu: HollowCluster) -> None:
        async with Client.connect(kubeconfig.load((eu.kubeconfig,))) as admin:
            local = await admin.get(federation.RESOURCE, "eu")
            source = MemberTokenSource(
                signing_key(open_ca(tmp_path / "us" / "control", time.time, Random())),
                time.time,
                federation_id=local.spec.membership.federationID,
                name="us",
                cluster_id=(await admin.get(federation.RESOURCE, "us")).spec.clusterID,
                audience="eu",
            )
        async with Client.connect(endpoint_of(local)) as connection:
            peer, prefix = connection.acting_as(source.authorization), placements.READER_PREFIX
            assert not (await peer.list(placements.PLACED, labels=f"{prefix}us")).objects
            for selector in ("", f"{prefix}eu", f"!{prefix}us"):
                with pytest.raises(ApiError, match="cannot list"):
                    await peer.list(placements.PLACED, labels=selector)

    eu = clusters["eu"]
    eu.run(
        "patch", "federationmember", "us", "--type=merge", "-p", '{"spec":{"mayCoordinate":false}}'
    )
    eu.run("apply", "-f", "-", stdin=NAMESPACE.replace("NAME", "shop"))
    eu.run("create", "secret", "generic", "key", "-n", "shop-templates", "--from-literal=a=b")
    eu.eventually("shop-templates.secrets.key", "get", "placedobjects")
    asyncio.run(read_as_us(eu))

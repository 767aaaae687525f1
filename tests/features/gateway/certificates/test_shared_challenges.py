"""Test whose challenges a member of a federation serves, and whose a namespace may rely on."""

from __future__ import annotations

import json

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, INGRESSES
from holdfast.api.rpc.v1.challenges_pb2 import PresentChallengesRequest
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.federated import service, sharing
from holdfast.control.features.gateway.certificates.issuers import CertificateIssuer
from tests.features.gateway.certificates.cluster import ACME
from tests.sim.federation.clusters import (
    TARGET,
    TEMPLATES,
    SimulatedFederation,
    manifest,
    placement,
)
from tests.support.ingress_world import HOST, Tree, ingress, ingress_class
from tests.support.world import ADMIN

RECORD = placements.placed_name(INGRESSES, TEMPLATES, "web")


def web(namespace: str, host: str = HOST, annotations: Tree = ACME) -> Tree:
    tree = ingress(f"{namespace}/web", host=host, nginx=annotations, tls=[{"secretName": "tls"}])
    return manifest(INGRESSES, "web") | tree


@pytest.fixture
async def clusters() -> SimulatedFederation:
    clusters = await SimulatedFederation(("eu", "us", "za"), ("eu", "us")).boot()
    await clusters["us"].create(INGRESS_CLASSES, ingress_class("holdfast", default=True))
    await clusters["us"].apply(manifest("namespaces", "default"))
    return clusters


async def place(clusters: SimulatedFederation, template: Tree, **spec: object) -> None:
    await clusters["eu"].apply(
        template, placement(clusters=[{"name": "eu"}, {"name": "us"}], **spec)
    )
    await clusters.run()


def serves(
    clusters: SimulatedFederation, member: str, host: str = HOST, namespace: str = TARGET
) -> bool:
    """Return whether "us" serves a member's challenge."""
    request = PresentChallengesRequest(
        namespace=namespace, challenges=[{"hostname": host}], placed_objects=[RECORD]
    )
    return host in sharing.answering_frontends(clusters["us"].cache, "us", member, request)


async def test_the_clusters_of_a_placement_serve_each_other(clusters: SimulatedFederation) -> None:
    await place(clusters, web(TEMPLATES))
    order = orders.CertificateOrder(TARGET, "tls", CertificateIssuer("test"), {HOST: []})
    shared = sharing.SharedHosts({HOST}, {RECORD})
    assert sharing.shared_hosts(clusters["eu"].cache, order) == {"eu": shared, "us": shared}
    assert serves(clusters, "eu")
    assert not serves(clusters, "za")
    assert not serves(clusters, "eu", "bank.example")
    assert not serves(clusters, "eu", namespace="default")
    await place(clusters, web(TEMPLATES, annotations={}))
    assert not serves(clusters, "eu")


async def test_a_host_from_an_override_stays_with_its_cluster(
    clusters: SimulatedFederation,
) -> None:
    patch = json.dumps({"spec": web(TEMPLATES, "us.example")["spec"]})
    await place(
        clusters, web(TEMPLATES), overrides=[{"cluster": "us", "kind": "Ingress", "patch": patch}]
    )
    assert clusters["us"].find(INGRESSES, "web").spec.rules[0].host == "us.example"
    assert not serves(clusters, "eu", "us.example")


async def test_a_local_teams_host_is_shared_only_by_that_team(
    clusters: SimulatedFederation,
) -> None:
    await clusters["us"].apply(web("default"), namespace="default")
    await place(clusters, web(TEMPLATES))
    assert not serves(clusters, "eu")
    shared = web("default", annotations={sharing.SHARE_ANNOTATION: "za, asia"})
    await clusters["us"].apply(shared, namespace="default")
    assert serves(clusters, "za", namespace="default")
    assert not serves(clusters, "za")
    assert not serves(clusters, "eu", namespace="default")


async def test_only_members_can_send_challenges() -> None:
    challenges = service.ChallengesService(None, None, lambda: None)
    with pytest.raises(ApiError, match="only a member"):
        await challenges.present(PresentChallengesRequest(namespace=TARGET), ADMIN)


def test_a_namespace_relies_only_on_its_own_answers() -> None:
    other = orders.OrderHistory(tokens=[orders.digest("theirs")]).to_json()
    answered = orders.AnsweredChallenges([orders.digest("ours")], [other], is_account_shared=True)
    assert answered.may_use_pending("new") and answered.may_use_pending("ours")
    assert not answered.may_use_pending("theirs")
    assert answered.may_use_answered("ours", may_answer=True)
    assert not answered.may_use_answered("ours", may_answer=False)
    assert not answered.may_use_answered("forgotten", may_answer=True)
    assert orders.AnsweredChallenges().may_use_answered("forgotten", may_answer=True)

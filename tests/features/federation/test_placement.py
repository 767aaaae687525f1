"""Test the placement controllers in a federation of in-memory clusters."""

from __future__ import annotations

import time
from pathlib import Path
from random import Random
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation, placements
from holdfast.api.features.federation.placements import (
    CLAIMS,
    CRON_JOBS,
    DEPLOYMENTS,
    JOBS,
    STATEFUL_SETS,
)
from holdfast.api.identity import for_controller
from holdfast.api.objects import conditions, template_namespaces
from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec, PlacedState
from holdfast.api.rollout.status import deployment_status
from holdfast.api.rpc.v1.resources_pb2 import WaitTarget
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation.members import FederationView, MemberCluster, PeerState
from holdfast.control.features.federation.placement import shares
from holdfast.control.features.federation.placement.state import PeerKnowledge
from holdfast.control.features.federation.placement.status import PlacementStatusController
from holdfast.control.planning.diagnosis.context import DiagnosisContext, Permits, permit_all
from holdfast.control.planning.readiness.targets import wait_result
from holdfast.control.registry import Intent, IntentVerb
from tests.features.federation.multicluster.clusters import member_object
from tests.sim.federation.clusters import (
    TARGET,
    TEMPLATES,
    SimulatedFederation,
    deployment,
    job,
    manifest,
    placement,
)

CLAIM_SPEC = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


@pytest.fixture
async def clusters() -> SimulatedFederation:
    """Three clusters, of which eu coordinates and us may."""
    return await SimulatedFederation(("eu", "us", "za"), ("eu", "us")).boot()


async def _apply(clusters: SimulatedFederation, *trees: dict[str, Any], at: str = "eu") -> None:
    await clusters[at].apply(*trees)
    await clusters.run()


def _only(*names: str, **spec: Any) -> dict[str, Any]:
    return placement(clusters=[{"name": name} for name in names], **spec)


def _condition(clusters: SimulatedFederation, condition_type: str = "Ready", at: str = "eu") -> Any:
    status = clusters[at].find(placements.RESOURCE, "shop", TEMPLATES).status
    return conditions.condition(status.conditions, condition_type)


def _is_rolled_out(clusters: SimulatedFederation) -> bool:
    return deployment_status(clusters["eu"].find(DEPLOYMENTS, "web", TEMPLATES)).done


def _settings(value: str) -> dict[str, Any]:
    return manifest("configmaps", "settings", data={"mode": value})


def _modes(clusters: SimulatedFederation) -> list[str]:
    return [item.data.get("mode") for item in clusters.placed("settings", "configmaps").values()]


async def test_replicas_follow_weights_and_overrides_apply(clusters: SimulatedFederation) -> None:
    patch = "spec: {template: {spec: {containers: [{name: main, image: 'mirror/web:1'}]}}}"
    choices = [{"name": "eu", "weight": 2}, {"selector": {"matchLabels": {"site": "us"}}}]
    overrides = [{"cluster": "us", "kind": "Deployment", "patch": patch}]
    await _apply(clusters, deployment(), placement(clusters=choices, overrides=overrides))
    assert clusters.replicas() == {"eu": 4, "us": 2}
    assert clusters.images() == {"eu": "web:1", "us": "mirror/web:1"}
    assert _condition(clusters).status == "True"
    assert _is_rolled_out(clusters)
    await _apply(clusters, deployment(replicas=3))
    assert clusters.replicas() == {"eu": 2, "us": 1}


async def test_duplicated_replicas_are_not_rolled_out_until_all_clusters_are(
    clusters: SimulatedFederation,
) -> None:
    clusters["za"].starts_pods = False
    await _apply(clusters, deployment(replicas=2), placement(replicaMode="Duplicated"))
    assert clusters.replicas() == {"eu": 2, "us": 2, "za": 2}
    assert not _is_rolled_out(clusters)
    clusters["za"].starts_pods = True
    await clusters.run()
    assert _is_rolled_out(clusters)


async def test_a_failure_stops_the_rollout_of_the_whole_placement(
    clusters: SimulatedFederation,
) -> None:
    await _apply(clusters, deployment(), _settings("old"), _only("us", "eu", "za"))
    await _apply(clusters, deployment(image="broken"), _settings("new"))
    assert clusters.images() == {"eu": "web:1", "us": "broken", "za": "web:1"}
    assert _modes(clusters) == ["old", "new", "old"]
    assert _condition(clusters, "Stalled").message.startswith("deployment/web in us: ")
    with pytest.raises(ApiError, match="deployment/web in us"):
        _is_rolled_out(clusters)
    await _apply(clusters, deployment(image="web:2"))
    assert set(clusters.images().values()) == {"web:2"}
    assert _modes(clusters) == ["new"] * 3
    assert _condition(clusters, "Stalled").status == "False"


async def test_all_at_once_does_not_wait(clusters: SimulatedFederation) -> None:
    await _apply(clusters, deployment(), placement(rollout="AllAtOnce"))
    await _apply(clusters, deployment(image="slow"))
    assert set(clusters.images().values()) == {"slow"}


async def test_a_silent_cluster_is_replaced_and_gets_its_share_back_once_it_is_available(
    clusters: SimulatedFederation,
) -> None:
    stateful = {**deployment("db", 2), "kind": "StatefulSet"}
    await _apply(clusters, deployment(), _only("eu", "za"))
    await _apply(clusters, stateful)
    clusters.isolate("za")
    clusters["za"].starts_pods = False
    await clusters["za"].remove(DEPLOYMENTS, "web", TARGET)  # It loses its pods meanwhile.
    await clusters.run()
    assert clusters.replicas() == {"eu": 6, "za": 6}
    assert [item.spec.replicas for item in clusters.placed("db", STATEFUL_SETS).values()] == [2, 2]
    assert _condition(clusters, "Degraded").message == 'the cluster "za" is silent'
    clusters.cut.clear()
    await clusters.run()
    assert clusters.replicas() == {"eu": 6, "za": 3}
    clusters["za"].starts_pods = True
    await clusters.run()
    assert clusters.replicas() == {"eu": 3, "za": 3}


@pytest.mark.parametrize(("peer_weights", "replicas"), [((0, 1), 0), ((1, 0), 6)])
def test_replicas_of_a_peer_that_divides_differently_do_not_count(
    peer_weights: tuple[int, int], replicas: int
) -> None:
    def record(weights: tuple[int, int]) -> PlacedObjectSpec:
        spec = PlacedObjectSpec(replicas=6, divided=True)
        for name, weight in zip(("eu", "us"), weights, strict=True):
            spec.clusters.add(name=name, weight=weight)
        return spec

    division = shares.division_of(record(peer_weights))
    report = PlacedState(division=division, desiredReplicas=6, availableReplicas=6)
    share = shares.share_of(record((0, 1)), "eu", 6, lambda _: False, lambda _: report)
    assert share.replicas == replicas


async def test_replicas_that_must_not_run_twice_stay_in_a_silent_cluster(
    clusters: SimulatedFederation,
) -> None:
    tree = deployment()
    tree["spec"]["strategy"] = {"type": "Recreate"}
    await _apply(clusters, tree, placement())
    before = clusters.replicas()
    clusters.isolate("us")
    await clusters.run()
    assert clusters.replicas() == before


async def test_a_rollout_passes_over_a_silent_cluster(clusters: SimulatedFederation) -> None:
    await _apply(clusters, deployment(), placement())
    clusters.isolate("us")
    await _apply(clusters, deployment(image="web:2"))
    assert clusters.images() == {"eu": "web:2", "us": "web:1", "za": "web:2"}
    assert _is_rolled_out(clusters)
    clusters.cut.clear()
    await clusters.run()
    assert clusters.images()["us"] == "web:2"


async def test_a_cluster_that_is_left_out_keeps_everything_until_the_replicas_have_moved(
    clusters: SimulatedFederation,
) -> None:
    claim = manifest(CLAIMS, "data", spec=CLAIM_SPEC)
    await _apply(clusters, deployment(), _settings("old"), claim, _only("za"))
    clusters["us"].starts_pods = False
    await _apply(clusters, _only("us"))
    assert clusters.replicas() == {"us": 6, "za": 6}
    assert len(_modes(clusters)) == 2
    clusters["us"].starts_pods = True
    await clusters.run()
    assert clusters.replicas() == {"us": 6}
    assert len(_modes(clusters)) == 1
    assert not clusters["za"].find(CLAIMS, "data").metadata.HasField("deletionTimestamp")
    assert not clusters["za"].cache.list(placements.PLACED)
    assert not clusters["za"].cache.list(placements.REPORTS)


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
async def test_a_stateful_set_stays_if_its_claims_would_go_with_it(
    clusters: SimulatedFederation, policy: str
) -> None:
    stateful = {**deployment("db", 1), "kind": "StatefulSet"}
    stateful["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": CLAIM_SPEC}]
    stateful["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenDeleted": policy}
    await _apply(clusters, stateful, _only("za"))
    await clusters["eu"].remove(STATEFUL_SETS, "db")
    await clusters.run()
    assert bool(clusters.placed("db", STATEFUL_SETS)) == (policy == "Delete")


async def test_only_deleting_the_template_removes_the_objects(
    clusters: SimulatedFederation,
) -> None:
    await _apply(clusters, deployment(), placement())
    await _apply(clusters, _only("misspelled"))
    assert _condition(clusters).reason == "NoClusters"
    await clusters["eu"].remove(placements.RESOURCE, "shop")
    await _apply(clusters, deployment(image="web:2"))
    assert clusters.images() == {"eu": "web:1", "us": "web:1", "za": "web:1"}
    clusters.isolate("za")
    await clusters["eu"].remove(DEPLOYMENTS, "web")
    await clusters.run()
    assert list(clusters.replicas()) == ["za"]
    clusters.cut.clear()
    await clusters.run()
    assert not clusters.replicas()
    for member in clusters.members.values():
        assert not [*member.cache.list(placements.PLACED), *member.cache.list(placements.REPORTS)]


async def test_local_namespaces_and_objects_are_used_only_with_their_label(
    clusters: SimulatedFederation,
) -> None:
    za, label = clusters["za"], {placements.PLACED_FROM: TEMPLATES}
    namespace, local = manifest("namespaces", TARGET), deployment(image="local")
    await za.apply(namespace, local, namespace=TARGET)
    await _apply(clusters, deployment(), placement())
    assert 'in za: the namespace "shop" exists; label it' in _condition(clusters).message
    namespace["metadata"]["labels"] = label
    await za.apply(namespace)
    await clusters.run()
    assert "in za: an object of this name exists" in _condition(clusters).message
    await clusters["eu"].remove(DEPLOYMENTS, "web")
    await clusters.run()
    assert clusters.images() == {"za": "local"}
    local["metadata"]["labels"] = label
    await za.apply(local, namespace=TARGET)
    await _apply(clusters, deployment())
    assert clusters.images()["za"] == "web:1"


@pytest.mark.parametrize(
    ("kind", "subject"),
    [
        ("ClusterRoleBinding", {"kind": "ServiceAccount", "namespace": TARGET, "name": "old"}),
        ("ClusterRoleBinding", {"kind": "User", "name": f"system:serviceaccount:{TARGET}:old"}),
        ("RoleBinding", {"kind": "Group", "name": f"system:serviceaccounts:{TARGET}"}),
    ],
)
async def test_a_namespace_whose_accounts_have_permissions_is_not_created(
    clusters: SimulatedFederation, kind: str, subject: dict[str, str]
) -> None:
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": kind,
        "metadata": {"name": "leftover"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [subject],
    }
    await clusters["za"].apply(manifest("namespaces", "bank"), binding, namespace="bank")
    await _apply(clusters, deployment(), placement())
    assert set(clusters.replicas()) == {"eu", "us"}
    assert f'in za: the {kind} "leftover" ' in _condition(clusters, "Stalled").message


async def test_a_status_update_cannot_make_a_template_namespace(
    clusters: SimulatedFederation,
) -> None:
    def redirect(namespace: Any) -> None:
        namespace.metadata.labels[template_namespaces.TEMPLATES_FOR] = "bank"

    await clusters["eu"].apply(manifest("namespaces", "plain"))
    for name in ("plain", TEMPLATES):
        with pytest.raises(ApiError, match="only when the namespace is created"):
            await clusters["eu"].change("namespaces", name, redirect, "status")


async def test_users_cannot_write_records_or_reports(clusters: SimulatedFederation) -> None:
    def redirect(record: Any) -> None:
        record.spec.namespace = "bank"

    await _apply(clusters, deployment(), placement())
    name = placements.placed_name(DEPLOYMENTS, TEMPLATES, "web")
    with pytest.raises(ApiError, match="only Holdfast writes"):
        await clusters["eu"].change(placements.PLACED, name, redirect)
    for resource in (placements.PLACED, placements.REPORTS):
        with pytest.raises(ApiError, match="only Holdfast writes"):
            await clusters["eu"].create(resource, {"metadata": {"name": "forged"}})


def _privileged() -> dict[str, Any]:
    tree = deployment()
    tree["spec"]["template"]["spec"]["hostPID"] = True
    return tree


def _account_token() -> dict[str, Any]:
    tree = manifest("secrets", "token", type="kubernetes.io/service-account-token")
    tree["metadata"]["annotations"] = {"kubernetes.io/service-account.name": "default"}
    return tree


@pytest.mark.parametrize(
    ("tree", "message"),
    [
        (_privileged(), 'violate PodSecurity "baseline"'),
        (_account_token(), "token cannot be placed"),
        (manifest(CLAIMS, "data", spec={**CLAIM_SPEC, "volumeName": "pv"}), "cannot name a volume"),
    ],
)
async def test_a_member_refuses_what_would_give_the_coordinator_more_rights(
    clusters: SimulatedFederation, tree: dict[str, Any], message: str
) -> None:
    await _apply(clusters, tree, placement())
    assert message in _condition(clusters, "Stalled").message


async def test_a_rejected_write_is_reported_and_does_not_prevent_a_failover(
    clusters: SimulatedFederation,
) -> None:
    await _apply(clusters, deployment(), placement())
    overrides = [{"cluster": "us", "kind": "Deployment", "patch": "spec: {minReadySeconds: -1}"}]
    await _apply(clusters, deployment(), placement(overrides=overrides))
    assert "deployment/web in us: " in _condition(clusters, "Stalled").message
    assert "spec.minReadySeconds" in _condition(clusters, "Stalled").message
    clusters.isolate("za")
    await clusters.run()
    assert clusters.replicas()["us"] == 3


async def test_an_autoscaler_owns_the_replicas(clusters: SimulatedFederation) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    autoscaler = manifest(
        placements.AUTOSCALERS, "web", spec={"scaleTargetRef": target, "maxReplicas": 9}
    )
    await _apply(clusters, deployment(), autoscaler, placement())
    scaled = manifest(DEPLOYMENTS, "web", spec={"replicas": 9})
    await clusters["za"].apply(scaled, namespace=TARGET)
    await _apply(clusters, deployment(image="web:2"))
    assert clusters.replicas() == {"eu": 2, "us": 2, "za": 9}


async def test_a_job_runs_once_until_its_template_is_replaced(
    clusters: SimulatedFederation,
) -> None:
    await _apply(clusters, job("migrate"), _only("za"))
    await clusters["za"].remove(JOBS, "migrate", TARGET)
    clusters.isolate("eu")
    clusters.take_over("us")
    await clusters.run()
    assert not clusters.placed("migrate", JOBS)
    assert conditions.is_true(
        clusters["us"].find(JOBS, "migrate", TEMPLATES).status.conditions, "Complete"
    )
    await clusters["us"].remove(JOBS, "migrate")
    await _apply(clusters, job("migrate"), at="us")
    assert list(clusters.placed("migrate", JOBS)) == ["za"]


async def test_a_replaced_job_does_not_run_again_when_its_report_is_lost(
    clusters: SimulatedFederation,
) -> None:
    await _apply(clusters, job("migrate"), _only("za"))
    await clusters["eu"].remove(JOBS, "migrate")
    await _apply(clusters, job("migrate"))
    uid = clusters["za"].find(JOBS, "migrate").metadata.uid
    name = placements.placed_name(JOBS, TEMPLATES, "migrate")
    await clusters["za"].remove(placements.REPORTS, name, "")
    await clusters.run()
    assert clusters["za"].find(JOBS, "migrate").metadata.uid == uid


async def test_a_spare_with_an_autoscaler_takes_over_the_replicas(
    clusters: SimulatedFederation,
) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    autoscaler = manifest(
        placements.AUTOSCALERS, "web", spec={"scaleTargetRef": target, "maxReplicas": 9}
    )
    choices = [{"name": "eu"}, {"name": "za", "weight": 0}]
    await _apply(clusters, deployment(), autoscaler, placement(clusters=choices))
    assert clusters.replicas() == {"eu": 6, "za": 0}
    clusters.isolate("eu")
    await clusters.run()
    assert clusters.replicas()["za"] == 6


async def test_a_status_whose_write_failed_is_written_again(clusters: SimulatedFederation) -> None:
    await _apply(clusters, deployment(), placement())
    view, members = clusters["eu"].cache, {"eu": MemberCluster("eu", {}, PeerState.REACHABLE)}
    controller = PlacementStatusController(PeerKnowledge(FederationView("eu", "eu", 1, members)))
    [key] = controller.members_changed(view)
    for _attempt in range(2):
        assert len(controller.reconcile(view, key, clusters.now).actions) == 1


async def test_a_cron_job_stays_in_its_cluster(clusters: SimulatedFederation) -> None:
    spec = {"schedule": "@daily", "jobTemplate": {"spec": job("report")["spec"]}}
    await _apply(clusters, manifest(CRON_JOBS, "report", spec=spec), _only("za"))
    clusters.isolate("za")
    await _apply(clusters, _only("us"))
    await clusters["eu"].remove(CRON_JOBS, "report")
    await _apply(clusters, manifest(CRON_JOBS, "report", spec=spec))
    assert list(clusters.placed("report", CRON_JOBS)) == ["za"]
    clusters.cut.clear()
    await clusters.run()
    assert list(clusters.placed("report", CRON_JOBS)) == ["us"]


async def test_a_takeover_restores_the_templates_and_changes_no_object(
    clusters: SimulatedFederation,
) -> None:
    service = manifest("services", "web", spec={"type": "NodePort", "ports": [{"port": 80}]})
    await _apply(clusters, deployment(), service, _settings("old"), _only("us", "za"))
    before = clusters.placed("web"), clusters.placed("web", "services")
    clusters.isolate("eu")
    await _apply(clusters, deployment("late"))
    clusters.take_over("us")
    await clusters.run()
    assert (clusters.placed("web"), clusters.placed("web", "services")) == before
    assert _condition(clusters, at="us").status == "True"
    await _apply(clusters, _settings("new"), at="us")
    assert _modes(clusters) == ["new", "new"]
    clusters.cut.clear()
    await clusters.run()
    assert not clusters["eu"].cache.list(DEPLOYMENTS, TEMPLATES)


async def test_a_takeover_by_an_outdated_cluster_deletes_nothing(
    clusters: SimulatedFederation,
) -> None:
    clusters.isolate("us")
    await _apply(clusters, deployment(), _only("za"))
    clusters.take_over("us")
    clusters.cut.clear()
    await clusters.run()
    assert clusters.replicas() == {"za": 6}
    assert [item.report.phase for item in clusters["za"].all(placements.REPORTS, "")] == [
        "Orphaned"
    ]


async def test_a_wait_quotes_a_placement_only_to_its_readers(
    clusters: SimulatedFederation, tmp_path: Path
) -> None:
    overrides = [{"cluster": "us", "kind": "Deployment", "patch": "spec: {minReadySeconds: -1}"}]
    await _apply(clusters, deployment(), _only("us", overrides=overrides))
    member = member_object("eu", 1, open_ca(tmp_path, time.time, Random(1)), is_local=True)
    creation = Intent(IntentVerb.CREATE, federation.RESOURCE, "", "", member)
    await clusters["eu"].registry.commit([creation], for_controller("federation"))
    target = WaitTarget(resource=DEPLOYMENTS, namespace=TEMPLATES, name="web")

    def reason(permits: Permits) -> str:
        return wait_result(DiagnosisContext(clusters["eu"].cache, 0, permits), target).reason

    assert "minReadySeconds" in reason(permit_all)
    assert reason(lambda _, kind, *__: kind == DEPLOYMENTS) == "it is not ready in all clusters"

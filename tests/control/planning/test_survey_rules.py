"""Test that the problems of the features reach a survey once, and end in a natural way."""

from __future__ import annotations

import pytest

from holdfast.api.features.backups import backups
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.objectives import slo
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.api.values import times
from holdfast.control.features.gateway.certificates.secrets import ORDER_ANNOTATION
from holdfast.control.planning.diagnosis.autoscalers import AUTOSCALERS
from tests.control.planning.statuses import OBJECTIVE, condition, with_object
from tests.features.dependencies import manifests
from tests.features.gateway.explained import (
    ISSUER,
    REFUSAL,
    TLS,
    ExplainedWorld,
    fail_order,
    populate,
)
from tests.features.gateway.objects import annotate, label_node
from tests.support.backup_objects import hourly, take
from tests.support.diagnosis import claim, named_manifest, report
from tests.support.ingress_world import ingress, key_pair
from tests.support.overview import CRASHING, DEPLOYMENTS, HEALTHY, set_pods, with_web
from tests.support.placement import cluster
from tests.support.survey import NO_IMAGE, WEB, SurveyLab
from tests.support.world import World

DAY_S = 86400
CERTIFICATE = f"{INGRESSES}/default/shop/certificate"


@pytest.fixture
async def shop() -> ExplainedWorld:
    await (world := ExplainedWorld()).boot()
    return await populate(world)


def aged_pair(world: World, age_days: int, host: str = "shop.example") -> dict[str, bytes]:
    return key_pair(host, world.now - age_days * DAY_S, days=90)


async def test_a_failing_renewal_is_one_problem_until_it_succeeds(shop: ExplainedWorld) -> None:
    await shop.secret("tls", aged_pair(shop, 65))
    mark = {ORDER_ANNOTATION: "earlier"}
    await shop.change("secrets", "tls", lambda secret: secret.metadata.annotations.update(mark))
    await shop.add(ingress("shop", nginx=ISSUER, tls=TLS))
    await fail_order(shop, INGRESSES, "shop")
    lab = SurveyLab(shop)
    assert await lab.reasons() == {CERTIFICATE: "CertificateNotRenewed"}
    assert REFUSAL in lab.last.problems[0].cause and "issuer" in lab.last.problems[0].step.text
    shop.now += 30 * DAY_S
    assert await lab.reasons() == {CERTIFICATE: "CertificateExpired"}
    await shop.secret("tls", aged_pair(shop, 1))
    assert await lab.reasons() == {}


async def test_ingresses_share_a_certificate_and_a_gateway(shop: ExplainedWorld) -> None:
    await shop.secret("tls", aged_pair(shop, 75, "*.example"))
    for name in ("shop", "wiki"):
        host = f"{name}.example"
        await shop.add(ingress(name, host=host, tls=[{"hosts": [host], "secretName": "tls"}]))
    lab = SurveyLab(shop)
    assert await lab.reasons() == {}
    await label_node(shop, "n1", "false")
    await shop.idle()
    shop.now += 2 * DAY_S
    expected = {"cluster//gateway": "NoGateway", CERTIFICATE: "CertificateNotRenewed"}
    assert await lab.reasons() == expected
    assert lab.last.problems[1].affected == ("ingress/wiki (default)",)


async def test_a_dependency_explains_a_crash_but_not_a_missing_image() -> None:
    world = await with_web(HEALTHY, 1)
    await world.create("services", manifests.service("web"))
    client = manifests.workload("client")
    client["spec"]["template"]["spec"]["nodeName"] = "n1"
    await world.create(DEPLOYMENTS, client)
    await world.settle(agents=False)
    needs = {"holdfast.dev/depends-on": "service/web"}
    await world.change(DEPLOYMENTS, "client", lambda item: item.metadata.annotations.update(needs))
    await set_pods(world, CRASHING)
    lab = SurveyLab(world)
    assert await lab.reasons() == {WEB: "ContainerExited"}
    await set_pods(world, NO_IMAGE)
    assert len(await SurveyLab(world).reasons()) == 2


async def test_a_schedule_stands_for_its_failed_and_late_backups() -> None:
    lab = SurveyLab(world := await hourly(await cluster()))
    await take(world, phase="Failed")
    assert await lab.reasons() == {f"{backups.SCHEDULES}//main": "BackupFailed"}
    await take(world)
    assert await lab.reasons() == {}
    await world.wait(3 * 3600)
    assert await lab.reasons() == {f"{backups.SCHEDULES}//main": "Overdue"}


async def test_backup_files_are_missed_only_if_there_were_some() -> None:
    lab = SurveyLab(world := await cluster(), 30 * DAY_S)
    assert await lab.reasons() == {}
    for age_days, expected in ((8, {"cluster//backups": "NoRecentBackup"}), (0, {})):
        saved_at = times.time_text(int(world.now) - age_days * DAY_S)
        await annotate(world, backups.SAVED_ANNOTATION, saved_at)
        assert await lab.reasons() == expected


async def test_a_claim_is_filling_while_its_node_repeats_that() -> None:
    world = await cluster()
    data = await world.create(CLAIMS, claim())
    await report(world, data, "VolumeFilling", "it grows")
    lab, key = SurveyLab(world), f"{CLAIMS}/default/{data.metadata.name}/space"
    assert (await lab.reasons())[key] == "VolumeFilling"
    world.now += 120
    assert key not in await lab.reasons()


@pytest.mark.parametrize(("rate", "count"), [(20, 1), (0.5, 0)])
async def test_a_missed_objective_counts_while_requests_are_bad(rate: float, count: int) -> None:
    status = condition(slo.MET, "False", reason="Slow", message="90% are good")
    status["burnRates"] = [{"window": "5m", "rate": rate}]
    world = await with_object(OBJECTIVE, status, slo.RESOURCE)
    assert len(await SurveyLab(world).reasons()) == count


@pytest.mark.parametrize(("reason", "count"), [("FailedGetMetric", 1), ("ScalingDisabled", 0)])
async def test_an_autoscaler_gets_time_for_its_metrics(reason: str, count: int) -> None:
    target = {"apiVersion": "example.com/v1", "kind": "Herd", "name": "web"}
    scaler = named_manifest("web", spec={"maxReplicas": 4, "scaleTargetRef": target})
    status = condition("ScalingActive", "False", reason=reason)
    world = await with_object(scaler, status, AUTOSCALERS)
    assert await SurveyLab(world).reasons() == {}
    assert len(await SurveyLab(world, 300).reasons()) == count

"""Test the health rules of webhooks and policies, with the real prober and an HTTPS server."""

from __future__ import annotations

import contextlib
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.identity import Identity, for_controller
from holdfast.control.controllers.crd.controller import CrdController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.registry.admission.bound_policies import (
    VALIDATING_BINDINGS,
    VALIDATING_POLICIES,
)
from holdfast.control.registry.admission.webhooks import VALIDATING
from holdfast.control.webhooks.client import WebhookClient
from holdfast.control.webhooks.prober import WebhookProber
from tests.control.registry.webhook_configurations import JANE, MAPS, attempt, ok
from tests.support.objects import replica_set
from tests.support.registry import NoNodes, config_map
from tests.support.survey import SurveyLab
from tests.support.webhook_servers import serving
from tests.support.world import World

HOOK, BINDING = f"{VALIDATING}//guard", f"{VALIDATING_BINDINGS}//guard"
GONE = {"service": {"namespace": "operator", "name": "gone"}}
BACKUPS = for_controller("backup")


class AdmissionLab(SurveyLab):
    def __init__(self, world: World, client: WebhookClient) -> None:
        super().__init__(world, live=world.registry.admission_history)
        self.world = world
        self._prober = WebhookProber(world.cache, client, world.registry.admission_history)
        world.registry.admission.dispatcher.caller = client

    async def add_webhook(self, config: dict[str, Any], **fields: Any) -> None:
        webhook = {"name": "guard.example.com", "clientConfig": config, "rules": [MAPS], **fields}
        webhook |= {"sideEffects": "None", "admissionReviewVersions": ["v1"]}
        await self.world.create(VALIDATING, {"metadata": {"name": "guard"}, "webhooks": [webhook]})

    async def add_policy(self, policy: dict[str, Any], binding: dict[str, Any]) -> None:
        policy |= {
            "matchConstraints": {"resourceRules": [MAPS]},
            "validations": [{"expression": "false"}],
        }
        binding |= {"policyName": "guard", "validationActions": ["Deny"]}
        for resource, spec in ((VALIDATING_POLICIES, policy), (VALIDATING_BINDINGS, binding)):
            await self.world.create(resource, {"metadata": {"name": "guard"}, "spec": spec})

    async def after(self, duration_s: int, writer: Identity | None = None) -> dict[str, str]:
        """Probe and write every ten seconds, and return the problems."""
        for _ in range(duration_s // 10):
            self.world.now += 10
            await self._prober.probe_all()
            if writer:
                await attempt(self.world, config_map("a"), writer)
        return await self.reasons()


@pytest.fixture
async def lab() -> AsyncIterator[AdmissionLab]:
    world = await World().boot()
    with contextlib.closing(WebhookClient(world.cache, NoNodes(), random.Random(1))) as client:
        yield AdmissionLab(world, client)


async def test_a_webhook_without_a_server_explains_the_rejected_pods(lab: AdmissionLab) -> None:
    await lab.add_webhook(GONE, rules=[{**MAPS, "resources": ["pods"]}])
    assert await lab.after(20) == {} and not lab.last.is_resolved(HOOK)
    lab.world.start(ReplicaSetController())
    await lab.world.create("replicasets.apps", replica_set())
    for _ in range(3):
        await lab.world.step()
    assert await lab.after(30) == {HOOK: "WebhookFailing"}
    (problem,) = lab.last.problems
    assert problem.cause.endswith('service "gone" not found') and problem.affected_count == 1
    assert [bool(step.erases) for step in problem.steps] == [False, True]


async def test_a_webhook_that_fails_open_is_no_problem(lab: AdmissionLab) -> None:
    await lab.add_webhook(GONE, failurePolicy="Ignore")
    assert await lab.after(60, JANE) == {} and lab.last.is_resolved(HOOK)


async def test_failing_calls_are_a_problem_until_one_succeeds(lab: AdmissionLab) -> None:
    async with serving({"/": lambda _: {"uid": "another"}}) as server:
        await lab.add_webhook(server.client("/"))
        assert await lab.after(40) == {} and not server.requests
        assert await lab.after(40, JANE) == {HOOK: "WebhookFailing"}
        lab.world.now += 3600
        assert await lab.after(10) == {} and not lab.last.is_resolved(HOOK)
        server.answers["/"] = ok
        assert await lab.after(10, JANE) == {} and lab.last.is_resolved(HOOK)


async def test_denials_are_a_problem_only_for_the_clusters_own_writes(lab: AdmissionLab) -> None:
    async with serving({"/": lambda _: {"allowed": False}}) as server:
        await lab.add_webhook(server.client("/"))
        assert await lab.after(40, JANE) == {}
        assert await lab.after(40, BACKUPS) == {HOOK: "SystemWritesDenied"}
        server.answers["/"] = ok
        assert await lab.after(10, BACKUPS) == {}


async def test_a_policy_denies_a_write_until_it_is_no_longer_wanted(lab: AdmissionLab) -> None:
    await lab.add_policy({}, {})
    assert await lab.after(40, JANE) == {}
    assert await lab.after(40, BACKUPS) == {BINDING: "SystemWritesDenied"}
    assert await lab.after(90) == {}


async def test_a_policy_without_its_parameters(lab: AdmissionLab) -> None:
    reference = {"namespace": "default", "name": "gone", "parameterNotFoundAction": "Deny"}
    await lab.add_policy(
        {"paramKind": {"apiVersion": "v1", "kind": "Secret"}}, {"paramRef": reference}
    )
    assert await lab.after(20) == {BINDING: "PolicyParametersMissing"}
    await lab.world.create("secrets", {"metadata": {"namespace": "default", "name": "gone"}})
    assert await lab.reasons() == {}


@pytest.mark.parametrize("versions", [["v1"], ["v1", "v2"]])
async def test_a_conversion_webhook_is_probed_if_it_is_needed(
    lab: AdmissionLab, versions: list[str]
) -> None:
    schema = {"openAPIV3Schema": {"type": "object"}}
    webhook = {"clientConfig": GONE, "conversionReviewVersions": ["v1"]}
    spec = {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "tools", "kind": "Tool"},
        "versions": [
            {"name": name, "served": True, "storage": name == "v1", "schema": schema}
            for name in versions
        ],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }
    await lab.world.create(CRD_RESOURCE, {"metadata": {"name": "tools.example.com"}, "spec": spec})
    lab.world.start(CrdController())
    await lab.world.step()
    assert await lab.after(20) == {}
    assert list((await lab.after(20)).values()) == ["ConversionFailing"] * (len(versions) - 1)

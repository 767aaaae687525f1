"""Tests for the controller runner: dispatch, retries, and isolation of failing or slow keys.

`World` is an in-memory cluster with a clock that the test controls. An `Intent` is one write
request to the API server.
"""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.controllers import create_controllers
from holdfast.control.controllers import runner as runner_module
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    CsiCall,
    Decision,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.registry import Intent, IntentVerb
from tests.support.async_waiting import advance_until
from tests.support.controller_runner import create_config_map, running
from tests.support.objects import deployment, replica_set
from tests.support.world import World


class Copier:
    """A controller that creates a Secret for each ConfigMap.

    For the one named "poison" it raises while `broken` is set. For the one named "refused" it
    writes an invalid Secret.
    """

    name = "copier"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers = {"configmaps": own_key}
        self.reconciled: list[str] = []
        self.broken = True

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        self.reconciled.append(key.name)
        if key.name == "poison" and self.broken:
            raise ValueError("poison")
        if view.get("configmaps", *key[:2]) is None or view.get("secrets", *key[:2]):
            return Decision()
        secret = core.Secret()
        secret.metadata.name = key.name if key.name != "refused" else "NO GOOD NAME"
        return Decision(
            [WriteAction(Intent(IntentVerb.CREATE, "secrets", key.namespace, "", secret))]
        )


async def test_reconciles_existing_and_new_objects() -> None:
    world = await World().boot()
    await create_config_map(world, "a")
    async with running(world, [Copier()]) as (runner, _):
        await advance_until(world, lambda: world.get("secrets", "a"))
        await create_config_map(world, "b")
        await advance_until(world, lambda: world.get("secrets", "b"))
        assert runner.counters["copier"].writes == 2
        assert runner.queue_depths == {"copier": 0}


async def test_failed_or_rejected_reconcile_is_retried_and_blocks_no_other_key() -> None:
    world = await World().boot()
    copier = Copier()
    async with running(world, [copier]) as (runner, _):
        for name in ("poison", "refused", "a"):
            await create_config_map(world, name)
        await advance_until(world, lambda: world.get("secrets", "a"))
        await advance_until(
            world, lambda: min(map(copier.reconciled.count, ("poison", "refused"))) >= 3
        )
        assert runner.counters["copier"].exceptions >= 3
        assert runner.counters["copier"].rejected >= 3
        copier.broken = False
        await advance_until(world, lambda: world.get("secrets", "poison"))


async def test_survives_a_store_that_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await World().boot()
    commit, failures = world.engine.commit, []

    async def failing(transaction: Any) -> Any:
        if not failures and any(write.key.resource == "secrets" for write in transaction.writes):
            failures.append(transaction)
            raise ApiError(Reason.UNAVAILABLE, "disk full")
        return await commit(transaction)

    monkeypatch.setattr(world.engine, "commit", failing)
    async with running(world, [Copier()]):
        await create_config_map(world, "a")
        await advance_until(world, lambda: world.get("secrets", "a"))
    assert len(failures) == 1


async def test_all_controllers_together_roll_out_a_deployment_and_record_events() -> None:
    world = await World().boot()
    await world.node()
    await world.create("deployments.apps", deployment())
    async with running(world, create_controllers()) as (runner, recorder):

        def ready() -> bool:
            return bool(world.get("deployments.apps", "web").status.availableReplicas == 3)

        for _ in range(100):
            if ready():
                break
            await world.agents()
            world.now += 0.05
            await asyncio.sleep(0.001)
        assert ready()
        await recorder.flush()
        assert not any(entry.exceptions for entry in runner.counters.values())
    reasons = sorted(entry.reason for entry in world.all("events"))
    assert reasons == ["ScalingReplicaSet", *["SuccessfulCreate"] * 3]


class HangingWebhooks:
    """A webhook transport whose calls never return."""

    async def call(self, _client: Any, _body: bytes, _timeout_s: float) -> bytes:
        return await asyncio.get_running_loop().create_future()


class Splitter(Copier):
    """A `Copier` that creates a ServiceAccount instead for the ConfigMap named "plain"."""

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        if key.name != "plain":
            return super().reconcile(view, key, now)
        if view.get("serviceaccounts", *key[:2]):
            return Decision()
        account = core.ServiceAccount()
        account.metadata.name = key.name
        return Decision(
            [WriteAction(Intent(IntentVerb.CREATE, "serviceaccounts", "default", "", account))]
        )


async def test_keys_waiting_for_a_webhook_block_no_other_key(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(runner_module, "WEBHOOK_WAITS_MAX", 2)
    world = await World(webhooks=HangingWebhooks()).boot()
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["secrets"]}
    webhook = {
        "name": "a.example.com",
        "clientConfig": {"url": "https://localhost"},
        "rules": [rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    hooks = "validatingwebhookconfigurations.admissionregistration.k8s.io"
    await world.create(hooks, {"metadata": {"name": "a"}, "webhooks": [webhook]})
    async with running(world, [Splitter()]):
        for name in ("a", "b", "c", "d", "plain"):
            await create_config_map(world, name)
        await advance_until(world, lambda: world.get("serviceaccounts", "plain"))
        assert world.get("secrets", "a") is None


class Poller:
    """A controller that polls a CSI driver for each ConfigMap. It also acts as that driver."""

    name = "poller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers = {"configmaps": own_key}
        self.called = asyncio.Event()

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        def poll_later(_view: ClusterView, _outcome: object, now: float) -> Decision:
            return Decision(requeue_at=now + 60)

        return Decision(csi_call=CsiCall("n1", "d", "GetCapacity", None, poll_later, poll_later))

    async def call(self, *_: object) -> None:
        self.called.set()


async def test_a_csi_callback_can_requeue_its_key() -> None:
    world, poller = await World().boot(), Poller()
    await create_config_map(world, "a")
    async with running(world, [poller], poller) as (runner, _):
        await poller.called.wait()
        (worker,) = runner._workers
        await asyncio.gather(*worker.csi_calls)
        assert worker.queue.deadline() == world.now + 60


async def test_congestion_pauses_a_large_workload_but_not_a_small_one() -> None:
    world = await World().boot()
    await world.create("replicasets.apps", replica_set("large", 600))
    controller = ReplicaSetController()
    controller.interval_s = 0.0
    async with running(world, [controller], is_congested=lambda: True) as (runner, _):
        pods_changed = asyncio.Event()
        world.cache.subscribe("pods", lambda _: pods_changed.set())

        async def until_pods(count: int) -> None:
            while world.cache.count("pods") < count:
                await pods_changed.wait()
                pods_changed.clear()

        await until_pods(WRITES_MAX - 1)
        await world.create("replicasets.apps", replica_set("small", 2))
        await until_pods(WRITES_MAX + 1)
        assert world.cache.count("pods") == WRITES_MAX + 1
        while world.cache.count("pods") < 602:
            world.now += 1
            await asyncio.sleep(0.01)
            runner.enqueue(controller, ())  # The runner does not notice that the clock has jumped.


class Spinner:
    """A controller that asks for a time in the past, for as long as `spins` is set."""

    name = "spinner"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers = {"configmaps": own_key}
        self.count, self.spins = 0, True

    def reconcile(self, _view: ClusterView, _key: ReconcileKey, now: float) -> Decision:
        self.count += 1
        return Decision(requeue_at=now - 60 if self.spins else None)


async def test_a_key_that_spins_is_slowed_down_and_reported() -> None:
    world, spinner = await World().boot(), Spinner()
    await world.create("configmaps", {"metadata": {"name": "a", "namespace": "default"}})
    async with running(world, [spinner]) as (runner, _):
        await advance_until(world, lambda: runner.failures.by_controller.get("spinner"))
        count, end = spinner.count, world.now + 1
        await advance_until(world, lambda: world.now >= end)
        assert 0 < spinner.count - count <= 1 + 1 / runner_module.SPIN_PAUSE_S
        spinner.spins = False
        await advance_until(world, lambda: not runner.failures.by_controller["spinner"])

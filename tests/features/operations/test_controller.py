"""Test the Operation controller's decisions, and that it converges after any disturbance."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.errors import ApiError
from holdfast.api.features.operations import operations
from holdfast.api.features.operations.operations import RESOURCE
from holdfast.api.objects import conditions, eviction
from holdfast.api.rpc.v1.sessions_pb2 import OperationReply
from holdfast.control.controllers.disruption.controller import DisruptionController
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.operations.controller import OperationController, ReceivedReply
from tests.features.operations import scenario
from tests.features.operations.scenario import cluster_with_pods, manifest, report, results
from tests.support.world import World


class Leader:
    """The Operation and disruption controllers of one term."""

    def __init__(self, world: World) -> None:
        self.world, self.controller = world, OperationController()
        world.start(self.controller, DisruptionController())

    async def create(self, name: str = "op", **spec: Any) -> None:
        await scenario.write(self.world, manifest(name, **spec))
        await self.world.settle(agents=False)

    def receive(self, name: str, result: str = "Succeeded", **fields: Any) -> None:
        """Deliver the same reply for every Running pod of an Operation."""
        world, operation = self.world, self.world.get(RESOURCE, name)
        received = ReceivedReply(OperationReply(result=result, **fields), world.now)
        for target in operation.status.pods:
            if target.result == "Running":
                self.controller.add_reply(operation.metadata.uid, target.uid, received)
        world.requeue_at[0, ReconcileKey("default", name)] = world.now

    async def reply(self, result: str = "Succeeded", name: str = "op", **fields: Any) -> None:
        self.receive(name, result, **fields)
        await self.world.wait(0, agents=False)


def ending(world: World) -> tuple[str, str, set[str]]:
    """Return the phase, its reason, and the conditions that are True."""
    status = world.get(RESOURCE, "op").status
    true_types = {item.type for item in status.conditions if item.status == "True"}
    return status.phase, conditions.condition(status.conditions, "Reconciling").reason, true_types


async def add_budget(world: World, available: int = 2) -> None:
    spec = {"minAvailable": available, "selector": {"matchLabels": {"app": "web"}}}
    metadata = {"name": "web", "namespace": "default"}
    await world.create(eviction.RESOURCE, {"metadata": metadata, "spec": spec})


async def evict(world: World, name: str) -> bool:
    try:
        await world.delete("pods", name, disruption=conditions.BY_EVICTION)
    except ApiError:
        return False
    return True


async def test_the_pods_are_fixed_by_uid_and_take_turns() -> None:
    leader = Leader(world := await cluster_with_pods(4))
    await leader.create(parallelism=2, ttlSecondsAfterFinished=10)
    assert results(world) == ["Running", "Running", "Pending", "Pending"]
    await world.delete("pods", "web-2", grace_period_s=0)
    for name in ("web-2", "web-4"):
        await scenario.add_pod(world, name)
    await leader.reply()
    await leader.reply()
    assert results(world) == ["Succeeded", "Succeeded", "Skipped", "Succeeded"]
    assert ending(world) == ("Succeeded", "Succeeded", {"Finished", "Complete"})
    await world.wait(10, agents=False)
    assert world.get(RESOURCE, "op") is None


@pytest.mark.parametrize("result", ["Failed", "Unknown"])
@pytest.mark.parametrize(("policy", "second"), [("Stop", "Skipped"), ("Continue", "Succeeded")])
async def test_the_failure_policy(result: str, policy: str, second: str) -> None:
    leader = Leader(world := await cluster_with_pods(2))
    await leader.create(failurePolicy=policy)
    await leader.reply(result)
    await leader.reply()
    assert results(world) == [result, second]
    assert ending(world) == ("Failed", "PodFailed", {"Finished", "Failed", "Stalled"})


@pytest.mark.parametrize("end", [("Cancelled", "Cancelled"), ("Failed", "DeadlineExceeded")])
async def test_an_early_end_skips_the_rest_and_keeps_true_results(end: tuple[str, str]) -> None:
    leader = Leader(world := await cluster_with_pods(2))
    await leader.create(activeDeadlineSeconds=60)
    if end[0] == "Cancelled":
        await world.change(RESOURCE, "op", lambda message: setattr(message.spec, "cancel", True))
    await world.wait(0 if end[0] == "Cancelled" else 60, agents=False)
    assert results(world) == ["Running", "Skipped"]
    await leader.reply()
    assert (results(world), ending(world)[:2]) == (["Succeeded", "Skipped"], end)


@pytest.mark.parametrize("policy", ["Never", "OnFailure"])
async def test_only_containers_that_always_restart_are_restarted(policy: str) -> None:
    await Leader(world := await cluster_with_pods(1, restartPolicy=policy)).create(restart=True)
    assert (results(world), ending(world)[:2]) == (["Skipped"], ("Failed", "AllSkipped"))


async def test_a_restart_waits_for_the_new_container_to_be_ready() -> None:
    leader = Leader(world := await cluster_with_pods(2))
    await leader.create(restart=True)
    await leader.reply(ended_container_id="first")  # The pod's status still says Ready.
    await report(world, "web-0", "second", ready=False)
    await world.settle(agents=False)
    assert results(world) == ["Running", "Pending"]
    await report(world, "web-0", "second")
    await world.settle(agents=False)
    await leader.reply(ended_container_id="first")
    await world.wait(300, agents=False)
    assert results(world) == ["Succeeded", "Failed"]


async def test_operations_and_evictions_share_a_budget() -> None:
    leader = Leader(world := await cluster_with_pods())
    await add_budget(world)
    await leader.create(signal="SIGHUP", parallelism=3)
    await leader.create("other", disruptive=True)
    await leader.create("harmless")
    assert results(world) == results(world, "harmless") == ["Running", "Pending", "Pending"]
    assert results(world, "other") == ["Pending"] * 3
    assert operations.summary(world.get(RESOURCE, "other").status) == (
        "waiting for pod web-0: the disruption budget web needs 2 healthy pods and has 2"
    )
    assert not await evict(world, "web-2")
    await world.delete(RESOURCE, "op")
    await world.settle(agents=False)
    assert results(world, "other") == ["Running", "Pending", "Pending"]


async def test_an_eviction_between_the_decision_and_its_commit_wins() -> None:
    leader = Leader(world := await cluster_with_pods())
    await add_budget(world)
    await world.settle(agents=False)

    async def evict_first() -> None:
        world.before_commit = None
        assert await evict(world, "web-2")

    world.before_commit = evict_first
    await leader.create(restart=True)
    assert results(world) == ["Pending", "Pending"]


@pytest.mark.parametrize(
    ("output", "text", "binary", "omitted"),
    [
        (b"ok", "ok", b"", 0),
        (b"\xff\0", "", b"\xff\0", 0),
        ("€".encode() * 6000, "€" * 5461, b"", 1617),
    ],
    ids=["text", "binary", "cut"],
)
async def test_output_is_bounded(output: bytes, text: str, binary: bytes, omitted: int) -> None:
    leader = Leader(world := await cluster_with_pods(1))
    await leader.create()
    await leader.reply(output=output, exit_code=0)
    (target,) = world.get(RESOURCE, "op").status.pods
    assert (target.output, target.binaryOutput, target.omittedBytes) == (text, binary, omitted)
    assert target.HasField("exitCode")


async def test_the_most_pods_fit_into_the_stated_size_with_a_write_per_turn() -> None:
    leader = Leader(world := await cluster_with_pods(operations.PODS_MAX))
    before = world.engine.revision
    await leader.create(parallelism=100, failurePolicy="Continue")
    for _ in range(5):
        await leader.reply("Failed", output=b"x" * 20_000, message="y" * 5000)
    assert world.engine.revision - before == 1 + 5 + 1
    longest_names = operations.PODS_MAX * (253 + 253 + 63 + 64)
    assert world.get(RESOURCE, "op").status.ByteSize() + longest_names < 1 << 20


_DISTURBANCES = st.sampled_from(("step", "step", "step", "crash", "reply", "evict"))


@settings(max_examples=30, deadline=None)
@given(st.integers(0, 1000), st.lists(_DISTURBANCES, max_size=40))
def test_it_converges_within_the_budget_and_claims_no_pod_twice(seed: int, plan: list[str]) -> None:
    asyncio.run(_converge(seed, plan))


async def _converge(seed: int, plan: list[str]) -> None:
    leader = Leader(world := await cluster_with_pods(4, seed))
    await add_budget(world)
    names, evicted, stages = ("a", "b"), False, {}
    for name in names:
        await scenario.write(world, manifest(name, signal="SIGHUP", parallelism=3))

    def check() -> None:
        disrupted = {pod.metadata.name for pod in operations.disrupted_pods(world.cache, "default")}
        assert len(disrupted | ({"web-3"} if evicted else set())) <= 2
        for name in names:
            for index, result in enumerate(results(world, name)):
                earlier = stages.get((name, index), "Pending")
                assert earlier in (result, "Pending") or (earlier, result) == (
                    "Running",
                    "Succeeded",
                )
                stages[name, index] = result

    for disturbance in plan:
        if disturbance == "step":
            await world.step()
        elif disturbance == "crash":
            leader = Leader(world)
        elif disturbance == "reply":
            await leader.reply(name=world.rng.choice(names))
        else:
            evicted = await evict(world, "web-3") or evicted
        check()
    for name in names * 9:
        await world.settle(agents=False, check=check)
        await leader.reply(name=name)
    assert [world.get(RESOURCE, name).status.phase for name in names] == ["Succeeded"] * 2
    assert world.get(eviction.RESOURCE, "web").status.disruptionsAllowed == 2 - evicted

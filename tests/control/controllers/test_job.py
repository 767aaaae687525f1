"""Tests for the Job controller: completions, failure handling, indexes and suspension.

A property test checks that each finished pod is counted exactly once, in any order of events.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.job import JobController, indexes, pods
from holdfast.control.registry import Propagation
from tests.control.controllers.jobs import finish_pod, job
from tests.support.world import World

RESOURCE = "jobs.batch"


async def start_job(**spec: Any) -> World:
    world = await World().boot()
    await world.node()
    world.start(JobController())
    await world.create(RESOURCE, job(**spec))
    await world.settle()
    return world


def active_pods(world: World) -> list[core.Pod]:
    return [p for p in world.all("pods") if readiness.pod_active(p)]


def status(world: World) -> Any:
    return world.get(RESOURCE, "work").status


def condition_reason(world: World, kind: str = "Complete") -> str:
    """Return the reason of the Job's condition `kind`, or "" if that condition is not true."""
    condition = readiness.condition(status(world).conditions, kind)
    return str(condition.reason) if condition is not None and condition.status == "True" else ""


async def test_runs_until_enough_have_succeeded() -> None:
    world = await start_job(completions=5, parallelism=2)
    for completed in range(5):
        assert len(active_pods(world)) == min(2, 5 - completed)
        await finish_pod(world, active_pods(world)[0])
        await world.settle()
    assert condition_reason(world) == "CompletionsReached"
    assert (status(world).succeeded, status(world).active, status(world).failed) == (5, 0, 0)
    assert status(world).HasField("completionTime")
    assert len(world.all("pods")) == 5, "finished pods are kept, so that their logs can be read"
    assert not any(map(pods.is_tracked, world.all("pods")))


async def test_work_queue_job_completes_after_one_success_when_all_pods_have_exited() -> None:
    world = await start_job(parallelism=3)
    first, *others = active_pods(world)
    assert len(others) == 2
    await finish_pod(world, first)
    await world.settle()
    assert len(active_pods(world)) == 2, "a pod that succeeded must not be replaced"
    assert not condition_reason(world)
    for pod in others:
        await finish_pod(world, pod)
    await world.settle()
    assert condition_reason(world)


async def test_container_restarts_alone_reach_the_backoff_limit() -> None:
    """Neither the pod's phase nor its readiness changes, as with a program that fails at once."""
    spec = {"restartPolicy": "OnFailure", "containers": [{"name": "main", "image": "w"}]}
    world = await start_job(backoffLimit=2, template={"spec": spec})
    (pod,) = active_pods(world)

    def restart(target: core.Pod) -> None:
        statuses = target.status.containerStatuses
        (statuses[0] if statuses else statuses.add(name="main")).restartCount += 1

    for reason in ("", "BackoffLimitExceeded"):
        await world.change("pods", pod.metadata.name, restart, "status")
        await world.settle()
        assert condition_reason(world, "Failed") == reason


async def test_failures_are_retried_with_backoff_up_to_the_limit() -> None:
    world = await start_job(backoffLimit=2)
    delays = []
    for _ in range(3):
        (pod,) = active_pods(world)
        await finish_pod(world, pod, 1)
        await world.settle()
        if requeue_times := list(world.requeue_at.values()):
            delays.append(requeue_times[0] - world.now)
            await world.wait(delays[-1])
    assert delays == [10, 20]
    assert condition_reason(world, "Failed") == "BackoffLimitExceeded"
    assert status(world).failed == 3


async def test_active_deadline_terminates_running_pods() -> None:
    world = await start_job(activeDeadlineSeconds=60, parallelism=2, completions=4)
    await world.wait(60)
    assert condition_reason(world, "Failed") == "DeadlineExceeded"
    assert not active_pods(world)
    assert status(world).failed == 2


async def test_each_index_has_one_pod_and_one_success() -> None:
    world = await start_job(completions=4, parallelism=3, completionMode="Indexed")
    assert sorted(map(pods.index_of, active_pods(world))) == [0, 1, 2]
    second = next(pod for pod in active_pods(world) if pods.index_of(pod) == 1)
    assert second.spec.hostname == "work-1"
    assert second.metadata.name.startswith("work-1-")
    assert second.spec.containers[0].env[0].name == "JOB_COMPLETION_INDEX"
    await finish_pod(world, second)
    await world.settle()
    assert status(world).completedIndexes == "1"
    assert sorted(map(pods.index_of, active_pods(world))) == [0, 2, 3]
    for pod in active_pods(world):
        await finish_pod(world, pod)
    await world.settle()
    assert status(world).completedIndexes == "0-3"
    assert condition_reason(world)


async def test_backoff_limit_applies_per_index() -> None:
    world = await start_job(
        completions=2, parallelism=2, completionMode="Indexed", backoffLimitPerIndex=1
    )
    for _ in range(2):
        pod = next(p for p in active_pods(world) if pods.index_of(p) == 0)
        await finish_pod(world, pod, 1)
        await world.settle()
        await world.wait(30)
    assert status(world).failedIndexes == "0"
    assert [pods.index_of(p) for p in active_pods(world)] == [1]
    await finish_pod(world, active_pods(world)[0])
    await world.settle()
    assert condition_reason(world, "Failed") == "FailedIndexes"
    assert (status(world).failed, status(world).succeeded) == (2, 1)


async def test_pod_failure_policy_ignores_a_failure_or_fails_the_job() -> None:
    rules = [
        {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]},
        {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [42]}},
    ]
    world = await start_job(podFailurePolicy={"rules": rules}, backoffLimit=0)
    (pod,) = active_pods(world)
    disrupt = lambda p: p.status.conditions.add(type="DisruptionTarget", status="True")  # noqa: E731
    await world.change("pods", pod.metadata.name, disrupt, "status")
    await finish_pod(world, world.get("pods", pod.metadata.name), 1)
    await world.settle()
    await world.wait(10)
    assert status(world).failed == 0
    (pod,) = active_pods(world)
    await finish_pod(world, pod, 42)
    await world.settle()
    assert condition_reason(world, "Failed") == "PodFailurePolicy"


async def test_success_policy_completes_the_job_early() -> None:
    policy = {"rules": [{"succeededIndexes": "1-3", "succeededCount": 2}]}
    world = await start_job(
        completions=4, parallelism=4, completionMode="Indexed", successPolicy=policy
    )
    for pod in active_pods(world):
        if pods.index_of(pod) in (1, 3):
            await finish_pod(world, pod)
    await world.settle()
    assert condition_reason(world) == "SuccessPolicy"
    assert not active_pods(world)


async def test_suspended_job_runs_no_pods() -> None:
    world = await start_job(completions=4, parallelism=2)
    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "suspend", True))
    await world.settle()
    assert not active_pods(world)
    assert readiness.is_true(status(world).conditions, "Suspended")
    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "suspend", False))
    await world.settle()
    await world.wait(100)
    assert len(active_pods(world)) == 2


@pytest.mark.parametrize("mode", ["NonIndexed", "Indexed"])
@pytest.mark.parametrize(("field", "value", "left"), [("suspend", True, 0), ("parallelism", 2, 2)])
async def test_pods_that_the_job_deletes_are_not_failures(
    mode: str, field: str, value: int, left: int
) -> None:
    """Setting the Job's `field` to `value` makes it delete pods until `left` of them remain."""
    world = await start_job(completions=8, parallelism=8, backoffLimit=0, completionMode=mode)
    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, field, value))
    await world.settle()
    assert (len(world.all("pods")), status(world).failed, condition_reason(world, "Failed")) == (
        left,
        0,
        "",
    )
    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "suspend", False))
    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "parallelism", 8))
    await world.settle()
    assert len(active_pods(world)) == 8, "the deleted pods must not cause a back-off"


async def test_a_pod_that_succeeds_while_its_job_is_suspended_is_counted() -> None:
    world = await start_job(backoffLimit=0)
    (pod,) = active_pods(world)

    async def succeed() -> None:
        world.before_commit = None
        await finish_pod(world, pod)

    await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "suspend", True))
    world.before_commit = succeed
    await world.settle()
    assert (status(world).succeeded, status(world).failed) == (1, 0)


async def test_job_is_deleted_after_its_ttl() -> None:
    world = await start_job(ttlSecondsAfterFinished=30)
    await finish_pod(world, active_pods(world)[0])
    await world.settle()
    await world.wait(29)
    assert world.get(RESOURCE, "work") is not None
    await world.wait(1)
    assert world.get(RESOURCE, "work") is None


@pytest.mark.parametrize("propagation_policy", list(Propagation))
async def test_pods_are_deleted_or_orphaned_by_propagation_policy(
    propagation_policy: Propagation,
) -> None:
    world = await start_job(parallelism=2, completions=2)
    world.start(JobController(), GarbageCollector())
    await world.delete(RESOURCE, "work", propagation=propagation_policy)
    await world.settle()
    assert world.get(RESOURCE, "work") is None
    assert len(world.all("pods")) == (2 if propagation_policy is Propagation.ORPHAN else 0)
    assert not any(map(pods.is_tracked, world.all("pods")))


@pytest.mark.parametrize(
    ("text", "total", "formatted"),
    [("", 0, ""), ("0,2-3", 3, "0,2,3"), ("1-4,x,3-9", 8, "1-8"), ("7,8,12", 2, "7,8")],
)
def test_index_ranges_are_parsed_and_formatted(text: str, total: int, formatted: str) -> None:
    """`total` is the number of indexes below 9 in `text`, and `formatted` is their text form."""
    parsed = indexes.parse(text, 9)
    assert (parsed.total, str(parsed)) == (total, formatted)
    assert {n for n in range(9) if n in parsed} == set(range(9)) - set(parsed.missing(9))


DISTURBANCES = ("succeed", "fail", "kill", "remove", "crash", "steps", "parallel", "wait")
"""The disturbances that the property test draws from.

A running pod succeeds or fails. "kill" deletes an active pod, and "remove" one that is no longer
active. "crash" restarts the controllers, "steps" runs them for a few steps, "parallel" changes the
Job's parallelism, and "wait" advances the clock.
"""


async def _disturb(world: World, name: str, rng: random.Random) -> int:
    """Apply one disturbance by a node, a user or a crash.

    Return 1 if it made a pod succeed, or else 0.
    """
    alive = active_pods(world)
    if name == "crash":
        world.start(JobController(), GarbageCollector())
    elif name == "steps":
        for _ in range(rng.randrange(20)):
            await world.step()
            await world.agents()
    elif name == "wait":
        await world.wait(rng.randrange(700))
    elif name == "parallel":
        number = rng.randrange(1, 5)
        await world.change(RESOURCE, "work", lambda j: setattr(j.spec, "parallelism", number))
    elif name == "remove" and (finished := [p for p in world.all("pods") if p not in alive]):
        await world.delete("pods", rng.choice(finished).metadata.name)
    elif name in ("succeed", "fail", "kill") and alive:
        pod = rng.choice(alive)
        if name == "kill":
            await world.delete("pods", pod.metadata.name)
        elif pod.status.phase == "Running":
            await finish_pod(world, pod, int(name == "fail"))
            return int(name == "succeed")
    return 0


@pytest.mark.parametrize("mode", ["NonIndexed", "Indexed"])
@given(acts=st.lists(st.sampled_from(DISTURBANCES), max_size=20), seed=st.integers(0, 1 << 20))
@settings(max_examples=40)
def test_every_finished_pod_is_counted_once(mode: str, acts: list[str], seed: int) -> None:
    async def run() -> None:
        world = await World(seed).boot()
        await world.node()
        world.start(JobController(), GarbageCollector())
        wanted = {"completions": 6, "parallelism": 3, "completionMode": mode}
        await world.create(RESOURCE, job(**wanted, backoffLimit=1000))
        succeeded = 0
        for name in acts:
            succeeded += await _disturb(world, name, world.rng)
        for _ in range(60):
            if condition_reason(world):
                break
            await world.settle()
            for pod in active_pods(world):
                if pod.status.phase == "Running":
                    await finish_pod(world, pod)
                    succeeded += 1
            await world.settle()
            await world.wait(700)
        assert condition_reason(world) == "CompletionsReached"
        assert status(world).succeeded == (6 if mode == "Indexed" else succeeded)
        assert not any(map(pods.is_tracked, world.all("pods")))

    asyncio.run(run())

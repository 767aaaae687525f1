"""Tests for the Deployment controller: rollouts, rollbacks, scaling, history and conditions.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. `sizes`
returns `spec.replicas` by ReplicaSet name, omitting the ReplicaSets that are scaled to zero.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import readiness
from holdfast.control.controllers.deployment import DeploymentController, revisions
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.replicaset import ReplicaSetController
from tests.support.objects import deployment, replica_set, template
from tests.support.world import World, sizes

RESOURCE = "deployments.apps"
SETS = "replicasets.apps"


def image(value: str) -> Any:
    """Return a function that sets a Deployment's image."""
    return lambda d: setattr(d.spec.template.spec.containers[0], "image", value)


def replicas(value: int) -> Any:
    """Return a function that sets a Deployment's replica count."""
    return lambda d: setattr(d.spec, "replicas", value)


def condition(world: World, kind: str) -> tuple[str, str]:
    """Return the status and reason of the Deployment's condition of the type `kind`."""
    current = readiness.condition(world.get(RESOURCE, "web").status.conditions, kind)
    return (current.status, current.reason) if current is not None else ("", "")


async def rolled_out(world: World, **spec: Any) -> None:
    """Start the controllers, create the Deployment "web" and complete its first rollout."""
    world.start(DeploymentController(), ReplicaSetController(), GarbageCollector())
    await world.create(RESOURCE, deployment(**spec))
    await world.settle()


async def test_creates_and_scales_up_the_first_replicaset(world: World) -> None:
    await rolled_out(world)
    (replica_set,) = world.all(SETS)
    digest = replica_set.metadata.labels.get("pod-template-hash")
    assert replica_set.metadata.name == f"web-{digest}"
    assert replica_set.spec.selector.matchLabels.get("pod-template-hash") == digest
    assert all(p.metadata.labels.get("pod-template-hash") == digest for p in world.all("pods"))
    status = world.get(RESOURCE, "web").status
    assert (status.replicas, status.updatedReplicas, status.availableReplicas) == (3, 3, 3)
    assert (status.unavailableReplicas, status.observedGeneration) == (0, 1)
    assert condition(world, "Available") == ("True", "MinimumReplicasAvailable")
    assert condition(world, "Progressing") == ("True", "NewReplicaSetAvailable")
    assert revisions.revision_of(world.get(RESOURCE, "web")) == 1
    scaled = [message for reason, message in world.events if reason == "ScalingReplicaSet"]
    assert scaled == [f"Scaled up replica set {replica_set.metadata.name} from 0 to 3"]


@pytest.mark.parametrize("seed", range(12))
async def test_rolling_update_keeps_its_bounds(seed: int) -> None:
    world = await World(seed).boot()
    await world.node()
    await rolled_out(world, replicas=8)
    await world.change(RESOURCE, "web", image("web:2"))

    def assert_bounds() -> None:
        desired = sum(sizes(world).values())
        ready = sum(readiness.pod_ready(p) and readiness.pod_active(p) for p in world.all("pods"))
        assert desired <= 8 + 2, "maxSurge 25 %"
        assert ready >= 8 - 2, "maxUnavailable 25 %"

    await world.settle(check=assert_bounds)
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:2"}
    assert len(sizes(world)) == 1
    assert len(world.all(SETS)) == 2
    assert revisions.revision_of(world.get(RESOURCE, "web")) == 2


async def test_recreate_terminates_the_old_pods_first(world: World) -> None:
    await rolled_out(world, strategy={"type": "Recreate"})
    await world.change(RESOURCE, "web", image("web:2"))

    def assert_one_image() -> None:
        assert len({p.spec.containers[0].image for p in world.all("pods")}) <= 1

    await world.settle(check=assert_one_image)
    assert [p.spec.containers[0].image for p in world.all("pods")] == ["web:2"] * 3


async def test_recreate_waits_for_the_terminating_pods_of_a_revision_that_returns(
    world: World,
) -> None:
    await rolled_out(world, strategy={"type": "Recreate"})
    for name in ("web:2", "web:1"):
        await world.change(RESOURCE, "web", image(name))
        await world.settle(agents=False)
    assert [readiness.pod_active(pod) for pod in world.all("pods")] == [False] * 3
    await world.settle()
    assert [readiness.pod_ready(pod) for pod in world.all("pods")] == [True] * 3


async def test_rollback_reuses_the_old_replicaset(world: World) -> None:
    await rolled_out(world)
    (first,) = sizes(world)
    await world.change(RESOURCE, "web", image("web:2"))
    await world.settle()
    await world.change(RESOURCE, "web", image("web:1"))
    await world.settle()
    assert list(sizes(world)) == [first]
    reused = world.get(SETS, first)
    assert revisions.revision_of(reused) == 3
    assert reused.metadata.annotations.get(revisions.HISTORY) == "1"
    assert revisions.revision_of(world.get(RESOURCE, "web")) == 3


@pytest.mark.parametrize("commit_number", range(6))
async def test_user_write_between_reconcile_and_commit_is_preserved(
    world: World, commit_number: int
) -> None:
    """The user scales the Deployment just before a controller's commit, numbered from 0."""
    commits = 0

    async def scale_once() -> None:
        nonlocal commits
        commits += 1
        if commits == commit_number + 1:
            await world.change(RESOURCE, "web", replicas(5))

    world.before_commit = scale_once
    await rolled_out(world)
    assert commits > commit_number
    assert world.get(RESOURCE, "web").spec.replicas == len(world.all("pods")) == 5


async def test_paused_deployment_scales_but_does_not_roll_out(world: World) -> None:
    await rolled_out(world)
    await world.change(RESOURCE, "web", lambda d: setattr(d.spec, "paused", True))
    await world.change(RESOURCE, "web", image("web:2"))
    await world.change(RESOURCE, "web", replicas(5))
    await world.settle()
    assert list(sizes(world).values()) == [5]
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:1"}
    assert condition(world, "Progressing") == ("Unknown", "DeploymentPaused")
    await world.change(RESOURCE, "web", lambda d: d.spec.ClearField("paused"))
    await world.settle()
    assert {p.spec.containers[0].image for p in world.all("pods")} == {"web:2"}
    assert condition(world, "Progressing") == ("True", "NewReplicaSetAvailable")


async def test_scaling_in_mid_rollout_is_proportional(world: World) -> None:
    await rolled_out(world, replicas=10, strategy={
        "type": "RollingUpdate", "rollingUpdate": {"maxSurge": 3, "maxUnavailable": 2}
    })  # fmt: skip
    await world.change(RESOURCE, "web", image("broken"))
    await world.settle()
    assert sorted(sizes(world).values()) == [5, 8]
    await world.change(RESOURCE, "web", replicas(15))
    await world.settle()
    assert sorted(sizes(world).values()) == [7, 11]


async def test_stuck_rollout_exceeds_the_progress_deadline(world: World) -> None:
    await rolled_out(world, progressDeadlineSeconds=60)
    await world.change(RESOURCE, "web", image("broken"))
    await world.settle()
    assert condition(world, "Progressing") == ("True", "ReplicaSetUpdated")
    await world.wait(59)
    assert condition(world, "Progressing") == ("True", "ReplicaSetUpdated")
    await world.wait(2)
    assert condition(world, "Progressing") == ("False", "ProgressDeadlineExceeded")
    await world.change(RESOURCE, "web", image("web:3"))
    await world.settle()
    assert condition(world, "Progressing") == ("True", "NewReplicaSetAvailable")


async def test_replicasets_beyond_the_history_limit_are_deleted(world: World) -> None:
    await rolled_out(world, revisionHistoryLimit=2)
    for number in range(2, 7):
        world.now += 1
        await world.change(RESOURCE, "web", image(f"web:{number}"))
        await world.settle()
    numbers = sorted(revisions.revision_of(rs) for rs in world.all(SETS))
    assert numbers == [4, 5, 6]


async def test_replicaset_name_collision_increments_the_collision_count(world: World) -> None:
    created = await world.create(RESOURCE, deployment())
    taken_name = revisions.name_of(created)
    other = replica_set(taken_name, 0, selector={"matchLabels": {"app": "x"}})
    other["spec"]["template"] = template("x:1", app="x")
    await world.create(SETS, other)
    world.start(DeploymentController(), ReplicaSetController())
    await world.settle()
    assert world.get(RESOURCE, "web").status.collisionCount == 1
    assert taken_name not in sizes(world)
    assert list(sizes(world).values()) == [3]


async def test_adopts_a_matching_replicaset(world: World) -> None:
    await rolled_out(world)
    (name,) = sizes(world)
    await world.change(SETS, name, lambda rs: rs.metadata.ClearField("ownerReferences"))
    await world.settle()
    assert world.get(SETS, name).metadata.ownerReferences[0].name == "web"
    assert len(world.all(SETS)) == 1


async def test_deletion_cascades_to_replicasets_and_pods(world: World) -> None:
    await rolled_out(world)
    await world.delete(RESOURCE, "web")
    await world.settle()
    assert world.all(SETS) == world.all("pods") == []


async def test_deployment_is_unavailable_during_a_recreate(world: World) -> None:
    await rolled_out(world, strategy={"type": "Recreate"})
    assert condition(world, "Available") == ("True", "MinimumReplicasAvailable")
    await world.change(RESOURCE, "web", image("web:2"))
    await world.settle(agents=False)
    assert condition(world, "Available") == ("False", "MinimumReplicasUnavailable")
    await world.settle()
    assert condition(world, "Available") == ("True", "MinimumReplicasAvailable")


@pytest.mark.parametrize("strategy", ["RollingUpdate", "Recreate"])
async def test_new_template_clears_the_previous_progress_timeout(
    world: World, strategy: str
) -> None:
    await rolled_out(world, progressDeadlineSeconds=60, strategy={"type": strategy})

    def assert_no_stale_timeout() -> None:
        stored = world.get(RESOURCE, "web")
        if stored.status.observedGeneration == stored.metadata.generation:
            assert condition(world, "Progressing")[0] == "True"

    for next_image in ("web:3", "web:1"):  # A new template, then a rollback to the first.
        await world.change(RESOURCE, "web", image("broken"))
        await world.settle()
        await world.wait(61)
        assert condition(world, "Progressing") == ("False", "ProgressDeadlineExceeded")
        await world.change(RESOURCE, "web", image(next_image))
        await world.settle(check=assert_no_stale_timeout)
        assert condition(world, "Progressing") == ("True", "NewReplicaSetAvailable")


async def test_replicaset_name_is_truncated_for_a_maximum_length_name(world: World) -> None:
    world.start(DeploymentController())
    manifest = deployment()
    manifest["metadata"]["name"] = "w" * 253
    await world.create(RESOURCE, manifest)
    await world.settle()
    (replica_set,) = world.all(SETS)
    assert len(replica_set.metadata.name) == 253


async def test_failure_to_create_the_replicaset_is_reported(world: World) -> None:
    """A ReplicaSet holds its template's labels twice, which puts it over the object size limit."""
    world.start(DeploymentController())
    manifest = deployment()
    manifest["spec"]["template"]["metadata"]["labels"].update(
        {f"x{i}": "x" * 60 for i in range(1000)}
    )
    manifest["spec"]["template"]["spec"]["containers"][0]["args"] = ["a" * 1_450_000]
    await world.create(RESOURCE, manifest)
    for _ in range(5):  # The controller retries forever, so `settle` would fail.
        await world.step()
    assert condition(world, "Progressing") == ("False", "ReplicaSetCreateError")
    assert condition(world, "Available") == ("False", "MinimumReplicasUnavailable")

    def shorten(message: apps.Deployment) -> None:
        message.spec.template.spec.containers[0].args[:] = []

    await world.change(RESOURCE, "web", shorten)
    await world.settle()
    assert condition(world, "Progressing") == ("True", "NewReplicaSetCreated")

"""Tests for rebalancing: pod moves even out the load on nodes, and the process terminates.

The rebalancer plans moves of pods from busy nodes to emptier ones. The last argument of
`Rebalancer` is the most moves per minute. `loads` returns each node's requested share of CPU or
memory, from 0 to 1, and -1 for a table slot without a node.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.objects.labels import LEAVING
from holdfast.control.planning.moves import MARGIN, find, loads
from holdfast.control.planning.rebalancer import EVERY_S, RETRY_AFTER_S, SINCE, Rebalancer
from holdfast.control.planning.rebalancing import plan_moves
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PlacementView, place
from tests.control.scheduler.clusters import node, pending, pod, rng
from tests.support.objects import owned_by, replica_set
from tests.support.placement import cluster, node_manifest, pod_requesting
from tests.support.world import World

CPUS = st.sampled_from(["100m", "500m", "1", "2", "3"])


@settings(max_examples=60, deadline=None)
@given(st.lists(CPUS, max_size=14), st.integers(1, 4))
def test_pods_are_moved_to_new_nodes(pods: list[str], joining: int) -> None:
    """`pods` holds the CPU requests of the pods, and `joining` is the number of new nodes."""
    view = PlacementView()
    view.table.set_node(node("old", cpu="16"))
    pending_pods = [pending(pod(f"p{n}", cpu=cpu, owner="o")) for n, cpu in enumerate(pods)]
    place(view, pending_pods, rng())
    for number in range(joining):
        view.table.set_node(node(f"new-{number}", cpu="16"))
    before = loads(view.table)
    moves = [move for move in find(view, lambda *_: True, rng()) if move is not None]
    after = loads(view.table)
    assert len({move.pod for move in moves}) == len(moves), "no pod may be moved twice"
    assert after.max() <= before.max()
    assert abs(after[after >= 0].sum() - before[before >= 0].sum()) < 1e-6, "total load changed"
    small = [cpu for cpu in pods if cpu in ("100m", "500m", "1")]
    if len(small) == len(pods) > 0:
        live = after[after >= 0]
        assert live.max() - live.min() <= MARGIN + 1 / 16 + 1e-9


async def create_replica_set(world: World, ready: int) -> None:
    """Create a ReplicaSet with two pods on n1, whose status reports `ready` available replicas."""
    owner = await world.create("replicasets.apps", replica_set("web", 2))

    def set_status(message: object) -> None:
        message.status.replicas, message.status.availableReplicas = 2, ready  # type: ignore[attr-defined]

    await world.change("replicasets.apps", "web", set_status, "status")
    for name in ("a", "b"):
        manifest = pod_requesting(name, "900m", nodeName="n1")
        reference = owned_by(owner, "apps/v1", "ReplicaSet", controller=True)
        manifest["metadata"]["ownerReferences"] = [reference]
        await world.create("pods", manifest)
        entry = world.cache.get("pods", "default", name)
        assert entry is not None
        await world.do(world.running(entry))


def placement_view(world: World) -> PlacementView:
    view = PlacementView()
    for entry in world.cache.list("nodes"):
        view.table.set_node(entry.message)
    for entry in world.cache.list("pods"):
        shape = view.shapes.of(entry.message, entry.owner)
        key = (entry.key.namespace, entry.key.name)
        view.table.assume(key, entry.message.spec.nodeName, shape, traits_of(entry.message))
    return view


async def planned_moves(
    world: World,
) -> tuple[list[tuple[str, str, str]], dict[str, tuple[int, int]]]:
    """Return the moves as (pod, source, target), and each node's load in % as (before, after)."""
    # 0 selects the default limit on moves, and `bool` lets pods of every namespace move.
    reply = await plan_moves(world.cache, placement_view(world).table, rng(), 0, bool)
    moves = [(move.pod, move.source, move.target) for move in reply.moves]
    return moves, {node_load.name: (node_load.before, node_load.after) for node_load in reply.nodes}


@pytest.mark.parametrize(("strategy", "count"), [("RollingUpdate", 1), ("Recreate", 0)])
async def test_a_pod_is_moved_only_if_it_may_run_beside_its_replacement(
    strategy: str, count: int
) -> None:
    world = await cluster(*(node_manifest(f"n{n}", podCIDR=f"10.244.{n}.0/24") for n in (1, 2)))
    await create_replica_set(world, ready=2)
    owner = await world.create(
        "deployments.apps", replica_set("web", 2, strategy={"type": strategy})
    )
    reference = owned_by(owner, "apps/v1", "Deployment", controller=True)
    await world.change(
        "replicasets.apps", "web", lambda web: web.metadata.ownerReferences.add(**reference)
    )
    assert len((await planned_moves(world))[0]) == count


async def test_only_pods_that_are_safe_to_evict_are_moved() -> None:
    node_manifests = [
        node_manifest("n1", podCIDR="10.244.1.0/24"),
        node_manifest("n2", podCIDR="10.244.2.0/24"),
    ]
    world = await cluster(*node_manifests)
    await create_replica_set(world, ready=1)
    assert await planned_moves(world) == ([], {}), "the ReplicaSet lacks some replicas"
    await world.change(
        "replicasets.apps", "web", lambda obj: setattr(obj.status, "availableReplicas", 2),
        "status",
    )  # fmt: skip
    ((move,), load_percent) = await planned_moves(world)
    assert move[1:] == ("n1", "n2")
    assert load_percent == {"n1": (90, 45), "n2": (0, 45)}
    for name in ("a", "b"):
        await world.change(
            "pods", name,
            lambda obj: obj.metadata.annotations.update(
                {"cluster-autoscaler.kubernetes.io/safe-to-evict": "false"}
            ),
        )  # fmt: skip
    assert await planned_moves(world) == ([], {})


async def test_rebalancer_moves_one_pod_at_a_time_and_gives_up_on_stuck_moves() -> None:
    node_manifests = [
        node_manifest("n1", podCIDR="10.244.1.0/24"),
        node_manifest("n2", podCIDR="10.244.2.0/24"),
    ]
    world = await cluster(*node_manifests)
    await create_replica_set(world, ready=2)

    async def run_rebalancer() -> list[str]:
        """Run the rebalancer once, advance the clock, and return the pods marked for a move."""
        table = placement_view(world).table
        await Rebalancer(world.cache, world.registry, table, rng(), lambda: world.now, 1).run_once()
        world.now += EVERY_S
        pods = world.cache.list("pods")
        return [pod.key.name for pod in pods if pod.message.metadata.labels.get(LEAVING) == "true"]

    (first,) = await run_rebalancer()
    assert await run_rebalancer() == [first], "only one pod may move at a time"
    (second,) = await run_rebalancer()
    assert second != first, "the first pod has no Ready replacement, so another is chosen"
    assert await run_rebalancer() == [second]
    assert await run_rebalancer() == [], "neither pod is retried before RETRY_AFTER_S"
    world.now += RETRY_AFTER_S
    assert len(await run_rebalancer()) == 1


async def test_rebalancer_leaves_moves_requested_by_users_alone() -> None:
    node_manifests = [
        node_manifest("n1", podCIDR="10.244.1.0/24"),
        node_manifest("n2", podCIDR="10.244.2.0/24"),
    ]
    world = await cluster(*node_manifests)
    await create_replica_set(world, ready=2)
    await world.change("pods", "a", lambda p: p.metadata.labels.update({LEAVING: "true"}))
    world.now += RETRY_AFTER_S
    table = placement_view(world).table
    await Rebalancer(world.cache, world.registry, table, rng(), lambda: world.now, 9).run_once()
    assert world.cache.get("pods", "default", "a").message.metadata.labels[LEAVING] == "true"


async def test_rebalancer_starts_no_move_while_it_is_over_its_limit() -> None:
    world = await cluster(
        node_manifest("n1", podCIDR="10.244.1.0/24"), node_manifest("n2", podCIDR="10.244.2.0/24")
    )
    await create_replica_set(world, ready=2)
    for name in ("x", "y"):
        tree = pod_requesting(name, "1m", nodeName="n1")
        tree["metadata"]["labels"] = {LEAVING: "true"}
        tree["metadata"]["annotations"] = {SINCE: str(int(world.now))}
        await world.create("pods", tree)
    table = placement_view(world).table
    await Rebalancer(world.cache, world.registry, table, rng(), lambda: world.now, 1).run_once()
    leaving = [pod.metadata.name for pod in world.all("pods") if LEAVING in pod.metadata.labels]
    assert sorted(leaving) == ["x", "y"]

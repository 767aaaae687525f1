"""Tests for the cached ranking of nodes, which is updated as pods and nodes change.

Nodes are ranked once per shape, which is the set of scheduling requirements that identical pods
share.
"""

from __future__ import annotations

import numpy as np
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.scheduler.placement import place
from holdfast.control.scheduler.ranking import TIE_BREAK, NodeRanking
from holdfast.control.scheduler.table import SLOTS_MIN
from tests.control.scheduler.clusters import many, node, pending, pod, rng, tainted, view

# Random (action, owner, number) steps. "place" schedules up to `number` of the owner's pods, and
# "forget" removes the owner's pod with that number. "taint", "drop" and "grow" taint, remove and
# add the node with that number, and "open" and "close" change its session.
action_lists = st.lists(
    st.one_of(
        st.tuples(st.just("place"), st.sampled_from("ab"), st.integers(1, 40)),
        st.tuples(st.just("forget"), st.sampled_from("ab"), st.integers(0, 40)),
        st.tuples(st.just("taint"), st.just(""), st.integers(0, 9)),
        st.tuples(st.just("drop"), st.just(""), st.integers(0, 9)),
        st.tuples(st.just("grow"), st.just(""), st.integers(10, 12)),
        st.tuples(st.sampled_from(["open", "close"]), st.just(""), st.integers(0, 12)),
    ),
    max_size=12,
)


@settings(max_examples=60, deadline=None)
@given(action_lists)
def test_incrementally_updated_ranking_equals_a_fresh_one(
    found: list[tuple[str, str, int]],
) -> None:
    """Apply the generated steps in `found`, and compare the rankings after each one."""
    cluster = view(*(node(f"n{n}", cpu=str(2 + n)) for n in range(10)))
    pods_by_owner = {owner: many(40, owner, cpu="250m", memory="100Mi") for owner in "ab"}
    rankings = {
        owner: cluster.rankings.of(pods[0].shape, rng()) for owner, pods in pods_by_owner.items()
    }
    for action, owner, number in found:
        if action == "place":
            unplaced = [p for p in pods_by_owner[owner] if not cluster.table.node_of(p.key)]
            place(cluster, unplaced[:number], rng())
        elif action == "forget":
            cluster.table.forget(("default", f"{owner}-{number}"))
        elif action == "taint":
            cluster.table.set_node(tainted(node(f"n{number}"), "k"))
        elif action == "drop":
            cluster.table.drop_node(f"n{number}")
        elif action in ("open", "close"):
            cluster.table.set_session(f"n{number}", action == "open")
        else:
            cluster.table.set_node(node(f"n{number}", zone="b"))
        for ranked_owner, ranking in rankings.items():
            ranking.best()
            fresh = NodeRanking(pods_by_owner[ranked_owner][0].shape, cluster.table, rng())
            np.testing.assert_allclose(ranking._score, fresh._score, atol=2 * TIE_BREAK)
            # `found` is reused here for the cached ranking's rejected nodes, by reason.
            found, expected = ranking.rejections(), fresh.rejections()
            assert found.keys() == expected.keys()
            assert all((found[reason] == expected[reason]).all() for reason in expected)


def test_nodes_with_a_session_are_preferred_but_replicas_still_spread() -> None:
    cluster = view(*(node(f"n{number}") for number in range(2 * SLOTS_MIN)))
    cluster.table.set_session("n100", True)
    cluster.table.set_session("late", True)
    cluster.table.set_node(node("late"))
    nodes = [binding.node for binding in place(cluster, many(5), rng()).bindings]
    assert set(nodes[:2]) == {"n100", "late"}
    assert len(set(nodes)) == 5


def test_a_ranking_follows_a_table_that_grows() -> None:
    cluster = view()
    pods = many(3 * SLOTS_MIN)
    assert cluster.rankings.of(pods[0].shape, rng()).best() == -1
    for number in range(3 * SLOTS_MIN):
        cluster.table.set_node(node(f"n{number}", pods="1"))
    assert len(place(cluster, pods, rng()).bindings) == 3 * SLOTS_MIN


def test_pods_assumed_on_an_unknown_node_count_when_it_is_added() -> None:
    cluster = view()
    first, second = many(2, cpu="3")
    cluster.table.assume(first.key, "n1", first.shape)
    cluster.table.set_node(node("n1", cpu="4"))
    assert not place(cluster, [second], rng()).bindings
    cluster.table.drop_node("n1")
    cluster.table.set_node(node("n1", cpu="8"))
    assert place(cluster, [second], rng()).bindings


def test_nodes_with_the_image_are_preferred_unless_few_have_it() -> None:
    nodes = [node(f"n{number}", cpu="64") for number in range(20)]
    for message in nodes[:10]:
        message.status.images.add(names=["docker.io/library/x:latest"], sizeBytes=800 << 20)
    nodes[19].status.images.add(names=["docker.io/library/rare:1"], sizeBytes=300 << 20)
    cluster = view(*nodes)
    with_image = {message.metadata.name for message in nodes[:10]}
    placed = place(cluster, many(10, cpu="10m"), rng())
    assert {binding.node for binding in placed.bindings} <= with_image
    rare = [pod(f"rare-{number}", cpu="1") for number in range(10)]
    for message in rare:
        message.spec.containers[0].image = "docker.io/library/rare:1"
    placed = place(cluster, [pending(message) for message in rare], rng())
    assert len({binding.node for binding in placed.bindings}) > 1, "pods must not all go to n19"
    for name in with_image:
        cluster.table.drop_node(name)
    assert not cluster.table.images.get("docker.io/library/x:latest")
    assert cluster.rankings.of(many(1, cpu="10m")[0].shape, rng()).best() >= 0

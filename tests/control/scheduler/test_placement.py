"""Tests for pod placement: filters, scores and failure messages.

`view` builds the scheduler's cluster state from nodes. `pending` turns a pod into the scheduler's
record of an unscheduled pod, and `many` returns a number of identical ones. A shape is the set of
scheduling requirements that identical pods share.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import taints
from holdfast.control.scheduler.placement import Placement, PlacementView, place
from holdfast.control.scheduler.scheduler import BATCH_MAX
from tests.control.scheduler.clusters import (
    many,
    node,
    pending,
    pod,
    rng,
    tainted,
    term,
    view,
)


def pods_per_node(placement: Placement) -> Counter[str]:
    """Return the number of pods that were placed on each node."""
    return Counter(binding.node for binding in placement.bindings)


def failure_message(placement: Placement) -> str:
    """Return the failure message of the first pod that was not placed."""
    return placement.failures[0][1].message


def with_port(number: int, address: str = "") -> Callable[[core.Pod], None]:
    """Return a function that gives a pod the host port `number` on the host IP `address`."""

    def change(message: core.Pod) -> None:
        port = message.spec.containers[0].ports.add(containerPort=number, hostPort=number)
        port.hostIP = address

    return change


def add_selector(message: core.Pod) -> None:
    """Give the pod a node selector for disk=ssd."""
    message.spec.nodeSelector["disk"] = "ssd"


def require_disk(message: core.Pod) -> None:
    """Give the pod a required node affinity for the disk label ssd or nvme."""
    node_affinity = message.spec.affinity.nodeAffinity
    required = node_affinity.requiredDuringSchedulingIgnoredDuringExecution
    required.nodeSelectorTerms.append(term("disk", "In", "ssd", "nvme"))


def require_node_name(message: core.Pod) -> None:
    """Give the pod a required node affinity that matches a node by name."""
    node_affinity = message.spec.affinity.nodeAffinity
    required = node_affinity.requiredDuringSchedulingIgnoredDuringExecution
    field = required.nodeSelectorTerms.add().matchFields.add(key="metadata.name", operator="In")
    field.values.append("ssd")


def add_toleration(message: core.Pod) -> None:
    """Give the pod a toleration of the taint "gpu"."""
    message.spec.tolerations.add(key="gpu", operator="Exists")


NODES = (
    node("ssd", disk="ssd"),
    node("small", cpu="500m"),
    tainted(node("gpu"), "gpu", value="yes"),
)


@pytest.mark.parametrize(
    ("change", "requests", "nodes"),
    [
        (add_selector, {}, {"ssd"}),
        (require_disk, {}, {"ssd"}),
        (require_node_name, {}, {"ssd"}),
        (lambda _: None, {"cpu": "1"}, {"ssd"}),
        (add_toleration, {"cpu": "1"}, {"ssd", "gpu"}),
    ],
)
def test_filters_restrict_pods_to_the_right_nodes(
    change: Callable[[core.Pod], None], requests: dict[str, str], nodes: set[str]
) -> None:
    message = pod(owner="o", **requests)
    change(message)
    first, second = pending(message), pending(message)._replace(key=("default", "q"))
    assert set(pods_per_node(place(view(*NODES), [first, second], rng()))) == nodes


def test_failure_message_matches_kubernetes() -> None:
    cordoned = node("n4")
    cordoned.spec.unschedulable = True
    cluster = view(
        node("n1", cpu="1"),
        node("n2", cpu="1", memory="1Gi"),
        tainted(node("n3", disk="ssd"), "gpu", value="yes"),
        cordoned,
        node("n5", pods="0"),
    )
    assert failure_message(place(cluster, [pending(pod(cpu="2", memory="2Gi"))], rng())) == (
        "0/5 nodes are available: 1 Insufficient memory, 1 Too many pods, "
        "1 node(s) had untolerated taint {gpu: yes}, 1 node(s) were unschedulable, "
        "2 Insufficient cpu."
    )


def test_failure_message_for_no_nodes_or_no_matching_node() -> None:
    assert (
        failure_message(place(view(), [pending(pod())], rng()))
        == "no nodes available to schedule pods"
    )
    message = pod()
    add_selector(message)
    assert failure_message(place(view(node("n1")), [pending(message)], rng())) == (
        "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector."
    )


def test_memory_pressure_excludes_only_best_effort_pods() -> None:
    cluster = view(tainted(node("n1"), taints.PRESSURE_TAINTS["MemoryPressure"]))
    assert "memory-pressure" in failure_message(place(cluster, [pending(pod())], rng()))
    assert pods_per_node(place(cluster, [pending(pod(memory="1Mi"))], rng())) == {"n1": 1}
    cluster = view(tainted(node("n1"), taints.PRESSURE_TAINTS["DiskPressure"]))
    assert "disk-pressure" in failure_message(place(cluster, [pending(pod(memory="1Mi"))], rng()))


def test_a_device_that_no_node_offers_is_insufficient() -> None:
    cluster = view(node("n1"))
    message = pod(**{"example.com/gpu": "1"})
    assert "1 Insufficient example.com/gpu" in failure_message(
        place(cluster, [pending(message)], rng())
    )
    gpu_node = node("n2")
    gpu_node.status.allocatable["example.com/gpu"].string = "1"
    cluster.table.set_node(gpu_node)
    assert pods_per_node(place(cluster, [pending(message)], rng())) == {"n2": 1}


@pytest.mark.parametrize(
    ("first", "second", "placed"),
    [("", "", 1), ("10.0.0.1", "10.0.0.2", 2), ("10.0.0.1", "", 1), ("10.0.0.1", "10.0.0.1", 1)],
)
def test_host_port_is_allocated_once(first: str, second: str, placed: int) -> None:
    pods = []
    for name, address in (("a", first), ("b", second)):
        message = pod(name)
        with_port(80, address)(message)
        pods.append(pending(message))
    placement = place(view(node("n1")), pods, rng())
    assert len(placement.bindings) == placed
    if placed == 1:
        assert "didn't have free ports" in failure_message(placement)


def test_prefers_preferred_affinity_and_nodes_without_soft_taints() -> None:
    message = pod()
    preferences = message.spec.affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution
    preferences.add(weight=10, preference=term("disk", "In", "ssd"))
    assert pods_per_node(place(view(*NODES[:2]), [pending(message)], rng())) == {"ssd": 1}
    soft = tainted(node("soft", cpu="64", memory="512Gi"), "busy", "PreferNoSchedule")
    cluster = view(soft, node("plain"))
    assert pods_per_node(place(cluster, many(3), rng())) == {"plain": 3}


@pytest.mark.parametrize("seed", range(3))
def test_pods_of_one_owner_are_spread_evenly(seed: int) -> None:
    cluster = view(*(node(f"n{n}") for n in range(1000)))
    placement = place(cluster, many(5000, cpu="10m", memory="16Mi"), rng(seed))
    assert set(pods_per_node(placement).values()) == {5}


def test_pods_without_requests_are_spread_too() -> None:
    cluster = view(*(node(f"n{n}") for n in range(10)))
    pods = [pending(pod(f"p{n}")) for n in range(100)]
    assert set(pods_per_node(place(cluster, pods, rng())).values()) == {10}


def test_larger_nodes_get_more_pods() -> None:
    cluster = view(node("big", cpu="16", memory="32Gi"), node("small"))
    pods = [pending(pod(f"p{n}", cpu="500m", memory="1Gi")) for n in range(20)]
    counts = pods_per_node(place(cluster, pods, rng()))
    assert counts["big"] > 2 * counts["small"]


def test_the_full_cluster_capacity_can_be_used() -> None:
    cluster = view(*(node(f"n{n}") for n in range(50)))
    placement = place(cluster, many(220, cpu="1", memory="1Gi"), rng())
    assert set(pods_per_node(placement).values()) == {4}
    assert len(placement.failures) == 20


def test_the_same_seed_gives_the_same_placement() -> None:
    def run() -> list[str]:
        cluster = view(*(node(f"n{n}") for n in range(20)))
        return [binding.node for binding in place(cluster, many(30), rng(5)).bindings]

    assert run() == run()


class Adviser:
    """A fake of the component that appends advice to a scheduling failure message."""

    def of(self, table: Any, ranking: Any, marks: Any, rejections: Any) -> str:
        assert (len(table), marks, list(rejections)) == (1, None, ["Insufficient cpu"])
        return f"It asks for {ranking.shape.requests['cpu']}."


def test_advice_is_appended_to_the_failure_reasons() -> None:
    cluster = PlacementView(advice=Adviser())
    cluster.table.set_node(node("n1", cpu="1"))
    ((_, failure),) = place(cluster, [pending(pod(cpu="2"))], rng()).failures
    assert failure.message == "0/1 nodes are available: 1 Insufficient cpu. It asks for 2000."


amounts = st.sampled_from(["0", "1m", "250m", "1", "3"])
steps = st.lists(
    st.one_of(
        st.tuples(st.just("place"), st.integers(0, 30), amounts, st.integers(1, 8)),
        st.tuples(st.just("forget"), st.integers(0, 30)),
        st.tuples(st.just("node"), st.integers(0, 4), amounts, st.integers(1, 9)),
        st.tuples(st.just("drop"), st.integers(0, 4)),
    ),
    max_size=60,
)


@settings(max_examples=60, deadline=None)
@given(steps, st.integers(0, 9))
def test_no_node_is_ever_overcommitted(acts: list[tuple[object, ...]], seed: int) -> None:
    """No node is overcommitted, and the node table's free resources match a naive count.

    The first of these is promise I4 in docs/ARCHITECTURE.md. `acts` is a random sequence of steps:
    place a pod, forget a pod, add or resize a node, or drop a node.
    """
    cluster = view()
    generator = rng(seed)
    placed: dict[str, tuple[str, int, int]] = {}  # pod → node, cpu, memory
    nodes: dict[str, tuple[int, int]] = {}  # node → allocatable millicores and Gi
    milli = {"0": 0, "1m": 1, "250m": 250, "1": 1000, "3": 3000}
    for action in acts:
        name = f"x{action[1]}"
        if action[0] == "place" and name not in placed:
            cpu, memory = str(action[2]), int(str(action[3]))
            item = pending(pod(name, owner="o", cpu=cpu, memory=f"{memory}Gi"))
            placement = place(cluster, [item], generator)
            free = {
                node_name: (
                    nodes[node_name][0] - sum(c for n, c, _ in placed.values() if n == node_name),
                    nodes[node_name][1] - sum(m for n, _, m in placed.values() if n == node_name),
                )
                for node_name in nodes
            }
            feasible = [n for n, (c, m) in free.items() if c >= milli[cpu] and m >= memory]
            assert bool(placement.bindings) == bool(feasible)
            if placement.bindings:
                chosen = placement.bindings[0].node
                assert chosen in feasible
                placed[name] = (chosen, milli[cpu], memory)
        elif action[0] == "forget" and name in placed:
            cluster.table.forget(("default", name))
            del placed[name]
        elif action[0] == "node":
            cpu, memory = str(action[2]), int(str(action[3]))
            used = [(c, m) for n, c, m in placed.values() if n == name]
            if sum(c for c, _ in used) <= milli[cpu] and sum(m for _, m in used) <= memory:
                cluster.table.set_node(node(name, cpu=cpu, memory=f"{memory}Gi"))
                nodes[name] = (milli[cpu], memory)
        elif action[0] == "drop":
            cluster.table.drop_node(name)
            nodes.pop(name, None)
    table = cluster.table
    for name, (cpu_, memory_) in nodes.items():
        slot = table.slots[name]
        assert table.free[0, slot] == cpu_ - sum(c for n, c, _ in placed.values() if n == name)
        assert table.free[1, slot] >> 30 == memory_ - sum(
            m for n, _, m in placed.values() if n == name
        )


@pytest.mark.parametrize("seed", range(6))
def test_a_backlog_is_placed_node_by_node_where_it_would_be_pod_by_pod(seed: int) -> None:
    """The nodes differ in size, some fill up, and a taint makes some of them the last choice."""
    draw = random.Random(seed)
    nodes = [
        node(f"n{number}", draw.choice(("1", "4", "16")), draw.choice(("2Gi", "8Gi")))
        for number in range(150)
    ]
    for avoided in nodes[: draw.choice((0, 20))]:
        tainted(avoided, "slow", "PreferNoSchedule")
    pods = many(draw.choice((600, 1000, 1500)), cpu="300m", memory="100Mi")
    one_by_one, together, ties = view(*nodes), view(*nodes), rng(seed)
    expected = Counter(place(one_by_one, [each], ties).bindings[0].node for each in pods)
    batches, ties = [], rng(seed)
    for start in range(0, len(pods), BATCH_MAX):
        batch, backlog = pods[start : start + BATCH_MAX], len(pods) - start
        batches.append(pods_per_node(place(together, batch, ties, lambda _, n=backlog: n)))
    assert sum(batches, Counter()) == expected
    assert len(batches[0]) <= BATCH_MAX // 3

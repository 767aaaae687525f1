"""Tests for how `holdfast why` explains unschedulable pods, and for the fixes that it proposes.

They run against `World`, an in-memory cluster with a clock that the test controls.

A `Trouble` in the reply is one problem that some pods share. Each candidate fix is tested in a
trial, on a copy of the scheduler's table of nodes, before it is proposed.
"""

from __future__ import annotations

import json
import shlex

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api import codec, patches
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.taints import PRESSURE_TAINTS
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.planning.trials import PlacementTrials, copy_table
from holdfast.control.scheduler.placement import PlacementView, place
from tests.control.scheduler import clusters
from tests.control.scheduler.clusters import rng
from tests.support.objects import deployment, owned_by, pod
from tests.support.placement import (
    bound_claim,
    cluster,
    mounts_claims,
    node_manifest,
    pod_requesting,
    why_reply,
)
from tests.support.world import World


async def only_trouble(world: World, name: str, resource: str = "pods") -> wire.Trouble:
    (problem,) = (await why_reply(world, name, resource)).troubles
    return problem


def proposal_texts(problem: wire.Trouble) -> list[str]:
    return [proposal.text for proposal in problem.proposals]


async def test_a_request_that_is_a_little_too_large() -> None:
    world = await cluster(node_manifest("n1"), node_manifest("n2"))
    await world.create("pods", pod_requesting("there", "500m", nodeName="n1"))
    await world.create("pods", pod_requesting("big", "2200m"))
    problem = await only_trouble(world, "big")
    assert list(problem.sentences) == ["none of 2 nodes can take it"]
    assert [(obstacle.nodes, obstacle.reason) for obstacle in problem.obstacles] == [
        (2, "cpu: at least 200m more than is free")
    ]
    first, second = problem.proposals
    assert first.text == "lower its request of cpu from 2200m to 2"
    assert yaml.safe_load("\n".join(first.lines)) == {
        "spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "2"}}}]}
    }
    assert second.text == "add a node like n1, but with at least 2200m cpu"


@pytest.mark.parametrize(
    ("pressure", "lacking"),
    [("DiskPressure", "disk space"), ("MemoryPressure", "memory"), ("PIDPressure", "process IDs")],
)
async def test_relieving_a_node_comes_before_adding_one(pressure: str, lacking: str) -> None:
    taint = {"key": PRESSURE_TAINTS[pressure], "effect": "NoSchedule"}
    world = await cluster(node_manifest("n1", taints=[taint]))
    await world.create("pods", pod("p"))
    problem = await only_trouble(world, "p")
    assert proposal_texts(problem) == [f"free some {lacking} on n1", "add a node like n1"]
    assert problem.proposals[0].lines == ["holdfast why node/n1"]


async def test_taints_cordons_and_labels() -> None:
    taint = {"key": "team", "value": "a", "effect": "NoSchedule"}
    world = await cluster(
        node_manifest("n1", taints=[taint]), node_manifest("n2", unschedulable=True)
    )
    await world.create("pods", pod_requesting("p", "1"))
    problem = await only_trouble(world, "p")
    assert {obstacle.reason for obstacle in problem.obstacles} == {
        "had untolerated taint {team: a}", "were unschedulable",
    }  # fmt: skip
    assert proposal_texts(problem) == [
        "uncordon n2",
        "let it tolerate the taint team=a:NoSchedule",
        "remove the taint team=a:NoSchedule from n1",
        "add a node like n2",
    ]
    assert problem.proposals[2].lines == ["holdfast taint nodes n1 team:NoSchedule-"]
    await world.create(
        "pods", pod_requesting("q", "1", nodeSelector={"zone": "b"}, tolerations=[taint])
    )
    assert proposal_texts(await only_trouble(world, "q"))[:2] == [
        "change zone=b to zone=a in its nodeSelector",
        "label n1 with zone=b",
    ]


async def test_fixes_for_two_obstacles_are_proposed_together() -> None:
    world = await cluster(node_manifest("n1", unschedulable=True))
    await world.create("pods", pod_requesting("p", "2200m"))
    first = "uncordon n1 and lower its request of cpu from 2200m to 2"
    assert proposal_texts(await only_trouble(world, "p"))[0] == first
    await world.create("pods", pod_requesting("q", "1", nodeSelector={"zone": "b"}))
    assert (
        proposal_texts(await only_trouble(world, "q"))[0]
        == "uncordon n1 and change zone=b to zone=a in its nodeSelector"
    )


async def test_pods_to_delete_are_named_only_to_callers_who_may_read_them() -> None:
    world = await cluster(node_manifest("n1"))
    for name, cpu in (("small", "400m"), ("large", "1500m")):
        await world.create("pods", pod_requesting(name, cpu, nodeName="n1"))
    await world.create("pods", pod_requesting("p", "500m"))
    problem = await only_trouble(world, "p")
    (deletion,) = [proposal for proposal in problem.proposals if proposal.text.startswith("delete")]
    assert deletion.text.startswith("delete default/small from n1")
    assert deletion.lines == ["holdfast delete pod small -n default"]
    hidden = await why_reply(world, "p", readable=lambda _: False)
    assert "small" not in str(hidden)


async def test_deployment_gets_a_patch_command_for_the_proposed_fix() -> None:
    world = await cluster(node_manifest("n1"))
    created = await world.create("deployments.apps", deployment(1))
    replica_set = {**deployment(1), "metadata": {"name": "web-1", "namespace": "default"}}
    replica_set["metadata"]["ownerReferences"] = [
        owned_by(created, "apps/v1", "Deployment", controller=True)
    ]
    owner = await world.create("replicasets.apps", replica_set)
    for name in ("web-1-a", "web-1-b"):
        tree = pod_requesting(name, "3")
        reference = owned_by(owner, "apps/v1", "ReplicaSet", controller=True)
        tree["metadata"]["ownerReferences"] = [reference]
        await world.create("pods", tree)
    problem = await only_trouble(world, "web", "deployments.apps")
    assert (list(problem.pods), problem.count) == (["web-1-a", "web-1-b"], 2)
    first = problem.proposals[0]
    assert first.text == "lower its request of cpu from 3 to 2 (1 of these 2 pods)"
    words = shlex.split(first.lines[0])
    assert words[:6] == ["holdfast", "patch", "deployment/web", "-n", "default", "-p"]
    tree = codec.to_json(created)
    changed = patches.strategic_patch(tree, json.loads(words[6]), type(created))
    (container,) = changed["spec"]["template"]["spec"]["containers"]
    assert container["resources"] == {"requests": {"cpu": "2"}}


async def test_missing_objects_missing_nodes_and_scheduling_gates() -> None:
    world = await cluster()
    with pytest.raises(ApiError, match='services "web" not found') as raised:
        await why_reply(world, "web", "services")
    assert raised.value.reason is Reason.NOT_FOUND
    with pytest.raises(ApiError, match='pods "web-x" not found'):
        await why_reply(world, "web-x")
    await world.create("pods", pod_requesting("p", "1"))
    problem = await only_trouble(world, "p")
    assert (list(problem.sentences), proposal_texts(problem)) == (
        ["there is no node"], ["add a node with at least 1 cpu"],
    )  # fmt: skip
    await world.create("pods", pod_requesting("gated", "1", schedulingGates=[{"name": "wait"}]))
    assert "scheduling gates are removed: wait" in (await only_trouble(world, "gated")).sentences[0]


async def test_a_pod_that_would_fit_says_what_it_waits_for() -> None:
    world = await cluster(node_manifest("n1"))
    await world.create("pods", pod_requesting("p", "1"))
    assert "about to place it" in (await only_trouble(world, "p")).sentences[0]

    def set_unscheduled(p: core.Pod) -> None:
        p.status.conditions.add(type="PodScheduled", status="False", message="2 of 3 are there")

    await world.change("pods", "p", set_unscheduled, "status")
    assert (await only_trouble(world, "p")).sentences[0].endswith("last reported: 2 of 3 are there")
    await world.change(
        "pods", "p", lambda p: setattr(p.status, "nominatedNodeName", "n1"), "status"
    )
    assert list((await only_trouble(world, "p")).sentences) == [
        "pods of a lower priority are leaving n1 for it"
    ]


CPUS = st.sampled_from(["100m", "500m", "900m", "1500m", "3"])


@settings(max_examples=60, deadline=None)
@given(
    st.lists(st.tuples(CPUS, st.booleans(), st.booleans()), min_size=1, max_size=4),
    st.lists(CPUS, max_size=8),
    CPUS,
    st.booleans(),
)
def test_trying_a_fix_restores_the_copied_node_table(
    nodes: list[tuple[str, bool, bool]], pods: list[str], wanted: str, selects: bool
) -> None:
    """Try every candidate fix, and check that each trial restores the copied table of nodes.

    Also check that a trial without a fix places as many pods as the scheduler.

    `nodes` holds (cpu, tainted, cordoned), and `pods` the CPU requests of existing pods. The new
    pod requests `wanted` CPU. If `selects` is true, it has a nodeSelector that no node matches.
    """
    from holdfast.control.planning import candidates

    source = PlacementView()
    for number, (cpu, tainted, cordoned) in enumerate(nodes):
        node = clusters.node(f"n{number}", cpu=cpu, zone="a")
        node.spec.unschedulable = cordoned
        source.table.set_node(clusters.tainted(node, "k") if tainted else node)
    existing = [clusters.pending(clusters.pod(f"p{n}", cpu=cpu)) for n, cpu in enumerate(pods)]
    place(source, existing, rng())
    view = PlacementView()
    for _ in copy_table(source.table, view.table):
        pass
    message: core.Pod = clusters.pod("new", cpu=wanted)
    if selects:
        message.spec.nodeSelector["zone"] = "b"
    pending_pod = clusters.pending(message)
    trials = PlacementTrials(view, [pending_pod], rng())
    rejections = view.rankings.of(pending_pod.shape, rng()).rejections()
    before = view.table.free.copy()
    names = set(view.table.slots)
    for candidate in candidates.find_candidates(
        view.table, pending_pod.shape, rejections, candidates.THOROUGH
    ):
        trials.place(candidate.steps)
        assert set(view.table.slots) == names
        assert (view.table.free[:, : before.shape[1]] == before).all()
        assert not view.table.node_of(pending_pod.key)
    assert trials.place() == len(place(source, [pending_pod], rng()).bindings)


async def test_a_cordoned_node_that_holds_the_data_is_proposed_among_many() -> None:
    cordon = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}
    world = await cluster(
        *(node_manifest(f"n{n}", unschedulable=True, taints=[cordon]) for n in range(9))
    )
    for number in range(9):
        await world.change("nodes", f"n{number}", mounts_claims, "status")
    await bound_claim(world, "data", "n8")
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    await world.create("pods", pod("p", volumes=[volume]))
    assert proposal_texts(await only_trouble(world, "p")) == ["uncordon n8"]


@pytest.mark.parametrize("key", ["kubernetes.io/hostname", "zone"])
async def test_anti_affinity_shared_with_running_pods_can_be_relaxed(key: str) -> None:
    world = await cluster(node_manifest("n1"))
    owner = await world.create("replicasets.apps", deployment(2))
    rule = {"topologyKey": key, "labelSelector": {"matchLabels": {"app": "web"}}}
    anti_affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [rule]}}
    for tree in (
        pod("runs", affinity=anti_affinity, nodeName="n1"),
        pod("waits", affinity=anti_affinity),
    ):
        reference = owned_by(owner, "apps/v1", "ReplicaSet", controller=True)
        tree["metadata"]["ownerReferences"] = [reference]
        await world.create("pods", tree)
    first = proposal_texts(await only_trouble(world, "waits"))[0]
    assert first.startswith("remove its required podAntiAffinity; running pods keep")

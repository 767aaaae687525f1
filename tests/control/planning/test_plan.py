"""Tests for the simulation behind `holdfast plan`, and for its virtual-time event loop.

`holdfast plan` is the CLI command that previews writes by applying them to a copy of the cluster's
state. A plan must write nothing, and must predict the state that the cluster reaches when the same
writes are applied.

In a plan's reply, `outcomes` has an entry for each write, whose `refusal` is the error, if any.
`effects` has an entry for each workload, where `made` counts the pods that would be created.
`waiting` lists the pods that would stay unscheduled, and `blocked` counts the workloads whose pods
would be rejected. The third argument of `Planner.plan` says whether the caller may list the pods of
a namespace.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

import asyncio
import gc
import threading
import weakref
from collections import Counter
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api import grpc_status
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import planning_pb2, resources_pb2
from holdfast.control.controllers import create_controllers, create_plan_controllers
from holdfast.control.planning import snippets
from holdfast.control.planning.planner import Planner
from holdfast.control.planning.simulation import dry_run, engine
from holdfast.control.planning.simulation.dry_run import PlanSimulation
from holdfast.control.planning.simulation.virtual_time import VirtualTimeLoop, run_until_idle
from tests.support.objects import deployment
from tests.support.placement import cluster, mounts_claims, node_manifest, pod_requesting
from tests.support.plans import creation, dependencies, plan, settle, workload
from tests.support.world import ADMIN, World

Manifests = list[tuple[str, dict[str, Any]]]
"""A list of (resource, manifest) pairs."""


# Small enough that all pods fit. Otherwise it would be undefined which pods stay pending.
cpus = st.sampled_from(["1m", "50m", "100m"])
sizes = st.integers(0, 5)


@settings(max_examples=8, deadline=None)
@given(
    st.integers(1, 3), st.tuples(cpus, sizes), st.tuples(cpus, sizes), st.tuples(cpus, sizes), cpus
)
def test_apply_reaches_the_state_that_plan_predicted(
    nodes: int, running: Any, deployed: Any, members: Any, daemon: str
) -> None:
    """`running`, `deployed` and `members` are the (cpu, replicas) of three workloads.

    They are an existing Deployment, a new Deployment and a new StatefulSet. `daemon` is the CPU
    request of a new DaemonSet.
    """

    async def run() -> None:
        world = await cluster(*(node_manifest(f"n{number}") for number in range(nodes)), pods="20")
        await world.create("deployments.apps", workload("there", *running))
        await settle(world)
        trees: Manifests = [
            ("deployments.apps", workload("web", *deployed)),
            ("statefulsets.apps", workload("db", *members)),
            ("daemonsets.apps", workload("agent", daemon, None)),
            ("pods", pod_requesting("huge", "100")),
        ]
        reply = await plan(world, *(creation(*effect) for effect in trees))
        assert not any(outcome.refusal for outcome in reply.outcomes)
        for resource, tree in trees:
            await world.create(resource, tree)
        await settle(world)
        created, bound, waiting = Counter(), Counter(), Counter()
        for entry in world.cache.list("pods"):
            owner_name = snippets.top_owner(world.cache, entry.message).name
            created[owner_name] += 1
            bound[owner_name] += bool(entry.message.spec.nodeName)
            waiting[owner_name] += not entry.message.spec.nodeName
        del created["there"], bound["there"], waiting["there"]
        effects = {effect.name: effect for effect in reply.effects}
        assert {name: effect.made for name, effect in effects.items()} == dict(created)
        assert {name: sum(effect.nodes.values()) for name, effect in effects.items()} == dict(bound)
        assert {effect.name: effect.pods for effect in reply.waiting} == +waiting == {"huge": 1}

    asyncio.run(run())


async def test_plan_of_a_patch_to_an_existing_workload() -> None:
    world = await cluster(node_manifest("n1"), node_manifest("n2"))
    await world.create("deployments.apps", workload("web", "500m", 3))
    budget = {
        "metadata": {"name": "web", "namespace": "default"},
        "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}},
    }
    await world.create("poddisruptionbudgets.policy", budget)
    await settle(world)
    write = planning_pb2.PlannedWrite()
    write.patch.resource, write.patch.namespace = "deployments.apps", "default"
    write.patch.name, write.patch.type = "web", resources_pb2.MERGE_PATCH
    write.patch.patch = b'{"spec":{"replicas":1,"minReadySeconds":60}}'
    reply = await plan(world, write)
    (effect,) = reply.effects
    assert (effect.name, effect.made, effect.removed) == ("web", 0, 2)
    assert list(reply.remarks) == ["the disruption budget web would allow no eviction"]
    write.patch.name = "none"
    (outcome,) = (await plan(world, write)).outcomes
    assert grpc_status.parse_status(outcome.refusal).reason is Reason.NOT_FOUND


async def test_quotas_limit_the_planned_pods() -> None:
    world = await cluster(node_manifest("n1"))
    await world.create("deployments.apps", workload("there", "100m", 2))
    await settle(world)
    quota = {"metadata": {"name": "few", "namespace": "default"}, "spec": {"hard": {"pods": "4"}}}
    await world.create("resourcequotas", quota)
    reply = await plan(world, creation("deployments.apps", workload("web", "100m", 5)))
    assert [(entry.name, entry.made) for entry in reply.effects] == [("web", 2)]
    (remark,) = reply.remarks
    assert remark.startswith("deployment/web: its pods cannot be created: ")
    assert "exceeded quota: few" in remark
    pod_writes = [creation("pods", pod_requesting(name, "1m")) for name in "abc"]
    refused = [
        entry.refusal for entry in (await plan(world, *pod_writes)).outcomes if entry.refusal
    ]
    assert [grpc_status.parse_status(entry).reason for entry in refused] == [Reason.FORBIDDEN]


async def test_plan_hides_what_the_caller_may_not_read() -> None:
    world = await cluster(node_manifest("n1"))
    request = planning_pb2.PlanRequest(writes=[creation("deployments.apps", deployment(1))])
    reply = await Planner(world.cache, dependencies(world)).plan(request, ADMIN, lambda _: False)
    assert not reply.effects
    assert not reply.waiting


async def test_a_cluster_that_is_too_large(monkeypatch: pytest.MonkeyPatch) -> None:
    world = await cluster(node_manifest("n1"))
    monkeypatch.setattr(dry_run, "OBJECTS_MAX", 3)
    with pytest.raises(ApiError, match="more than 3 objects"):
        await plan(world)
    assert engine.OBJECTS_MAX > 3


async def test_simulation_is_freed_without_the_cycle_collector() -> None:
    """Control nodes do not collect cycles among long-lived objects (see `gc_scheduler`)."""
    world = await cluster(node_manifest("n1"))
    await world.create("deployments.apps", workload("web", "500m", 3))
    gc.collect()
    gc.disable()
    try:
        simulation = PlanSimulation(world.cache, dependencies(world))
        writes = [creation("deployments.apps", workload("new", "100m", 4))]
        await simulation.run(planning_pb2.PlanRequest(writes=writes), ADMIN, lambda _: True)
        components = [
            simulation._cache,
            simulation._scheduler,
            simulation._scheduler.table,
            simulation._runner,
            simulation._engine,
        ]
        weak_refs = [weakref.ref(entry) for entry in components]
        del components
        await simulation.close()
        del simulation
        assert [entry() for entry in weak_refs] == [None] * len(weak_refs)
    finally:
        gc.enable()


async def test_virtual_time_jumps_when_the_loop_is_idle() -> None:
    real = asyncio.get_running_loop()
    loop = VirtualTimeLoop(real.time)
    order: list[str] = []

    async def wait(name: str, seconds: float) -> None:
        await asyncio.sleep(seconds)
        order.append(name)

    async def give_up() -> None:
        try:
            async with asyncio.timeout(50):
                await loop.create_future()
        except TimeoutError:
            order.append("given up")

    start = loop.time()
    tasks = [
        loop.create_task(coroutine)
        for coroutine in (wait("late", 3600), wait("soon", 1), give_up())
    ]
    await run_until_idle(loop, lambda: not loop.jump(start + 100))
    assert order == ["soon", "given up"]
    assert [task.done() for task in tasks] == [False, True, True]
    await run_until_idle(loop, lambda: not loop.jump(start + 4000))
    assert order[-1] == "late"
    assert asyncio.get_running_loop() is real


async def test_quotas_are_enforced_in_the_simulation() -> None:
    world = await cluster(node_manifest("n1"))
    quota = {"metadata": {"name": "few", "namespace": "default"}, "spec": {"hard": {"pods": "2"}}}
    await world.create("resourcequotas", quota)
    reply = await plan(world, creation("deployments.apps", workload("web", "1m", 5)))
    assert [(effect.name, effect.made) for effect in reply.effects] == [("web", 2)]


async def test_virtual_time_does_not_jump_while_a_thread_runs() -> None:
    loop = VirtualTimeLoop(asyncio.get_running_loop().time)
    until, resume = loop.time() + 1000, threading.Event()
    order: list[str] = []

    async def run_failing() -> None:
        order.append("answer" if await asyncio.to_thread(resume.wait, 10) else "none")
        with pytest.raises(ZeroDivisionError):
            await asyncio.to_thread(divmod, 1, 0)

    async def wait() -> None:
        await asyncio.sleep(100)
        order.append("timer")

    tasks = [loop.create_task(run_failing()), loop.create_task(wait())]
    asyncio.get_running_loop().call_later(0.05, resume.set)
    await run_until_idle(loop, lambda: not loop.jump(until))
    for task in tasks:
        task.result()
    assert order == ["answer", "timer"]


def test_a_plan_leaves_out_all_controllers_that_call_drivers() -> None:
    names = {controller.name for controller in create_controllers()}
    left_out = names - {controller.name for controller in create_plan_controllers()}
    assert {name for name in names if name.startswith("csi-")} <= left_out < names


def _job(name: str) -> dict[str, Any]:
    template = workload(name, "1m", None)["spec"]["template"]
    template["spec"]["restartPolicy"] = "Never"
    return {"metadata": {"name": name, "namespace": "default"}, "spec": {"template": template}}


@pytest.mark.parametrize(
    ("resource", "tree"),
    [
        ("deployments.apps", workload("web", "1m", 1)),
        ("statefulsets.apps", workload("web", "1m", 1)),
        ("daemonsets.apps", workload("web", "1m", None)),
        ("jobs.batch", _job("web")),
    ],
)
async def test_a_quota_that_blocks_every_pod_is_reported_for_every_workload(
    resource: str, tree: dict[str, Any]
) -> None:
    world = await cluster(node_manifest("n1"))
    quota = {"metadata": {"name": "none", "namespace": "default"}, "spec": {"hard": {"pods": "0"}}}
    reply = await plan(world, creation("resourcequotas", quota), creation(resource, tree))
    (remark,) = reply.remarks
    assert "exceeded quota: none" in remark
    assert reply.blocked == 1


async def test_mistakes_that_the_api_accepts_get_a_warning() -> None:
    world = await cluster(node_manifest("n1"))
    web = workload("web", "1m", 1)
    sources = [{"secretRef": {"name": "keys"}}, {"configMapRef": {"name": "x", "optional": True}}]
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] = sources
    spec = {"selector": {"app": "wbe"}, "ports": [{"port": 80}]}
    service = {"metadata": {"name": "web", "namespace": "default"}, "spec": spec}
    reply = await plan(world, creation("deployments.apps", web), creation("services", service))
    secret, selector = reply.warnings
    assert secret == 'deployment/web: its pods cannot start until the Secret "keys" exists'
    assert selector.startswith("service/web: it has no endpoints: its selector app=wbe matches no")
    assert not reply.blocked


def _with_claims(storage_class: str, mode: str = "ReadWriteOnce") -> dict[str, Any]:
    tree = workload("db", "1m", 2)
    spec = {"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"metadata": {"name": "data"}, "spec": {**spec, "storageClassName": storage_class}}
    tree["spec"]["volumeClaimTemplates"] = [claim]
    return tree


async def _storage_cluster(provisioner: str, mode: str = "WaitForFirstConsumer") -> World:
    world = await cluster(node_manifest("n1"))
    await world.change("nodes", "n1", mounts_claims, "status")
    tree = {"metadata": {"name": "disks"}, "provisioner": provisioner, "volumeBindingMode": mode}
    await world.create("storageclasses.storage.k8s.io", tree)
    return world


@pytest.mark.parametrize("mode", ["Immediate", "WaitForFirstConsumer"])
async def test_an_external_provisioner_is_assumed_to_create_the_volumes(mode: str) -> None:
    world = await _storage_cluster("example.com/disks", mode)
    reply = await plan(world, creation("statefulsets.apps", _with_claims("disks")))
    assert [(effect.made, dict(effect.nodes)) for effect in reply.effects] == [(2, {"n1": 2})]
    assert not reply.waiting
    assert not reply.warnings


@pytest.mark.parametrize(
    ("storage_class", "expected"),
    [
        ("disks", 'it waits for the provisioner "absent.example.com"'),
        ("gp2", 'its storage class "gp2" does not exist'),
    ],
)
async def test_a_missing_driver_or_class_is_named(storage_class: str, expected: str) -> None:
    world = await _storage_cluster("absent.example.com")
    reply = await plan(world, creation("statefulsets.apps", _with_claims(storage_class)))
    assert [entry.pods for entry in reply.waiting] == [1]
    (warning,) = reply.warnings
    assert warning.startswith(f"persistentvolumeclaim/data-db-0: {expected}")


async def test_a_claim_that_the_built_in_class_cannot_honour_gets_a_warning() -> None:
    world = await _storage_cluster("holdfast.dev/local")
    reply = await plan(world, creation("statefulsets.apps", _with_claims("disks", "ReadWriteMany")))
    assert "data-db-0: the claim requests ReadWriteMany, but" in reply.warnings[0]


async def test_a_quota_on_claims_is_named() -> None:
    world = await _storage_cluster("holdfast.dev/local")
    hard = {"persistentvolumeclaims": "0"}
    quota = {"metadata": {"name": "none", "namespace": "default"}, "spec": {"hard": hard}}
    await world.create("resourcequotas", quota)
    reply = await plan(world, creation("statefulsets.apps", _with_claims("disks")))
    assert "exceeded quota: none" in reply.remarks[0]


async def test_a_rejected_write_reveals_nothing_about_its_object() -> None:
    world = await cluster(node_manifest("n1"))
    await world.create("deployments.apps", deployment(1, paused=True))
    write = planning_pb2.PlannedWrite()
    write.patch.resource, write.patch.namespace = "deployments.apps", "default"
    write.patch.name, write.patch.type = "web", resources_pb2.MERGE_PATCH
    for patch in (b"{}", b'{"spec":{"replicas":2}}'):
        write.patch.patch = patch
        request = planning_pb2.PlanRequest(writes=[write])
        planner = Planner(world.cache, dependencies(world))
        reply = await planner.plan(request, Identity("stranger", ()), lambda _: False)
        assert grpc_status.parse_status(reply.outcomes[0].refusal).reason is Reason.FORBIDDEN
        assert not reply.remarks

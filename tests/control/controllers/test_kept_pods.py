"""Test that a stopped pod stays until a new one has its files, in any order of reconciles."""

import pytest

from holdfast.api.features.dependencies import dependency_states
from holdfast.api.objects import affinity, dependencies
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.replica_settings import RUN_ONCE, STABLE_HOSTNAMES
from holdfast.api.objects.run_states import (
    PodRetention,
    StateLayout,
    WorkloadRunState,
    is_halted,
    pod_state,
    store,
    workload_state,
)
from holdfast.api.objects.storage import claims
from holdfast.control.controllers import create_controllers
from holdfast.control.features.dependencies.lookup import CachedNamespace
from holdfast.control.features.machines import pods as machine_pods
from tests.support.objects import deployment
from tests.support.world import World

DEPLOYMENTS = "deployments.apps"


async def started(seed, change=None):
    world = await World(seed).boot()
    await world.node()
    tree = deployment(3)
    tree["metadata"]["annotations"] = {STABLE_HOSTNAMES: "true"}
    tree["spec"]["template"]["metadata"]["labels"][COMPOSE_PROJECT] = "shop"
    await world.create(DEPLOYMENTS, tree)
    if change:
        await world.change(DEPLOYMENTS, "web", change)
    world.start(*create_controllers())
    await world.settle()
    return world


def stop(copy):
    copy.spec.replicas = 0
    store(copy, WorkloadRunState(pods=PodRetention.KEPT), StateLayout.ONE_KEY)


@pytest.fixture(params=range(5))
async def running(request):
    return await started(request.param)


@pytest.fixture
async def stopped(running):
    world = running
    await world.change(DEPLOYMENTS, "web", stop)
    await world.settle(agents=False)
    for pod in world.all("pods"):
        assert is_halted(pod)
        await world.change("pods", pod.metadata.name, lambda c: run(c, "Succeeded"), "status")
    await world.settle()
    assert len(world.all("pods")) == 3
    return world


def run(pod, phase):
    pod.status.phase = phase
    del pod.status.containerStatuses[:]
    pod.status.containerStatuses.add(name=pod.spec.containers[0].name, containerID="c://1")


async def start(world, replicas, image=None):
    def change(copy):
        copy.spec.replicas = replicas
        container = copy.spec.template.spec.containers[0]
        container.image = image or container.image

    await world.change(DEPLOYMENTS, "web", change)
    await world.settle(agents=False)
    assert workload_state(world.get(DEPLOYMENTS, "web").metadata.annotations) == WorkloadRunState()
    return [pod for pod in world.all("pods") if not is_halted(pod)]


def kept(world):
    return {
        pod.metadata.uid: pod.spec.hostname
        for pod in world.all("pods")
        if is_halted(pod) and not pod.metadata.HasField("deletionTimestamp")
    }


async def test_each_new_pod_gets_the_files_of_its_host_name(stopped):
    before = kept(stopped)
    new = await start(stopped, 2)
    wanted = {pod_state(pod).files_from: pod.spec.hostname for pod in new}
    assert len(wanted) == 2
    assert kept(stopped) == wanted
    assert wanted.items() <= before.items()
    assert all(affinity.matches_node(pod.spec, {}, "n1") for pod in new)
    assert not any(affinity.matches_node(pod.spec, {}, "n2") for pod in new)

    for pod in new:
        await stopped.change("pods", pod.metadata.name, lambda c: run(c, "Pending"), "status")
    await stopped.settle()
    assert not kept(stopped)


async def test_the_files_outlast_a_new_pod_that_never_runs(stopped):
    before = kept(stopped)
    for pod in await start(stopped, 3):
        await stopped.delete("pods", pod.metadata.name)
    new = await start(stopped, 3)
    active = (pod for pod in new if not pod.metadata.HasField("deletionTimestamp"))
    assert {pod_state(pod).files_from for pod in active} == {*before}


async def test_a_smaller_scale_keeps_the_first_replica(running):
    first = min(pod.spec.hostname for pod in running.all("pods"))
    await running.change(DEPLOYMENTS, "web", lambda copy: setattr(copy.spec, "replicas", 1))
    await running.settle()
    assert [pod.spec.hostname for pod in running.all("pods")] == [first]


async def test_a_changed_service_begins_anew(stopped):
    new = await start(stopped, 1, "web:2")
    assert [pod_state(pod).files_from for pod in new] == [""]
    assert not kept(stopped)


async def test_a_service_does_not_wait_for_a_cordoned_node(stopped):
    await stopped.change("nodes", "n1", lambda copy: setattr(copy.spec, "unschedulable", True))
    (new,) = await start(stopped, 1)
    assert affinity.matches_node(new.spec, {}, "n2")


@pytest.mark.parametrize(
    ("node", "annotations", "is_tied"),
    [("n1", {}, True), ("n2", {}, False), ("n1", {claims.HELD_BY_MOVE: "default/move"}, False)],
)
async def test_a_service_follows_its_volume_to_another_node(node, annotations, is_tied):
    def mount(copy):
        copy.spec.replicas = 1
        source = copy.spec.template.spec.volumes.add(name="data").volumeSource
        source.persistentVolumeClaim.claimName = "data"

    world = await started(1, mount)
    await world.change(DEPLOYMENTS, "web", stop)
    await world.settle()
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    size, modes = {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
    volume = {"capacity": size, "local": {"path": "/data"}, **modes}
    volume["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    metadata = {"name": "data", "annotations": annotations}
    await world.create(claims.VOLUMES, {"metadata": metadata, "spec": volume})
    claim = {"volumeName": "data", "resources": {"requests": size}, **modes}
    metadata = {"name": "data", "namespace": "default"}
    await world.create(claims.CLAIMS, {"metadata": metadata, "spec": claim})
    (new,) = await start(world, 1)
    assert pod_state(new).files_from
    assert affinity.matches_node(new.spec, {}, "n2") is not is_tied


async def test_the_tie_to_the_files_does_not_hold_for_a_replacement(stopped):
    (new,) = await start(stopped, 1)
    await stopped.node("n2")
    assert not affinity.matches_node(new.spec, {}, "n2")
    assert machine_pods.can_move(stopped.cache, new, [stopped.get("nodes", "n2")])


async def test_after_a_shutdown_the_files_wait_for_a_pod_that_may_run_anywhere(running):
    def terminate(pod):
        run(pod, "Failed")
        pod.status.reason = "Terminated"

    old = running.all("pods")[0].metadata
    await running.change("pods", old.name, terminate, "status")
    await running.settle(agents=False)
    (new,) = (pod for pod in running.all("pods") if pod_state(pod).files_from)
    assert pod_state(new).files_from == old.uid
    assert affinity.matches_node(new.spec, {}, "n2")


@pytest.mark.parametrize("seed", range(5))
async def test_what_runs_once_runs_again_after_a_stop(seed):
    def add_hook(copy):
        copy.spec.replicas = 1
        copy.spec.template.metadata.annotations[RUN_ONCE] = "migrate"
        copy.spec.template.spec.initContainers.add(name="migrate", image="web:1")

    def succeed(pod):
        run(pod, "Succeeded")
        del pod.status.conditions[:]
        pod.status.conditions.add(type="Initialized", status="True")

    world = await started(seed, add_hook)
    await world.change(DEPLOYMENTS, "web", stop)
    await world.settle(agents=False)
    (old,) = world.all("pods")
    await world.change("pods", old.metadata.name, succeed, "status")
    (new,) = await start(world, 1)
    assert [each.name for each in new.spec.initContainers] == ["migrate"]


async def test_a_stopped_pod_does_not_start_what_depends_on_its_service(stopped):
    await start(stopped, 3)
    lookup = CachedNamespace(stopped.cache, "default")
    (dependency,) = dependencies.parse("deployment/web:started")
    assert dependency_states.evaluate(dependency, lookup).text == "has not started"

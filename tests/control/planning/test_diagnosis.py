"""Tests for what `holdfast why` prints about pods, Services, claims, HPAs, nodes and other kinds.

`holdfast why` is the CLI command that explains what is wrong with an object. The tests run against
an in-memory cluster.

`World` is the in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

import json
import shlex
from typing import Any

import pytest

from holdfast.api import codec, patches
from holdfast.control.controllers.cronjob import CronJobController
from holdfast.control.controllers.persistentvolume import ClaimBinder
from tests.support.diagnosis import (
    BACKING_OFF,
    MOUNTS,
    UP,
    claim,
    named_manifest,
    report,
    running_pod,
    set_status,
    terminated_state,
    why,
    why_reply,
)
from tests.support.objects import deployment, pod
from tests.support.placement import bound_claim, cluster, node_manifest, pod_requesting
from tests.support.world import World

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"


@pytest.mark.parametrize(
    ("reason", "hint"), [("OrphanedProcesses", "wait"), ("UnkillableProcesses", "reboot the node")]
)
async def test_processes_that_the_runtime_lost_are_named(reason: str, hint: str) -> None:
    world = await cluster(node_manifest("n1"))
    await world.create("pods", pod("p", nodeName="n1"))
    status = {"phase": "Running", "reason": reason, "message": "PID 7 still runs"}
    await set_status(world, "pods", "p", status)
    text = await why(world, "pods", "p")
    assert text.splitlines()[0] == "pod/p: on n1, PID 7 still runs"
    assert hint in text


@pytest.mark.parametrize(
    "state",
    [
        UP,
        {**UP, "restartCount": 2, "lastState": terminated_state(137)},
        {**BACKING_OFF, "lastState": terminated_state(137)},
    ],
    ids=["before the first restart", "between restarts", "in back-off"],
)
async def test_a_failing_liveness_probe_is_named(state: dict[str, Any]) -> None:
    world = await cluster(node_manifest("n1"))
    created = await running_pod(world, state, livenessProbe={"tcpSocket": {"port": 81}})
    await report(
        world, created, "Unhealthy", "Liveness probe failed: connection refused", "main", 6
    )
    await report(world, created, "Unhealthy", "Readiness probe failed: later", "main")
    assert (await why(world, "pods", "p")).splitlines()[0] == (
        "pod/p: the liveness probe (TCP port 81) of container main failed: connection refused; "
        "the container is stopped after 3 failures in a row"
    )


async def test_an_old_probe_failure_or_that_of_another_container_is_not_blamed() -> None:
    world = await cluster(node_manifest("n1"))
    created = await running_pod(world, {**BACKING_OFF, "lastState": terminated_state(1)})
    await report(world, created, "Unhealthy", "Liveness probe failed: old", "main", 900)
    await report(world, created, "Unhealthy", "Liveness probe failed: not ours", "other")
    (problem,) = (await why_reply(world, "pods", "p")).troubles
    assert "probe" not in str(problem)
    assert [(log.pod, log.container, log.previous) for log in problem.logs] == [("p", "main", True)]


async def test_old_restart_is_not_reported() -> None:
    world = await cluster(node_manifest("n1"))
    await running_pod(
        world, {**UP, "restartCount": 1, "lastState": terminated_state(1, age_s=3600)}
    )
    assert "no problems found" in await why(world, "pods", "p")


@pytest.mark.parametrize("reason", ["ErrImagePull", "ImagePullBackOff"])
@pytest.mark.parametrize(
    ("cause", "hint"),
    [
        ("unexpected status: 401 Unauthorized", "imagePullSecrets"),
        ("registry.example/web:1: not found", "name and tag"),
        ("http: server gave HTTP response to HTTPS client", "plain HTTP"),
        ("dial tcp 127.0.0.1:401: connect: connection refused", "can reach it"),
    ],
)
async def test_a_pull_error_keeps_its_cause(reason: str, cause: str, hint: str) -> None:
    world = await cluster(node_manifest("n1"))
    containerd_prefix = (
        'failed to pull and unpack image "web:1": failed to resolve reference "web:1"'
    )
    failed = f'Failed to pull image "web:1": {containerd_prefix}: {cause}'
    back_off = 'Back-off pulling image "web:1": ErrImagePull: ' * (reason == "ImagePullBackOff")
    waiting = {"reason": reason, "message": back_off + failed}
    created = await running_pod(world, {"state": {"waiting": waiting}})
    await report(world, created, "Failed", failed, "main")
    await report(world, created, "Failed", "Error: ErrImagePull", "main")
    first, _, advice = (await why(world, "pods", "p")).splitlines()
    assert first == f'pod/p: the image "web:1" of container main cannot be pulled: {cause}'
    assert hint in advice


async def test_control_characters_in_container_messages_are_replaced() -> None:
    world = await cluster(node_manifest("n1"))
    await running_pod(
        world, {**BACKING_OFF, "lastState": terminated_state(1, message="a\x1b[2Jb\nc")}
    )
    assert '"a [2Jb c"' in await why(world, "pods", "p")


@pytest.mark.parametrize(
    ("provisioner", "expected"),
    [
        ("", 'its storage class "gp2" does not exist'),
        ("example.com/disks", 'it waits for the provisioner "example.com/disks"'),
        ("kubernetes.io/no-provisioner", "no available volume of that class offers 1Gi"),
    ],
)
async def test_a_claim_and_its_pod_name_what_the_claim_lacks(
    provisioner: str, expected: str
) -> None:
    world = await cluster(node_manifest("n1"))
    if provisioner:
        storage_class = {"metadata": {"name": "gp2"}, "provisioner": provisioner}
        await world.create("storageclasses.storage.k8s.io", storage_class)
    await world.create("persistentvolumeclaims", claim(storageClassName="gp2"))
    await world.create("pods", pod("p", volumes=MOUNTS))
    world.start(ClaimBinder())
    await world.settle(agents=False)
    assert expected in await why(world, "persistentvolumeclaims", "data")
    first, second, *_ = (await why(world, "pods", "p")).splitlines()
    assert first == "pod/p: it waits for a volume"
    assert second.startswith("  persistentvolumeclaim/data: ")
    assert expected in second


async def test_claim_waiting_for_its_pod_reports_why_the_pod_is_pending() -> None:
    world = await cluster(node_manifest("n1"))
    storage_class = {
        "provisioner": "holdfast.dev/local",
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    await world.create(
        "storageclasses.storage.k8s.io", {"metadata": {"name": "x"}, **storage_class}
    )
    await world.create("persistentvolumeclaims", claim(storageClassName="x"))
    assert "Pending until a pod uses it" in await why(world, "persistentvolumeclaims", "data")
    await world.create("pods", pod_requesting("p", "100", volumes=MOUNTS))
    assert "pod p: its only node cannot take it" in await why(
        world, "persistentvolumeclaims", "data"
    )


async def test_a_claim_whose_node_is_gone() -> None:
    world = await cluster(node_manifest("n1"))
    await bound_claim(world, "data", "n2")
    message = "its data is on the node n2, which is no longer in the cluster"
    assert message in await why(world, "persistentvolumeclaims", "data")


async def service_world(selector: dict[str, str], target: int | str) -> World:
    """Return a cluster with one ready pod, and a Service with this selector and target port."""
    world = await cluster(node_manifest("n1"))
    await running_pod(world, UP, ports=[{"name": "http", "containerPort": 8080}])
    spec = {"selector": selector, "ports": [{"port": 80, "targetPort": target}]}
    await world.create("services", named_manifest("web", spec=spec))
    return world


@pytest.mark.parametrize(
    ("selector", "target", "expected"),
    [
        ({"app": "wbe"}, 8080, "the closest match is pod p, labelled app=web"),
        ({"app": "web", "tier": "a"}, 8080, "its selector app=web,tier=a matches no pod"),
        ({"app": "web"}, "htp", 'the targetPort "htp", but none of its pods has a TCP port'),
        ({"app": "web"}, 80, 'the targetPort 80/TCP, but the pods declare 8080/TCP ("http")'),
    ],
)
async def test_a_wrong_selector_or_target_port_gets_a_suggested_fix(
    selector: dict[str, str], target: int | str, expected: str
) -> None:
    world = await service_world(selector, target)
    output = await why(world, "services", "web")
    assert expected in output
    service = world.get("services", "web")
    patch = json.loads(shlex.split(output.splitlines()[-1])[-1])
    patched = patches.strategic_patch(codec.to_json(service), patch, type(service))
    corrected, _ = codec.from_json(type(service), patched)
    await world.change("services", "web", lambda svc: svc.spec.CopyFrom(corrected.spec))
    assert "no problems found" in await why(world, "services", "web")


async def test_a_service_without_ready_pods_says_what_is_wrong_with_them() -> None:
    world = await service_world({"app": "web"}, "http")
    crashed = {"name": "main", **BACKING_OFF, "lastState": terminated_state(3)}
    await set_status(world, "pods", "p", {"phase": "Running", "containerStatuses": [crashed]})
    output = await why(world, "services", "web")
    assert "it has no endpoints and connections to it fail" in output
    assert "pod p: container main ended with exit code 3" in output


async def test_a_service_for_another_proxy() -> None:
    world = await cluster()
    web = named_manifest("web", spec={"ports": [{"port": 80}]})
    web["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "mesh"}
    await world.create("services", web)
    assert "leaves it to another proxy" in await why(world, "services", "web")


async def test_a_service_whose_workload_has_no_pods() -> None:
    world = await cluster()
    await world.create("deployments.apps", deployment(0))
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
    await world.create("services", named_manifest("web", spec=spec))
    output = await why(world, "services", "web")
    assert "service/web: deployment/web: it is scaled to 0 replicas" in output
    assert "the cluster has no pool of addresses" in output


async def test_autoscalers() -> None:
    world = await cluster()
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    await world.create(
        AUTOSCALERS, named_manifest("web", spec={"maxReplicas": 4, "scaleTargetRef": target})
    )
    assert "its target deployment/web does not exist" in await why(world, AUTOSCALERS, "web")
    await world.create("deployments.apps", deployment(1))
    assert "have no cpu request: main" in await why(world, AUTOSCALERS, "web")

    def add_cpu_request(message: Any) -> None:
        message.spec.template.spec.containers[0].resources.requests["cpu"].string = "1"

    await world.change("deployments.apps", "web", add_cpu_request)
    limited = {"type": "ScalingLimited", "status": "True", "reason": "TooManyReplicas"}
    await set_status(world, AUTOSCALERS, "web", {"conditions": [limited]})
    assert "more replicas than its maxReplicas of 4" in await why(world, AUTOSCALERS, "web")


async def test_nodes() -> None:
    taint = {"key": "gpu", "effect": "NoSchedule"}
    world = await cluster(
        node_manifest("n1", unschedulable=True, taints=[taint]), node_manifest("n2")
    )
    await world.create("pods", pod_requesting("p", "2", nodeName="n1"))
    await world.ready("n1", "Unknown")
    output = await why(world, "nodes", "n1")
    for part in (
        "its agent does not answer",
        "holdfast uncordon n1",
        "holdfast taint nodes n1 gpu:NoSchedule-",
        "it is full: its pods request 2 of 2 cpu",
        "pod default/p: its node n1 is not ready",
    ):
        assert part in output
    assert "holdfast why node/n1" not in output
    assert "holdfast why node/n1" in await why(world, "pods", "p")
    assert await why(world, "nodes", "n2") == (
        "node/n2: no problems found; it is ready and has 0 pods"
    )


async def test_a_cron_job_says_when_it_runs_and_why_a_run_has_not_started() -> None:
    world = await cluster()
    template = {"spec": {**pod("p")["spec"], "restartPolicy": "Never"}}
    spec = {"schedule": "*/5 * * * *", "concurrencyPolicy": "Forbid"}
    spec |= {"jobTemplate": {"spec": {"template": template}}}
    await world.create("cronjobs.batch", named_manifest("c", spec=spec))
    assert (await why(world, "cronjobs.batch", "c")).endswith("its next run is in 5m")
    world.start(CronJobController())
    await world.settle(agents=False)
    for _ in range(2):
        await world.wait(310, agents=False)
    assert "still runs and its concurrencyPolicy is Forbid" in await why(
        world, "cronjobs.batch", "c"
    )


async def test_any_kind_shows_its_finalizers_and_recent_warnings() -> None:
    world = await cluster()
    manifest = named_manifest("settings")
    manifest["metadata"]["finalizers"] = ["example.com/keep"]
    created = await world.create("configmaps", manifest)
    await report(world, created, "SyncFailed", "the source is gone")
    await report(world, created, "LongAgo", "it passed", age_s=3000)
    await world.delete("configmaps", "settings")
    assert (await why(world, "configmaps", "settings")).splitlines() == [
        "configmap/settings: its deletion was requested 0s ago and waits for these finalizers: "
        "example.com/keep",
        "  a recent event warns of SyncFailed: the source is gone",
    ]


@pytest.mark.parametrize("reason", ["ContainerCreating", "CreateContainerConfigError"])
async def test_a_volume_whose_data_is_missing(reason: str) -> None:
    world = await cluster(node_manifest("n1"))
    await bound_claim(world, "data", "n1")
    await world.create("pods", pod("p", nodeName="n1", volumes=MOUNTS))
    error = 'MountVolume.SetUp failed for volume "data" : the data of volume "data" is missing'
    state = {"name": "main", "state": {"waiting": {"reason": reason, "message": error}}}
    await set_status(
        world, "pods", "p", {"containerStatuses": [{**state, "lastState": terminated_state(0)}]}
    )
    assert await why(world, "pods", "p") == f"pod/p: its volumes cannot be mounted: {error}"
    output = await why(world, "persistentvolumeclaims", "data")
    assert "it is bound, but cannot be mounted by p" in output
    assert error in output


async def test_endpoint_in_both_ip_families_counts_once() -> None:
    world = await World().boot()
    web = {"name": "web", "namespace": "default"}
    await world.create("services", {"metadata": web, "spec": {"ports": [{"port": 80}]}})
    for family, address in (("IPv4", "10.2.3.4"), ("IPv6", "fd00::4")):
        metadata = {**web, "name": family.lower(), "labels": {"kubernetes.io/service-name": "web"}}
        await world.create(
            "endpointslices.discovery.k8s.io",
            {"metadata": metadata, "addressType": family, "endpoints": [{"addresses": [address]}]},
        )
    assert "it has 1 ready endpoint" in await why(world, "services", "web")


@pytest.mark.parametrize("code", [0, 143])
async def test_a_stop_by_holdfast_down_is_not_a_failure(code: int) -> None:
    world = await cluster(node_manifest("n1"))
    stopped = terminated_state(code, reason="NodeStopped")
    await running_pod(world, {**UP, "restartCount": 1, "lastState": stopped})
    assert "no problems found" in await why(world, "pods", "p")

"""Builds pods and Operations in a `World`, the in-memory cluster of the controller tests."""

from __future__ import annotations

from typing import Any

from holdfast.api.errors import ApiError
from holdfast.api.features.operations.operations import RESOURCE
from holdfast.api.identity import Identity
from holdfast.api.operations.v1.operations_pb2 import Operation
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import decoded, pod
from tests.support.world import ADMIN, World

JANE = Identity("jane", ("system:authenticated",), "7", (("scope", ("a",)),))


async def cluster_with_pods(count: int = 3, seed: int = 1, **spec: Any) -> World:
    """Return a cluster with the Ready pods web-0, web-1 and so on."""
    world = await World(seed).boot()
    await world.node()
    for number in range(count):
        await add_pod(world, f"web-{number}", **spec)
    return world


async def add_pod(world: World, name: str, **spec: Any) -> None:
    await world.create("pods", pod(name, nodeName="n1", **spec))
    await report(world, name)


async def report(world: World, name: str, container_id: str = "first", ready: bool = True) -> None:
    """Write a running pod's status, as its agent would."""

    def change(message: Any) -> None:
        message.ClearField("status")
        message.status.phase = "Running"
        message.status.conditions.add(type="Ready", status=str(ready))
        status = message.status.containerStatuses.add(name="main")
        status.containerID = f"containerd://{container_id}"
        status.state.running.startedAt.seconds = 1

    await world.change("pods", name, change, "status")


def manifest(name: str = "op", **spec: Any) -> Operation:
    """Return an Operation for the web pods. Without another action, it runs a command."""
    action = {} if spec.keys() & {"restart", "signal"} else {"command": ["sync"]}
    spec = {"selector": {"matchLabels": {"app": "web"}}, **action, **spec}
    tree = {"metadata": {"name": name, "namespace": "default"}, "spec": spec}
    return decoded(Operation, tree)


async def write(
    world: World,
    message: Operation,
    caller: Identity = ADMIN,
    verb: IntentVerb = IntentVerb.CREATE,
    subresource: str = "",
) -> None:
    """Write an Operation as `caller`. Raises ApiError."""
    intent = Intent(verb, RESOURCE, "default", message.metadata.name, message, subresource)
    (result,) = await world.registry.commit([intent], caller)
    if isinstance(result, ApiError):
        raise result


async def allow_exec(world: World, *pod_names: str) -> None:
    """Let Jane exec in the named pods, or in all."""
    metadata = {"name": "exec", "namespace": "default"}
    rule = {"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["create"]}
    role = {"metadata": metadata, "rules": [{**rule, "resourceNames": list(pod_names)}]}
    await world.create("roles.rbac.authorization.k8s.io", role)
    binding = {
        "metadata": metadata,
        "roleRef": {"kind": "Role", "name": "exec"},
        "subjects": [{"kind": "User", "name": JANE.name}],
    }
    await world.create("rolebindings.rbac.authorization.k8s.io", binding)


def results(world: World, name: str = "op") -> list[str]:
    return [target.result for target in world.get(RESOURCE, name).status.pods]

"""Put the objects of an in-memory cluster into a state, and ask `holdfast why` about them."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from holdfast.api import kinds
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.cli.output.diagnosis import format_diagnosis
from holdfast.control.planning.planner import Planner
from holdfast.control.scheduler.placement import PlacementView
from tests.support.objects import decoded, pod
from tests.support.plans import dependencies
from tests.support.world import START, World

READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


def only_default(_verb: str, _resource: str, namespace: str, _name: str) -> bool:
    """Authorize the caller for everything in the namespace "default", and for nothing else."""
    return namespace == "default"


def ago(seconds: float) -> str:
    """Return the timestamp that lies `seconds` before the start of the test clock."""
    return datetime.fromtimestamp(START - seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def named_manifest(name: str, **rest: Any) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "default"}, **rest}


async def why_reply(world: World, resource: str, name: str) -> wire.WhyReply:
    """Return the server's reply to `holdfast why` for the object."""
    planner, view = Planner(world.cache, dependencies(world)), PlacementView()
    for entry in world.cache.list("nodes"):
        view.table.set_node(entry.message)
    planner.lead(view.table)
    namespace = "default" if kinds.by_resource(resource).namespaced else ""
    # The last argument says whether the caller may read a namespace. `bool` allows any named one.
    return await planner.why(resource, namespace, name, bool)


async def why(world: World, resource: str, name: str) -> str:
    """Return the text that `holdfast why` prints for the object."""
    subject = f"{kinds.by_resource(resource).singular}/{name}"
    return "\n".join(format_diagnosis(subject, await why_reply(world, resource, name)))


async def set_status(world: World, resource: str, name: str, status: dict[str, Any]) -> None:
    message = decoded(kinds.by_resource(resource).message, {"status": status})
    await world.change(resource, name, lambda obj: obj.status.CopyFrom(message.status), "status")


async def report(
    world: World,
    subject: Any,
    reason: str,
    message: str,
    container: str = "",
    age_s: float = 1,
    annotations: tuple[tuple[str, str], ...] = (),
) -> None:
    """Record a warning Event as a node agent or a controller would."""
    involved = {"namespace": "default", "name": subject.metadata.name, "uid": subject.metadata.uid}
    involved |= {"fieldPath": f"spec.containers{{{container}}}"} if container else {}
    event = {"involvedObject": involved, "reason": reason, "message": message, "type": "Warning"}
    manifest = named_manifest(f"event-{world.cache.revision}", **event, lastTimestamp=ago(age_s))
    manifest["metadata"]["annotations"] = dict(annotations)
    await world.create("events", manifest)


def terminated_state(code: int, age_s: float = 5, **extra: Any) -> dict[str, Any]:
    """Return the state of a container that exited with `code`, `age_s` seconds ago."""
    times = {"startedAt": ago(age_s + 4), "finishedAt": ago(age_s)}
    return {"terminated": {"exitCode": code, **times, **extra}}


async def running_pod(world: World, state: dict[str, Any], **container: Any) -> Any:
    """Create the pod "p" on the node n1, with `state` as the status of its only container."""
    manifest = pod("p", nodeName="n1")
    manifest["spec"]["containers"][0] |= container
    created = await world.create("pods", manifest)
    status = READY if state.get("ready") else {"phase": "Running"}
    await set_status(
        world, "pods", "p", {**status, "containerStatuses": [{"name": "main", **state}]}
    )
    return created


UP = {"state": {"running": {}}, "ready": True, "started": True}
"""The status of a container that is running and ready."""
BACKING_OFF = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "restartCount": 2}


def claim(**spec: Any) -> dict[str, Any]:
    default_spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    return named_manifest("data", spec=default_spec | spec)


MOUNTS = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
"""The `volumes` of a pod that uses the claim "data"."""

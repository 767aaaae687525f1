"""A Job in an in-memory cluster, and the end of its pods."""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from tests.support.world import World


def job(**spec: Any) -> dict[str, Any]:
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "w"}]}}
    return {
        "metadata": {"name": "work", "namespace": "default"},
        "spec": {"template": template, **spec},
    }


async def finish_pod(world: World, pod: core.Pod, code: int = 0) -> None:
    """Report that the pod's container exited with `code`."""

    def set_terminated(target: core.Pod) -> None:
        target.status.phase = "Failed" if code else "Succeeded"
        terminated = target.status.containerStatuses.add(name="main").state.terminated
        terminated.exitCode, terminated.finishedAt.seconds = code, int(world.now)
        terminated.reason = "Error" if code else "Completed"

    await world.change("pods", pod.metadata.name, set_terminated, "status")

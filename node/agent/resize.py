"""Change the resource limits of a running container in place.

The pod's cgroup contains the cgroups of its containers, so the pod's limits are raised before the
change and lowered afterwards.
"""

from __future__ import annotations

import asyncio

from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import pod_resize
from holdfast.node.machine.events import ContainerResized
from holdfast.node.machine.instructions import ResizeContainer
from holdfast.node.machine.pod import PodMachine
from holdfast.node.specs import limits
from holdfast.node.stats.cgroup_stats import CgroupReader
from holdfast.runtime.interface import ContainerRuntimeError


async def resize(
    deps: NodeDependencies, machine: PodMachine, instruction: ResizeContainer
) -> ContainerResized:
    """Resize one container and return the outcome. `machine` is its pod's state machine."""
    wanted = limits.container_limits(
        machine.pod, instruction.container, deps.node_context.memory_bytes
    )
    problem = ""
    try:
        pod_limit_bytes = limits.pod_limits(pod_resize.allocated_pod(machine)).memory_limit_bytes
        problem = await asyncio.to_thread(
            lambda: (
                _check_memory_limit(deps, machine.uid, instruction.id, wanted.memory_limit_bytes)
                or _check_memory_limit(deps, machine.uid, "", pod_limit_bytes)
            )
        )
        if not problem:
            await resize_pod_cgroup(deps, machine)
            await deps.runtime.update_resources(instruction.id, wanted)
            await resize_pod_cgroup(deps, machine, instruction)
    except ContainerRuntimeError as failure:
        problem = failure.message
    except OSError as error:
        problem = f"cannot update the pod's cgroup: {error}"
    return ContainerResized(
        instruction.name, instruction.id, instruction.container.resources, problem
    )


async def resize_pod_cgroup(
    deps: NodeDependencies, machine: PodMachine, completed_resize: ResizeContainer | None = None
) -> None:
    """Size the pod's cgroup to fit both the actual and the allocated resources of its containers.

    Calls for one pod must not overlap. `completed_resize` is the instruction of a resize that has
    just been applied, whose new limits count as that container's actual ones. Raises OSError.
    """
    name = completed_resize.name if completed_resize else ""
    resources = completed_resize.container.resources if completed_resize else None
    actual = limits.pod_limits(pod_resize.actual_pod(machine, name, resources))
    combined = limits.max_limits(actual, limits.pod_limits(pod_resize.allocated_pod(machine)))
    await asyncio.to_thread(deps.cgroups.prepare, machine.uid, combined)


def _check_memory_limit(deps: NodeDependencies, uid: str, runtime_id: str, limit_bytes: int) -> str:
    """Return an error message if the limit is below the memory in use, or else "".

    Such a limit would cause an OOM kill.

    `runtime_id` is the container's ID, or "" for the whole pod.
    """
    reader = CgroupReader(deps.cgroups.mount, deps.cgroups.version)
    counters = reader.read(deps.cgroups.path(uid, runtime_id))
    if counters is None or not 0 < limit_bytes <= counters.memory_bytes:
        return ""
    used = counters.memory_bytes
    scope = "" if runtime_id else "pod "
    return f"attempting to set {scope}memory limit ({limit_bytes}) below current usage ({used})"

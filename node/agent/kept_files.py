"""Give a new container the files that an exited one has written outside its volumes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from holdfast.api.objects import run_states
from holdfast.api.objects.requests import is_sidecar
from holdfast.runtime.interface import (
    LABEL_NAMESPACE,
    LABEL_UID,
    ContainerRuntimeError,
    ContainerState,
    RuntimeErrorCode,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.node.machine.instructions import StartContainer
    from holdfast.runtime.interface import Runtime, RuntimeImage


async def take_over(
    runtime: Runtime, pod: Pod, start: StartContainer, image: RuntimeImage, created_id: str
) -> None:
    """Move its predecessor's files, if any, to a container that has not started.

    Raises ContainerRuntimeError or OSError.
    """
    if exited_id := start.files_from or await _in_kept_pod(runtime, pod, start, image):
        await _move_layer(runtime, exited_id, created_id)


async def _in_kept_pod(
    runtime: Runtime, pod: Pod, start: StartContainer, image: RuntimeImage
) -> str:
    """Return the last container of the same name and image in the pod's `files_from`, or "".

    Anyone can write that state, so it reaches no other namespace.
    """
    state = run_states.pod_state(pod)
    uid, changed = state.files_from, state.changed.split(",")
    has_own_users = pod.spec.HasField("hostUsers") and not pod.spec.hostUsers
    is_service = not start.init or is_sidecar(start.container)
    if not uid or not is_service or start.container.name in changed or has_own_users:
        return ""
    found = [
        (each.attempt, each.id)
        for each in await runtime.list_containers()
        if each.labels.get(LABEL_UID) == uid
        if each.labels.get(LABEL_NAMESPACE) == pod.metadata.namespace
        if each.name == start.container.name and each.state is ContainerState.EXITED
        if each.image_ref in (image.id, *image.digests)
    ]
    return max(found)[1] if found else ""


async def _move_layer(runtime: Runtime, exited_id: str, created_id: str) -> None:
    try:
        old = await runtime.writable_layer(exited_id)
    except ContainerRuntimeError as failure:
        if failure.code not in (RuntimeErrorCode.NOT_FOUND, RuntimeErrorCode.NOT_SUPPORTED):
            raise
        return
    new = await runtime.writable_layer(created_id)

    def swap() -> None:  # The runtime expects each container to have its directory.
        spare = new.rename(old.with_suffix(".spare"))
        old.rename(new)
        spare.rename(old)

    await asyncio.to_thread(swap)

"""Let a terminating pod finish its requests, after it has left its Services and before SIGTERM.

The kernel shows whether the pod has clients, so one that has none does not wait at all. The pod of
an application waits longer while it owes one of them an answer, because many programs that were
written for Docker, such as php-fpm, cut their requests off when they are told to stop.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from holdfast.api.objects.application_labels import PROCESS_ANNOTATION
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime.interface import ContainerRuntimeError, InboundTraffic, Runtime
from holdfast.system.process import concurrency

IN_FLIGHT_REQUESTS_S = 0.5
"""The longest that a pod gets for its requests once no proxy sends it new connections."""
UNANSWERED_S = 5.0
"""How long after that the pod of an application may take to answer them."""
QUIET_S = 0.1
"""How long a pod that has had clients must have none. One may just have resolved its address."""
_UNKNOWN = InboundTraffic(may_be_serving=True)


async def drain(
    runtime: Runtime, machine: PodMachine, leave: Callable[[str], Awaitable[bool]]
) -> None:
    """Return once the pod may be stopped. `leave` is that of `InstructionExecutor`."""
    if not await leave(machine.uid):
        return
    previous = InboundTraffic()
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(IN_FLIGHT_REQUESTS_S):
            while (latest := await _traffic(runtime, machine)).may_be_serving or latest != previous:
                previous = latest
                await asyncio.sleep(QUIET_S)
        return
    meta = machine.pod.metadata
    is_service = COMPOSE_PROJECT in meta.labels or PROCESS_ANNOTATION in meta.annotations
    if is_service and _is_observable(machine):
        with contextlib.suppress(TimeoutError, ContainerRuntimeError):
            async with concurrency.timeout(UNANSWERED_S):
                sandbox = machine.sandbox_id
                while await runtime.has_unanswered_request(sandbox, UNANSWERED_S):  # noqa: ASYNC110
                    await asyncio.sleep(QUIET_S)


def _is_observable(machine: PodMachine) -> bool:
    """Another runtime, such as gVisor, may have a network stack of its own."""
    return not (machine.pod.spec.hostNetwork or machine.pod.spec.runtimeClassName)


async def _traffic(runtime: Runtime, machine: PodMachine) -> InboundTraffic:
    if _is_observable(machine):
        with contextlib.suppress(ContainerRuntimeError):
            return await runtime.inbound_traffic(machine.sandbox_id)
    return _UNKNOWN

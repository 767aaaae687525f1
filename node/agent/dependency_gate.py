"""Hold back pods until their dependencies are back, after `holdfast up` or a reboot.

The leader knows the dependencies, so the agent asks it before it creates a sandbox. The order is a
convenience, and never a condition for running (promise I7): pods start if no leader answers, and
all waits end at the same time, soon after the node's start. An agent that restarts beside running
pods, and the agent of a new node, hold nothing back.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Callable, Collection, Iterable

from holdfast.api.objects.pods import mirrors
from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck
from holdfast.node.agent.policy_gate import SendCheck
from holdfast.node.machine.pod import PodMachine
from holdfast.node.machine.state import PodLifecycle
from holdfast.runtime.interface import Sandbox
from holdfast.system.process import concurrency

ORDERED_S = 120.0
"""How long pods may wait, counted from when the node first has one to start."""
SILENCE_S = 3.0
"""How long a pod waits for an answer from the leader."""
RETRY_S = 0.5


class DependencyGate:
    """Decides when the pods of a node that has just started get their sandboxes."""

    def __init__(self, send: SendCheck) -> None:
        self._send = send
        self._ends_at = -math.inf  # on the loop's clock

    def begin(self, uids: Collection[str], sandboxes: Iterable[Sandbox]) -> None:
        """Order the next starts if the agent has found traces of pods, of which none runs."""
        if uids and not any(sandbox.ready and sandbox.uid in uids for sandbox in sandboxes):
            self._ends_at = math.inf

    async def wait(self, machine: PodMachine, report: Callable[[str], None]) -> None:
        """Return once the pod may start. `report` receives the reason for the wait, and then ""."""
        clock, meta = asyncio.get_running_loop().time, machine.pod.metadata
        if clock() >= self._ends_at or mirrors.is_static(machine.pod):
            return
        self._ends_at = min(self._ends_at, clock() + ORDERED_S)
        check = PolicyCheck(namespace=meta.namespace, pod=meta.name, dependencies=True)
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout_at(self._ends_at):
                while machine.lifecycle is PodLifecycle.LIVE and (names := await self._ask(check)):
                    report(f"Waiting for {names} after the node's start")
                    await asyncio.sleep(RETRY_S)
        report("")

    async def _ask(self, check: PolicyCheck) -> str:
        """Return the dependencies that are not back yet, or "". Raises TimeoutError."""
        async with concurrency.timeout(SILENCE_S):
            while True:
                if (result := await self._send(check)) is not None:
                    return result.pending
                await asyncio.sleep(RETRY_S)

"""Keeps a reboot from completing the pods that finish when they exit with 0.

systemd may signal a container before it signals the agent. A database then exits with 0, and would
be taken for a one-shot service that never has to run again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from holdfast.node.machine import events, restarts
from holdfast.node.machine.pod import PodMachine

EventDelivery = Callable[[str, events.Event], None]
"""Passes an event to the state machine of the pod with a UID."""


class CompletionGuard:
    """Passes events on to the state machines. `is_shutting_down` may block."""

    def __init__(
        self,
        machines: Mapping[str, PodMachine],
        deliver: EventDelivery,
        is_shutting_down: Callable[[], bool],
    ) -> None:
        self._machines = machines
        self._deliver = deliver
        self._is_shutting_down = is_shutting_down

    def deliver(self, uid: str, event: events.Event) -> None:
        """Deliver an event. An exit that would complete its pod waits for the host's state."""
        if isinstance(event, events.ContainerExited) and self._completes(uid, event):
            check = asyncio.get_running_loop().run_in_executor(None, self._is_shutting_down)
            check.add_done_callback(lambda done: self._deliver_exit(uid, event, done))
        else:
            self._deliver(uid, event)

    def _completes(self, uid: str, event: events.ContainerExited) -> bool:
        machine = self._machines.get(uid)
        if machine is None or (record := machine.find(event.container)) is None:
            return False
        return restarts.completes(record, machine, event.exit_code)

    def _deliver_exit(
        self, uid: str, event: events.ContainerExited, is_shutting_down: asyncio.Future[bool]
    ) -> None:
        if is_shutting_down.result():
            self._deliver(uid, events.ContainerDisrupted(event.container, event.id))
        self._deliver(uid, event)

"""The state machine of one pod: events in, instructions out.

`handle` applies an event to the state and then derives the next steps from the whole state. The
order of events therefore does not matter, and the next event makes up for a lost one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection

from holdfast.node.machine import sync
from holdfast.node.machine.events import Event, OrphansFound
from holdfast.node.machine.instructions import Instruction
from holdfast.node.machine.state import PodState, PolicyWait
from holdfast.node.machine.transitions import TRANSITIONS


class PodMachine(PodState):
    """The state machine of one pod.

    Create it directly or with `adoption.adopt`, then deliver PodChanged.
    """

    __slots__ = ()

    def handle(self, event: Event, now: float) -> list[Instruction]:
        """Handle one event and return the instructions to execute. `now` is in Unix seconds."""
        out: list[Instruction] = []
        TRANSITIONS[type(event)](self, event, now, out)
        sync.advance(self, now, out)
        return out

    def suspend(self) -> None:
        """Keep the pod from starting, because the node is being stopped."""
        self.suspend_grace_s = self.spec_grace_s()

    def hold_for_orphans(self) -> None:
        """Keep the pod from starting anything, finishing or going away until OrphansExited."""
        self.orphans = OrphansFound("", "")

    def assume_volumes_ready(self) -> None:
        """Skip mounting the pod's volumes. Simulated (hollow) nodes have no real volumes."""
        self.volumes_ready = True

    def require_policies(self, used_sandboxes: Collection[str] = ()) -> None:
        """Make the first container of each sandbox wait until NetworkPolicy is in force.

        `used_sandboxes` are the IDs of the sandboxes that already have containers.
        """
        if self.pod.spec.hostNetwork:
            return
        version = self.pod.metadata.resourceVersion  # A static pod has none.
        wait = self.policy_wait = PolicyWait(int(version) if version.isdecimal() else 0)
        if self.sandbox_id in used_sandboxes:
            wait.sandbox_id, wait.applied = self.sandbox_id, True

    def clear_dirty(self) -> None:
        """Record that the status writer has seen the latest change."""
        self.dirty = False

    def deadline(self) -> float:
        """Return when to deliver Ticked, in Unix seconds.

        The deadline is infinity if only another event can make progress. It is always later than
        the `now` of the last `handle`.
        """
        return sync.next_deadline(self)

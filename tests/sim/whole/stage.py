"""The state that the control nodes, clients and fault injector of one simulation run share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from tests.sim.history import History
from tests.sim.whole.agreed_log import AgreedLog
from tests.sim.whole.network import Network
from tests.sim.whole.plan import Plan
from tests.sim.whole.world import VirtualClock


@dataclass
class Stage:
    """The plan, clock, network and records of one run."""

    plan: Plan
    """The settings of this run, which are drawn at random from its seed."""
    world: VirtualClock
    """The virtual clock and the simulated processes."""
    network: Network
    agreed: AgreedLog = field(default_factory=AgreedLog)
    """The changes that members applied, and the violations found so far."""
    history: History = field(default_factory=History)
    """The operations and watches of clients, which are checked after the run."""
    terminating: bool = False
    """Whether controllers must stop writing, so that all members can catch up before the end."""
    clock: Callable[[], float] | None = None
    """The members' clock for epochs. Without one, the revisions have no gaps."""

    @property
    def counts(self) -> Counter[str]:
        """Return how often each event, such as "message lost", has happened in this run."""
        return self.network.counts

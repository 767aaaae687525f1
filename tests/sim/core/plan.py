"""Draw the settings for one seed of the Raft core simulation: sizes, limits and faults.

Each seed enables only a subset of the faults (swarm testing). With all of them, a run would do
nothing but hold elections, and would miss bugs that need a long quiet period. Most seeds also have
a theme, which makes a few faults that amplify each other frequent.
"""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import NamedTuple

from holdfast.control.raft.core.limits import RaftLimits
from holdfast.control.raft.messages import NO_LIMIT

STEPS = 6_000
FAULTS = (
    "crash",
    "partition",
    "partition by configuration",
    "pause",
    "stall",
    "stall and cut off leader",
    "outdate leader",
    "lag follower",
    "compact",
    "membership",
    "reconfigure with isolated voter",
    "transfer",
    "campaign",
    "forget leader",
    "unreachable",
)
"""The names of the faults that `tests.sim.core.faults` implements."""
MILESTONES = (
    "vote requested",
    "became leader",
    "configuration change applied",
    "learner caught up",
    "earlier-term entry acknowledged",
    "snapshot installed",
    "write acknowledged",
)
"""The milestones: Raft events that can trigger a fault."""


class Theme(NamedTuple):
    """Weighted faults that amplify each other, and the milestones that suit them."""

    faults: dict[str, int]
    milestones: tuple[str, ...]
    fault: tuple[float, ...]
    """The choices for `Plan.fault`."""
    recover: tuple[float, ...]
    """The choices for `Plan.recover`."""
    members: tuple[int, ...] = (3, 3, 3, 4, 5)
    speeds: tuple[float, ...] = (1.0, 0.6, 0.25)
    """The choices for `Plan.sync` and `Plan.apply`."""
    compact: tuple[int, ...] = ()
    """The choices for `Plan.compact_each`. If there are any, the log keeps few entries."""


ANY = Theme({}, (), (0.002, 0.004, 0.008), (0.003, 0.008, 0.02), (1, 2, 3, 3, 3, 3, 4, 5, 5))
"""The theme that favours no fault."""
# The theme for membership changes. One change takes hundreds of steps, so this theme injects faults
# rarely, and favours those that affect membership.
MEMBERSHIP = Theme(
    {"membership": 4, "reconfigure with isolated voter": 2, "partition by configuration": 2},
    ("configuration change applied", "learner caught up", "snapshot installed"),
    (0.002, 0.004),
    (0.001, 0.003),
    members=(2, 3, 3, 3),
    speeds=(1.0, 0.6),
    compact=(3, 8),
)
ELECTIONS = Theme(
    {"campaign": 4, "crash": 2, "partition": 2, "outdate leader": 2, "stall": 1},
    ("vote requested", "became leader", "earlier-term entry acknowledged"),
    (0.004, 0.008, 0.012),
    (0.003, 0.008, 0.02),
)
DISKS = Theme(
    {"stall and cut off leader": 5, "stall": 2, "crash": 1, "campaign": 1},
    ("write acknowledged",),
    (0.003, 0.006),
    (0.008, 0.02),
    members=(3, 4, 5, 5),
)
SNAPSHOTS = Theme(
    {"lag follower": 4, "compact": 2, "stall": 2, "partition": 2, "membership": 1},
    ("snapshot installed",),
    (0.003, 0.006),
    (0.003, 0.008, 0.02),
    speeds=(1.0, 0.25, 0.1),
    compact=(0, 3, 8),
)
THEMES = (ANY, ANY, ANY, ANY, MEMBERSHIP, MEMBERSHIP, ELECTIONS, DISKS, SNAPSHOTS)


@dataclass(frozen=True)
class Plan:
    """The settings of one seed. Probabilities are per step or per message."""

    members: int
    limits: RaftLimits
    log_kept: int
    """The number of applied entries that log compaction keeps."""
    compact_each: int
    """Compact the log once it has this many applied entries beyond `log_kept`.

    With 0, only a fault compacts it.
    """
    steps: int
    tick: float
    """The probability that a step ticks a member's clock although there is other work."""
    client: float
    """The probability that a step sends a client request."""
    fault: float
    """The probability that a step injects a fault."""
    recover: float
    """The probability that a step restarts a member or heals the network."""
    loss: float
    """The probability that a message is lost."""
    duplicate: float
    """The probability that a message is duplicated."""
    late_duplicate: float
    """The probability that a message is delivered again much later."""
    reorder_window: int
    """How many of the oldest messages the network picks from. With 1, nothing is reordered."""
    save_image: float
    """The probability that a disk transaction also saves a copy of the state machine."""
    sync: float
    """The probability that a disk with pending writes syncs."""
    apply: float
    """The probability that a state machine with pending entries applies them."""
    milestone_fault: float
    """The probability that a milestone, such as an election, triggers a fault."""
    reads: float
    """The fraction of client requests that are reads."""
    faults: tuple[str, ...]
    """The names of the enabled faults. A name is repeated to give it more weight."""
    milestones: tuple[str, ...]
    """The milestones that may trigger a fault."""


def draw(rng: random.Random, steps: int = STEPS) -> Plan:
    """Return a random plan."""
    pick = rng.choice
    theme = pick(THEMES)
    return Plan(
        members=pick(theme.members),
        limits=RaftLimits(
            election_ticks=pick((3, 3, 4, 6)),
            heartbeat_ticks=1,
            bytes_per_message=pick((0, 0, 80, 400, NO_LIMIT)),
            applying_bytes=pick((1, 150, 800, NO_LIMIT)),
            uncommitted_bytes=pick((NO_LIMIT, NO_LIMIT, 1_200)),
            inflight_messages=pick((1, 2, 4, 64)),
            inflight_bytes=pick((NO_LIMIT, NO_LIMIT, 500)),
        ),
        log_kept=pick((0, 1, 5) if theme.compact else (0, 1, 5, 12, 50)),
        compact_each=pick(theme.compact or (0, 0, 5, 20)),
        steps=steps,
        tick=pick((0.01, 0.03, 0.06)),
        client=pick((0.05, 0.1, 0.2)),
        fault=pick(theme.fault),
        recover=pick(theme.recover),
        loss=pick((0.0, 0.0, 0.02, 0.1)),
        duplicate=pick((0.0, 0.02, 0.1)),
        late_duplicate=pick((0.0, 0.0, 0.02, 0.1)),
        reorder_window=pick((1, 1, 4, 30)),
        save_image=pick((0.1, 0.4, 0.9)),
        sync=pick(theme.speeds),
        apply=pick(theme.speeds),
        milestone_fault=pick((0.0, 0.3, 0.7) if theme is ANY else (0.3, 0.7)),
        reads=pick((0.0, 0.3, 0.5)),
        faults=_faults(rng, theme),
        milestones=_milestones(rng, theme),
    )


def _faults(rng: random.Random, theme: Theme) -> tuple[str, ...]:
    """Return the enabled faults, each repeated by its weight (1 outside the theme)."""
    chance = 0.2 if theme.faults else 0.6
    weights = {fault: theme.faults.get(fault) or int(rng.random() < chance) for fault in FAULTS}
    return tuple(fault for fault in FAULTS for _ in range(weights[fault])) or ("crash",)


def _milestones(rng: random.Random, theme: Theme) -> tuple[str, ...]:
    chance = 0.2 if theme.milestones else 0.6
    return tuple(
        milestone
        for milestone in MILESTONES
        if milestone in theme.milestones or rng.random() < chance
    )

"""Run one seed of the "whole" simulation, which has complete control nodes on a virtual clock.

A safety phase injects faults. In the liveness phase all faults are healed, and by its end there
must be one leader, every key must accept a write, and all members must have caught up. The members
then shut down without leaking tasks, and the modules of `tests.sim.checkers` verify the recorded
history.

`Stage` holds the run's shared state: its random settings (`plan`), its virtual clock (`world`), and
the record of applied changes (`agreed`), which collects violations.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterator

import structlog

from holdfast.control.store.commands import ANY, StoreWrite, WriteRejection
from tests.sim.checkers import acknowledged, fence, once, registers, replay, watches
from tests.sim.history import Kind, origin
from tests.sim.report import Report, as_pairs
from tests.sim.streams import Streams
from tests.sim.violations import Checker
from tests.sim.whole import controller
from tests.sim.whole.clients import KEYS, THINGS, Client
from tests.sim.whole.faults import FAULTS_MIN, Faults
from tests.sim.whole.member import Member
from tests.sim.whole.network import Network
from tests.sim.whole.plan import LIVENESS_S, SAFETY_S, draw
from tests.sim.whole.service import Service
from tests.sim.whole.stage import Stage
from tests.sim.whole.watchers import WatchClient
from tests.sim.whole.world import VirtualClock

OPERATIONS_MIN, CHANGES_MIN = 300, 3
"""The fewest operations and leader changes that make a run conclusive."""
CLIENTS = 5
STOP_S = 9.0
"""How long the members have to shut down."""
BEHIND_MAX = 10
"""How many revisions a member may lag while clients write. They write that many in under 1 s."""
WATCH_LAG_MAX_S = 5.0
"""The most that a watch may lag in a healthy cluster. A slow watcher reads one page at a time."""
WRITERS_END_S = SAFETY_S + LIVENESS_S - 2.0
"""When clients and controllers stop writing, so that all members can catch up before the end."""


_kept: list[object] = []
"""All runs of this process, kept so that garbage collection runs no code of a crashed member."""


def run(seed: int) -> Report:
    """Run one seed."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    streams = Streams(seed)
    world = VirtualClock(streams)
    plan = draw(streams["plan"])
    stage = Stage(plan, world, Network(world, Counter(), plan.snapshot_s))
    simulation = Simulation(stage)
    _kept.append(simulation)
    simulation.act()
    violations = as_pairs(stage.agreed.violations)
    violations += [(str(checker), message) for checker, message in simulation.checked()]
    inconclusive = "" if violations else _inconclusive_reason(stage)
    counts = dict(stage.counts)
    return Report(seed, world.trace.digest, violations, counts, inconclusive, world.trace.lines)


def _inconclusive_reason(stage: Stage) -> str:
    """Return why a run did too little to show anything, or "" if it is valid."""
    leader_changes = len(stage.agreed.leaders) - 1
    if stage.history.finished < OPERATIONS_MIN:
        return f"only {stage.history.finished} operations finished"
    if stage.counts["fault"] < FAULTS_MIN:
        return f"only {stage.counts['fault']} faults were injected"
    if leader_changes < CHANGES_MIN:
        return f"leadership changed only {leader_changes} times"
    return ""


class Simulation:
    """One run: its members, clients, watchers and faults."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        voters = tuple(range(1, stage.plan.members + 1))
        self.members = {member_id: Member(stage, member_id, voters) for member_id in voters}
        self.faults = Faults(stage, self.members)
        self._host = stage.world.host("clients")
        service = Service(stage, self.members, self._host)
        self.clients = [Client(stage, service, self.members, -1 - n) for n in range(CLIENTS)]
        # `sweeper` writes every key once after the faults have ended.
        self.sweeper = Client(stage, service, self.members, -1 - CLIENTS)
        self.watchers = [
            WatchClient(stage, self.members, self._host, -2 - CLIENTS - n, resource)
            for n, resource in enumerate((THINGS, THINGS, controller.RESOURCE))
        ]
        self._swept = 0  # how many keys `sweeper` has written since the faults ended
        # The revision that watches must reach: the latest as of WATCH_LAG_MAX_S before the end.
        self._watch_target_revision = 0
        self._leaked_tasks: dict[
            int, list[str]
        ] = {}  # the tasks that each member leaked on shutdown
        self._reached: dict[int, int] = {}  # each member's final revision

    def act(self) -> None:
        """Run all phases, or stop at the first violation."""
        world, violations = self.stage.world, self.stage.agreed.violations
        for member in self.members.values():
            member.start()
        for actor in (*self.clients, *self.watchers):
            world.spawn(self._host, actor.run())
        self.faults.begin()
        end, second = SAFETY_S + LIVENESS_S, 1.0
        while second <= end and not violations:
            world.run(second)
            if second == SAFETY_S:
                self.faults.heal()
                world.spawn(self._host, self._sweep())
            if second == end - WATCH_LAG_MAX_S:
                self._check_caught_up()
                self._watch_target_revision = self.stage.agreed.revision
            if second == WRITERS_END_S:
                self.stage.terminating = True
                for client in self.clients:
                    client.terminating = True
            if second == end - 1.0:
                self._compare_checksums()
            second += 1.0
        if not violations:
            self._record_final_revisions()
            self._check_liveness()
        if not violations:
            self._stop()

    def _check_caught_up(self) -> None:
        """Check that lagging members have caught up while writes continue."""
        newest = self.stage.agreed.revision
        for member_id, member in self._current_members().items():
            revision = member.engine.revision if member.engine and member.ready else 0
            if revision < newest - BEHIND_MAX:
                self.stage.agreed.add_violation(
                    Checker.LIVENESS,
                    f"member {member_id} is at revision {revision} of {newest} while writes "
                    "continue",
                )

    def _compare_checksums(self) -> None:
        """Start the leader's last comparison now, or its timer could append one just at the end."""

        async def compare(member: Member) -> None:
            if member.leads and member.engine and member.engine._components:
                member.engine._components._verify()

        for member in self.members.values():
            if member.host:
                self.stage.world.spawn(member.host, compare(member))

    async def _sweep(self) -> None:
        """Write every key once."""
        for key in KEYS:
            while not await self.sweeper.write([StoreWrite(key, b"", ANY)]):
                pass
            self._swept += 1

    def _check_liveness(self) -> None:
        """Record a violation for each way in which the cluster has not recovered."""
        for message in self._recovery_problems():
            self.stage.agreed.add_violation(
                Checker.LIVENESS, f"{LIVENESS_S} s after the faults ended, {message}"
            )

    def _record_final_revisions(self) -> None:
        self._reached = {
            member_id: member.engine.revision
            for member_id, member in self._current_members().items()
            if member.ready and member.engine
        }

    def _current_members(self) -> dict[int, Member]:
        """Return the group's members according to the most up-to-date member."""
        running = [peer for peer in self.members.values() if peer.ready and peer.engine]
        newest = max(running, key=lambda peer: (peer.applied, peer.id), default=None)
        if newest is None or newest.engine is None:
            return self.members
        return {peer.member.id: self.members[peer.member.id] for peer in newest.engine.members()}

    def _recovery_problems(self) -> Iterator[str]:
        """Yield a message for each way in which the cluster has not recovered."""
        group = self._current_members()
        leaders = [member.id for member in group.values() if member.leads]
        if len(leaders) != 1:
            yield f"there is not exactly one leader: {leaders}"
        if self._swept < len(KEYS):
            yield f"only {self._swept} of {len(KEYS)} keys accepted a write"
        positions = {}
        for member_id, member in group.items():
            if not member.ready or not member.engine or not member.engine._components:
                yield f"member {member_id} is not running"
                continue
            store = member.engine._components.store
            position = store.state.position
            positions[member_id] = (store.log.applied, position.revision, position.checksum)
            if store.log.conf.voters_outgoing:
                yield f"member {member_id} is in a joint configuration"
        if len({*positions.values()}) > 1:
            yield f"members are at different (index, revision, checksum): {positions}"
        for watcher in self.watchers:
            if watcher.reached < self._watch_target_revision:
                yield f"a watch is at revision {watcher.reached}, over {WATCH_LAG_MAX_S} s behind"

    def _stop(self) -> None:
        """Shut all members down gracefully, and check that no task is left."""
        for actor in (*self.clients, *self.watchers, self.sweeper):
            actor.terminating = True
        for member_id, member in self.members.items():
            if not member.ready:
                continue  # removed, or never admitted
            assert member.host
            self.stage.world.spawn(member.host, self._shut_down(member_id, member))
        self.stage.world.run(self.stage.world.now + STOP_S)
        for member_id, member in self.members.items():
            if not member.ready:
                continue
            leaked = self._leaked_tasks.get(member_id)
            if leaked != []:
                problem = (
                    "does not stop" if leaked is None else f"leaves {', '.join(leaked)} running"
                )
                self.stage.agreed.add_violation(Checker.LIVENESS, f"member {member_id} {problem}")

    async def _shut_down(self, member_id: int, member: Member) -> None:
        self._leaked_tasks[member_id] = await member.shut_down()

    def checked(self) -> Iterator[tuple[Checker, str]]:
        """Run the history checkers and yield their violations."""
        history, agreed = self.stage.history, self.stage.agreed
        applied = [agreed.applied[revision] for revision in sorted(agreed.applied)]
        history.changes = [entry.change for entry in applied]
        history.terms = {entry.change.revision: entry.term for entry in applied}
        checks = (
            (Checker.REPLAY, replay.check(history)),
            (Checker.LINEARIZABILITY, registers.check(history)),
            (Checker.ACKNOWLEDGED, acknowledged.check(history, self._reached)),
            (Checker.ONCE, once.check(history)),
            (Checker.FENCE, fence.check(history, controller.RESOURCE, controller.COPIES)),
            (Checker.WATCHES, watches.check(history)),
        )
        for checker, messages in checks:
            for message in messages:
                yield checker, message
        self._count_outcomes()
        self.stage.counts["operation finished"] = history.finished
        self.stage.counts["watch response received"] = sum(
            len(entry.pages) for entry in history.watches
        )

    def _count_outcomes(self) -> None:
        """Count the outcomes of writes without a response, and of commits from old terms."""
        history, counts = self.stage.history, self.stage.counts
        written = {origin(change.value) for change in history.changes if change.value is not None}
        for operation in history.operations:
            if operation.kind == Kind.WRITE and not operation.known and not operation.failed:
                happened = operation.number in written
                counts[
                    "indeterminate write applied" if happened else "indeterminate write not applied"
                ] += 1
            elif operation.result and any(
                o.rejection == WriteRejection.TERM for o in operation.result.outcomes
            ):
                counts["stale-term commit rejected"] += 1

"""Takes a stack through its life under one engine, and notes facts that do not depend on chance.

Which of two equal nodes gets a pod is chance, and so is a task's ID. How many pods the nodes have
is not, and neither is the form of the ID.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

from tests.support import waiting
from tests.swarm import stacks
from tests.swarm.engines import LOST_NODE, StackEngine
from tests.swarm.probes import ProbedContainer
from tests.swarm.stacks import DELAY_S, NODES, WINDOW_S, DrawnStack, StackService

FACTS_VERSION = 1
"""Raise it when a change here makes the cached facts of Swarm outdated."""
SETTLE_S = 240.0
NAMES_S = 120.0
"""How long the names of a stack may take to lead to its present pods."""
SLACK_S = 1.0
"""How much sooner than its engine the probe may see a container start."""
Facts = dict[str, str]
_Fact = tuple[str, object]


def record(engine: StackEngine, stack: DrawnStack) -> Facts:
    """Deploy, update, roll back and crash a stack, and return the facts by "SERVICE: SUBJECT"."""
    run = _StackRun(engine, stack)
    try:
        return {subject: str(value) for subject, value in run.facts()}
    finally:
        engine.remove(stack)


def replacement_s(engine: StackEngine) -> float:
    """Return the time from the loss of a node until its replica runs on another."""
    stack = stacks.spread_everywhere()
    run, (service,) = _StackRun(engine, stack), stack.services
    try:
        engine.deploy(stack, 1)
        run.settle([service], 1)
        assert {each.node for each in run.running(service)} == NODES.keys()
        with engine.cut_off():
            lost_at = time.monotonic()

            def elsewhere() -> list[ProbedContainer]:
                return [each for each in run.running(service) if each.node != LOST_NODE]

            waiting.until(lambda: len(elsewhere()) == service.pods, "it is replaced", SETTLE_S)
            return elsewhere()[-1].started_at - lost_at
    finally:
        engine.remove(stack)


class _StackRun:
    def __init__(self, engine: StackEngine, stack: DrawnStack) -> None:
        self._engine, self._stack = engine, stack

    def running(self, service: StackService) -> list[ProbedContainer]:
        return self._engine.server.running(self._stack.name, service.name)

    def settle(self, services: Sequence[StackService], version: int) -> None:
        def is_settled() -> bool:
            return all(
                [each.version for each in self.running(service)] == [version] * service.pods
                for service in services
            )

        waiting.until(is_settled, f"{self._stack.name} runs version {version}", SETTLE_S)

    def facts(self) -> Iterator[_Fact]:
        engine, stack = self._engine, self._stack
        updated = [each for each in stack.services if not each.exit_codes]
        engine.deploy(stack, 1)
        self.settle(stack.services, 1)
        for service in stack.services:
            yield from _about(service, "at first", _placement(service, self.running(service)))
            yield from _about(service, "at first", _templates(service, self.running(service)))
            yield from _about(service, "at first", self._names(service))
        yield from self._change(updated, "update", 2, lambda: engine.deploy(stack, 2))
        if any("rollback_config" in each.deploy for each in updated):
            names = [each.name for each in updated]
            yield from self._change(updated, "rollback", 1, lambda: engine.roll_back(stack, names))
        for service in stack.services:
            yield from _about(service, "restarts", self._restarts(service))

    def _change(
        self, services: Sequence[StackService], step: str, version: int, act: Callable[[], None]
    ) -> Iterator[_Fact]:
        before = {each.name: self.running(each) for each in services}
        act()
        self.settle(services, version)
        for service in services:
            old, new = before[service.name], self.running(service)
            if (settings := service.deploy.get(f"{step}_config")) is not None:
                yield from _about(service, step, _order(settings, old, new))
            yield from _about(service, step, _templates(service, new))
            yield from _about(service, step, self._names(service))
            yield from _about(service, step, _limits(service, new))

    def _names(self, service: StackService) -> Iterator[_Fact]:
        """Yield what the names of a service lead to, for a container of another one."""
        asker = self.running(next(each for each in self._stack.services if each.exit_codes))[0]
        pods, deadline = self.running(service), time.monotonic() + NAMES_S
        own = (service.name, f"{self._stack.name}_{service.name}")
        wanted = {name: pods for each in own for name in (each, f"tasks.{each}")}
        if "hostname" in service.keys:
            wanted |= {each.hostname: [each] for each in pods}
        for name, meant in sorted(wanted.items()):
            while (found := _resolve(asker, name, meant)) in ("nothing", "other addresses"):
                if time.monotonic() > deadline:
                    break
                time.sleep(1)
            yield f"the name {name}", found

    def _restarts(self, service: StackService) -> Iterator[_Fact]:
        policy = service.deploy.get("restart_policy", {})
        for number, code in enumerate(service.exit_codes, 1):
            (container,) = self.running(service)
            if number > 1 and policy.get("window") == f"{WINDOW_S}s":
                time.sleep(WINDOW_S + 2 * SLACK_S)
            exited_at = time.monotonic()
            container.send(f"exit {code}")
            if not (new := self._successors(service, container)):
                yield f"exit {number}, with {code}", "stays stopped"
                return
            has_waited = new[0].started_at - exited_at >= int(policy["delay"].removesuffix("s"))
            yield f"exit {number}, with {code}", "restarts" if has_waited else "restarts early"
            time.sleep(2 * SLACK_S)  # Swarm counts a task that ends while it starts as failed.

    def _successors(self, service: StackService, ended: ProbedContainer) -> list[ProbedContainer]:
        """Wait until a service runs again, or its engine says that it will not."""

        def found() -> list[ProbedContainer]:
            return [each for each in self.running(service) if each is not ended]

        def is_decided() -> bool:
            return bool(found()) or self._engine.has_given_up(self._stack, service.name)

        waiting.until(is_decided, f"{service.name} restarts or stays stopped", SETTLE_S, poll_s=2)
        return found()


def _about(service: StackService, step: str, facts: Iterator[_Fact]) -> Iterator[_Fact]:
    return ((f"{service.name}, {step}: {subject}", value) for subject, value in facts)


def _placement(service: StackService, pods: Sequence[ProbedContainer]) -> Iterator[_Fact]:
    counts = Counter(each.node for each in pods)
    if "preferences" in service.deploy["placement"]:
        yield "pods by zone", sorted(Counter(NODES[each.node]["zone"] for each in pods).items())
    elif service.pods >= service.nodes:
        yield "nodes", sorted(counts)
    yield "pods of each node", sorted(counts.values())


def _limits(service: StackService, pods: Sequence[ProbedContainer]) -> Iterator[_Fact]:
    """After an update, the spread depends on the order of the replacements. The limits do not."""
    counts = Counter(each.node for each in pods)
    if (
        limit := 1
        if service.is_global
        else service.deploy["placement"].get("max_replicas_per_node")
    ):
        yield "keeps its limit", max(counts.values()) <= limit
    if service.is_global or service.nodes == 1:
        yield "nodes", sorted(counts)


def _templates(service: StackService, pods: Sequence[ProbedContainer]) -> Iterator[_Fact]:
    def general(text: str, container: ProbedContainer) -> str:
        return re.sub(r"\b[a-z0-9]{25}\b", "ID", text.replace(container.node, "NODE"))

    yield "variables", sorted(general(each.drawn, each) for each in pods)
    if "hostname" in service.keys:
        yield "host names", sorted(each.hostname for each in pods)
    if "volumes" in service.keys:
        owners = [(each.owner, each.ask("cat /data/owners")) for each in pods]
        yield "writers of each volume", sorted((own, sorted({*lines})) for own, lines in owners)
        yield (
            "keeps its data",
            len({len(lines) for _, lines in owners}) == 1
            and (pods[0].version == 1 or len(owners[0][1]) > 1),
        )


def _resolve(asker: ProbedContainer, name: str, meant: Sequence[ProbedContainer]) -> str:
    """Busybox's nslookup does not search for a name with a dot, as the C library does."""
    search = "$(awk '/^search/ {print $2}' /etc/resolv.conf)"
    lines = asker.ask(f"nslookup -type=a {name}.{search} || nslookup -type=a {name}.")
    found = {match[1] for line in lines if (match := re.fullmatch(r"Address: ([0-9.]+)", line))}
    if found == (addresses := {each.address for each in meant}):
        return "its pods"
    is_of_service = not name.startswith("tasks.") and name != meant[0].hostname
    is_virtual = is_of_service and len(found) == 1 and found.isdisjoint(addresses)
    return "one address of its own" if is_virtual else "other addresses" if found else "nothing"


def _order(
    settings: dict[str, object], old: Sequence[ProbedContainer], new: Sequence[ProbedContainer]
) -> Iterator[_Fact]:
    starts = sorted(each.started_at for each in new)
    stops = sorted(each.stopping_at or 0.0 for each in old)
    ends = sorted(each.ended_at or 0.0 for each in old)
    parallelism = min(int(str(settings.get("parallelism", 1))) or len(new), len(new))
    stops_first = all(end <= start for end, start in zip(ends, starts, strict=True))
    starts_first = all(start <= stop for start, stop in zip(starts, stops, strict=True))
    yield "order", "stop-first" if stops_first else "start-first" if starts_first else "neither"
    begun, completed = (stops, starts) if stops_first else (starts, stops)
    later = [*zip(begun[parallelism:], completed, starts, strict=False)]
    yield "keeps to its parallelism", all(at >= done - SLACK_S / 4 for at, done, _ in later)
    if stops_first:
        yield "stops at once", sum(stop < starts[0] for stop in stops)
    if "delay" in settings:
        yield "keeps its delay", all(at >= start + DELAY_S - SLACK_S for at, _, start in later)

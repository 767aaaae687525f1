"""Which pods of lower priority should leave which node, so that a pod fits there.

The lowest priorities that suffice are looked at first, and of their nodes those that lack least.
There every pod of lower priority is thought away, and as many as possible are spared again, the
important ones first. Of the nodes the one is taken that costs least, as Kubernetes' plugin weighs
it: no more than disruption budgets allow if that is possible, then the least important victims,
few of them, started lately. Pure module.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from holdfast.control.scheduler.ranking import Ranking
    from holdfast.control.scheduler.shapes import Shape
    from holdfast.control.scheduler.table import NodeTable, PodKey
    from holdfast.control.scheduler.terms import Marks

LOOKS_MORE = 16
"""Nodes judged besides one for each pod that wants room."""
LOOKS_MINDING = 4
"""Nodes judged for a pod to which others matter: each costs some passes over all nodes."""
EVERY = 1 << 31
"""Added to each priority, so that a victim more always weighs more, as there."""

Budget = tuple[str, str]
"""Namespace and name."""


class Resident(NamedTuple):
    """A pod that may be made to leave its node. since: Unix seconds of its start. budgets: it is
    under, unless its end costs them nothing. leaving: it is ending anyway."""

    since: float = 0.0
    budgets: tuple[Budget, ...] = ()
    leaving: bool = False


Known = Callable[["PodKey"], Resident | None]
"""Of a pod that is held on a node; None = it cannot be made to leave just now."""


class Victim(NamedTuple):
    """over: its end is more than a budget allows."""

    pod: PodKey
    who: Resident
    over: bool = False


class Room(NamedTuple):
    """victims: when they have left the node, the pod fits."""

    node: str
    victims: tuple[Victim, ...]


class _Guest(NamedTuple):
    """A pod of lower priority on the node that is judged."""

    pod: PodKey
    who: Resident
    shape: Shape


Cost = tuple[int, int, int, int, float]


def find(
    table: NodeTable,
    ranking: Ranking,
    marks: Marks | None,
    wanted: int,
    known: Known,
    allowed: dict[Budget, int],
    hints: Iterable[int] = (),
) -> list[Room]:
    """Rooms for at most so many pods of the ranking's shape, each on another node. marks: as for
    `Ranking.best`; then it is one room at most. allowed: how many pods each budget lets go that
    `known` has named; what the rooms take is taken off. hints: slots looked at in any case."""
    judge = _Judge(table, ranking, marks, known, allowed)
    levels = table.levels.below(ranking.shape.priority)
    for level in levels:
        heap = []
        for slot in _shortlist(judge, level, wanted, hints):
            room = judge.room(slot)
            if room is not None:
                heap.append((_cost(table, room), slot, room))
        heapq.heapify(heap)
        over = heap[0][0][0] if heap else 1
        if not over or (heap and level == levels[-1]):  # more important pods may be under no budget
            return list(_hand_out(judge, heap, 1 if marks is not None else wanted))
    return []


def _hand_out(judge: _Judge, heap: list[tuple[Cost, int, Room]], wanted: int) -> Iterator[Room]:
    """The cheapest first. What one room takes from a budget, the next cannot."""
    spent: set[Budget] = set()
    while heap and wanted:
        cost, slot, room = heapq.heappop(heap)
        budgets = {each for victim in room.victims for each in victim.who.budgets}
        if not budgets.isdisjoint(spent):
            again = judge.room(slot)
            if again is None:
                continue
            dearer = _cost(judge.table, again)
            if dearer > cost:
                heapq.heappush(heap, (dearer, slot, again))
                continue
            room = again
        for victim in room.victims:
            for budget in victim.who.budgets:
                judge.allowed[budget] -= 1
                spent.add(budget)
        wanted -= 1
        yield room


def _shortlist(judge: _Judge, level: int, wanted: int, hints: Iterable[int]) -> list[int]:
    """The nodes that lack least, of those where pods up to a level hold enough."""
    table, ranking, marks = judge.table, judge.ranking, judge.marks
    rows, slots = table.free.shape
    able = ranking.bearable(marks)
    held = table.levels.held_up_to(level, rows, slots)
    lacks = np.zeros(slots)
    for resource, amount in ranking.shape.requests.items():
        row = table.rows.get(resource)
        if row is None:
            return []
        able &= table.free[row] + held[row] >= amount
        short = np.maximum(amount - table.free[row], 0)
        lacks += short / np.maximum(table.offered[row], 1)
    found = np.flatnonzero(able)
    most = LOOKS_MINDING if marks is not None else wanted + LOOKS_MORE
    if len(found) > most:
        found = found[np.argpartition(lacks[found], most)[:most]]
    hinted = [slot for slot in hints if able[slot]]
    return list(dict.fromkeys([*hinted, *map(int, found)]))


class _Judge(NamedTuple):
    """Says who must leave a node."""

    table: NodeTable
    ranking: Ranking
    marks: Marks | None
    known: Known
    allowed: dict[Budget, int]

    def room(self, slot: int) -> Room | None:
        """None when it does not help that all of lower priority leave."""
        table, shape = self.table, self.ranking.shape
        node = table.nodes[slot]
        assert node is not None
        name = node.metadata.name
        guests = [
            _Guest(pod, who, held)
            for pod, held in table.on(name).items()
            if held.priority < shape.priority and (who := self.known(pod)) is not None
        ]
        guests.sort(key=lambda guest: (-guest.shape.priority, guest.who.since))
        over = _over(guests, self.allowed)
        # Spared first are those that no budget lets go, last those that go anyway.
        guests.sort(key=lambda guest: (guest.who.leaving, guest.pod not in over))
        if self.marks is None:
            going = _by_amounts(table, shape, slot, guests)
        else:
            going = _by_trying(table, self.ranking, self.marks, slot, guests)
        if going is None:
            return None
        return Room(name, tuple(Victim(each.pod, each.who, each.pod in over) for each in going))


def _over(guests: list[_Guest], left: Mapping[Budget, int]) -> set[PodKey]:
    """Those whom budgets would keep if all of them left, the important first."""
    found: set[PodKey] = set()
    spent: dict[Budget, int] = {}
    for guest in guests:
        if guest.who.leaving:
            continue
        for budget in guest.who.budgets:
            spent[budget] = spent.get(budget, 0) + 1
            if spent[budget] > left[budget]:
                found.add(guest.pod)
    return found


def _by_amounts(
    table: NodeTable, shape: Shape, slot: int, guests: list[_Guest]
) -> list[_Guest] | None:
    """Who must leave, where only resources and ports count."""
    spare = {}
    for resource, amount in shape.requests.items():
        free = int(table.free[table.rows[resource], slot])
        spare[resource] = free - amount + sum(g.shape.requests.get(resource, 0) for g in guests)
        if spare[resource] < 0:
            return None
    clashing = set()
    if shape.ports:
        clashing = {
            pod
            for pod, taken in table.ports.get(slot, {}).items()
            if any(port.clashes(other) for port in shape.ports for other in taken)
        }
        if not clashing <= {guest.pod for guest in guests}:
            return None
    going = []
    for guest in guests:
        needs = guest.shape.requests
        if guest.pod in clashing or any(needs.get(each, 0) > rest for each, rest in spare.items()):
            going.append(guest)
        else:
            for resource in spare:
                spare[resource] -= needs.get(resource, 0)
    return going


def _by_trying(
    table: NodeTable, ranking: Ranking, marks: Marks, slot: int, guests: list[_Guest]
) -> list[_Guest] | None:
    """Who must leave, where other pods matter: the table is asked without them, and is as before
    at the end."""
    node = table.node_of(guests[0].pod) if guests else ""
    marked = [(guest, table.marks_of(guest.pod)) for guest in guests]
    for guest in guests:
        table.forget(guest.pod)
    going = []
    try:
        if not ranking.takes(slot, marks):
            return None
        for guest, its in marked:
            table.assume(guest.pod, node, guest.shape, its)
            if not ranking.takes(slot, marks):
                table.forget(guest.pod)
                going.append(guest)
    finally:
        for guest, its in marked:
            table.assume(guest.pod, node, guest.shape, its)
    return going


def _cost(table: NodeTable, room: Room) -> Cost:
    """Less is better."""
    ended = [victim for victim in room.victims if not victim.who.leaving]
    if not ended:
        return 0, -EVERY, 0, 0, 0.0
    held = table.on(room.node)
    priorities = [held[victim.pod].priority for victim in ended]
    highest = max(priorities)
    first = min(v.who.since for v, p in zip(ended, priorities, strict=True) if p == highest)
    over = sum(victim.over for victim in ended)
    return over, highest, sum(p + EVERY for p in priorities), len(ended), -first

"""Turn a seed into a sequence of steps, and shrink a sequence that fails.

An operation, such as a bad release, has one or more variants, such as one that crashes and one that
hangs. Every variant can run in every state, so any part of a plan is a plan too.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

TEAMS = ("red", "blue")
SEEDS_PER_YEAR = 3
"""Seeds 1 to 3 together cover every pair of operations, and 4 to 6 cover them in reverse order."""


class YearStep(NamedTuple):
    """One variant of an operation, performed by or for one team."""

    team: str
    operation: str
    variant: str

    def __str__(self) -> str:
        return ":".join(self)


def steps_of(seed: int, variants: Mapping[str, Iterable[str]]) -> list[YearStep]:
    """Return a seed's steps. `variants` has the names of each operation's variants."""
    year, part = divmod(seed - 1, SEEDS_PER_YEAR)
    circuit = _circuit(sorted(variants), random.Random(year // 2))
    if year % 2:
        circuit.reverse()
    chosen = _with_variants(circuit, variants, random.Random(year))
    # Each team gets a stretch of the circuit. Stretches overlap by one step, so no pair is cut.
    count = SEEDS_PER_YEAR * len(TEAMS)
    bounds = [index * (len(circuit) - 1) // count for index in range(count + 1)]
    return [
        YearStep(team, *choice)
        for index, team in enumerate(TEAMS, part * len(TEAMS))
        for choice in chosen[bounds[index] : bounds[index + 1] + 1]
    ]


def alternating_steps(
    seed: int, few: Iterable[str], variants: Mapping[str, Iterable[str]]
) -> list[YearStep]:
    """Return steps that alternate between a few slow operations and all the others.

    With three of the few, seeds 1 to 3 together put each directly after each of the others.
    """
    year, part = divmod(seed - 1, SEEDS_PER_YEAR)
    slow = sorted(few)
    others = sorted(variants.keys() - slow)
    random.Random(year).shuffle(others)
    pairs = ((name, slow[index % len(slow)]) for index, name in enumerate(others, part))
    chosen = _with_variants(itertools.chain(*pairs), variants, random.Random(seed))
    return [YearStep(TEAMS[seed % len(TEAMS)], *choice) for choice in chosen]


def _with_variants(
    operations: Iterable[str], variants: Mapping[str, Iterable[str]], generator: random.Random
) -> list[tuple[str, str]]:
    rotations = {}
    for operation in sorted(variants):
        names = sorted(variants[operation])
        generator.shuffle(names)
        rotations[operation] = itertools.cycle(names)
    return [(operation, next(rotations[operation])) for operation in operations]


def _circuit(operations: Sequence[str], generator: random.Random) -> list[str]:
    """Return a random sequence in which any two operations are neighbors at least once.

    The operations stand in a circle, where each has an edge to itself and to the half that follows
    it. The sequence is an Euler circuit of those edges, found with Hierholzer's algorithm.
    """
    circle = generator.sample(operations, len(operations))
    reach = len(circle) // 2 + 1
    unused = {
        name: generator.sample((2 * circle)[index : index + reach], reach)
        for index, name in enumerate(circle)
    }
    path, circuit = [generator.choice(operations)], []
    while path:
        if unused[path[-1]]:
            path.append(unused[path[-1]].pop())
        else:
            circuit.append(path.pop())
    return circuit


def pairs_of(steps: Sequence[YearStep]) -> set[tuple[str, str]]:
    """Return the pairs of operations that one team performs directly after each other."""
    return {(a.operation, b.operation) for a, b in itertools.pairwise(steps) if a.team == b.team}


def shrink(
    steps: Sequence[YearStep], fails: Callable[[Sequence[YearStep]], bool]
) -> list[YearStep]:
    """Return a failing part of `steps` from which no single step can be removed.

    `steps` must fail at its last step. A trial takes minutes, so none is repeated, and the short
    endings come first, because most faults need only the last one or two steps.
    """
    *before, last = steps
    results: dict[tuple[YearStep, ...], bool] = {}

    def still_fails(candidate: Sequence[YearStep]) -> bool:
        trial = (*candidate, last)
        if trial not in results:
            results[trial] = fails(trial)
        return results[trial]

    length = 0
    while length < len(before) and not still_fails(before[len(before) - length :]):
        length = 2 * length + 1
    before = before[max(len(before) - length, 0) :]
    size = (len(before) + 1) // 2
    while size:
        candidates = (before[:at] + before[at + size :] for at in range(0, len(before), size))
        shorter = next(filter(still_fails, candidates), None)
        if shorter is None:
            size //= 2
        else:
            before = shorter
    return [*before, last]

"""Start a project, start it again unchanged, change one of its services, and remove it."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator

from bench.everyday.lab import Lab
from bench.everyday.table import Row, Sample

UP = Row("up", "docker compose up --wait", 0.75)
UNCHANGED = Row("unchanged", "docker compose up --wait", 1)
CHANGED = Row("changed", "docker compose up --wait", 1)
DOWN = Row("down", "docker compose down --volumes", 1)
ROWS = (UP, UNCHANGED, CHANGED, DOWN)
CHANGES_PER_ROUND = 2


def measure(lab: Lab, wanted: Collection[Row]) -> Iterator[Sample]:
    """Take a new project through its life in each round."""
    rng = random.Random(lab.seed)
    lab.make_room()
    for number in range(lab.rounds):
        project = lab.draw(f"round{number}")
        yield Sample(UP, *lab.compose(project, "up", "--wait"))
        if UNCHANGED in wanted:
            yield Sample(UNCHANGED, *lab.compose(project, "up", "--wait"))
        for _ in range(CHANGES_PER_ROUND if CHANGED in wanted else 0):
            rng.choice(project.stateless).version += 1
            yield Sample(CHANGED, *lab.compose(project, "up", "--wait"))
        yield Sample(DOWN, *lab.down(project))

"""Run generated stacks under Docker Swarm and under Holdfast, each on three nodes, and compare.

A seed draws a stack (stacks.py), whose containers report to the suite (probes.py). It is deployed,
updated, rolled back and crashed (runs.py). Swarm runs first, and its facts are cached. Holdfast
must arrive at the same facts, apart from those in differences.py. Last, each loses a node. It needs
root.
"""

# ruff: noqa: T201

from __future__ import annotations

import argparse
import hashlib
import json
import os
import random
import sys
import traceback
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.clients import go_builds
from tests.support import seed_ranges
from tests.swarm import differences, engines, probes, runs, stacks
from tests.swarm.engines import StackEngine
from tests.swarm.runs import Facts
from tests.swarm.stacks import DrawnStack


def _cache_path(stack: DrawnStack) -> Path:
    inputs = f"{runs.FACTS_VERSION} {stack} {stack.document(1)}".encode() + probes.archive()
    (folder := go_builds.cache_path("swarm-facts")).mkdir(parents=True, exist_ok=True)
    return folder / f"{stack.name}-{hashlib.sha256(inputs).hexdigest()[:16]}.json"


def _attempt(engine: StackEngine, stack: DrawnStack) -> Facts | None:
    try:
        return runs.record(engine, stack)
    except Exception:
        print(f"{stack.name} breaks off: {traceback.format_exc(-3)}", flush=True)
        return None


def _record_swarm(drawn: Sequence[DrawnStack], options: argparse.Namespace) -> None:
    """Put what the cache lacks into it."""
    missing = [each for each in drawn if options.fresh or not _cache_path(each).exists()]
    lost = _cache_path(stacks.spread_everywhere())
    if not missing and lost.exists():
        return
    with engines.swarm() as engine, ThreadPoolExecutor(options.jobs) as pool:
        for stack, facts in zip(missing, pool.map(partial(_attempt, engine), missing), strict=True):
            if facts is not None:
                _cache_path(stack).write_text(json.dumps(facts, indent=0))
                print(f"{stack.name} is recorded", flush=True)
        if options.fresh or not lost.exists():
            lost.write_text(json.dumps(runs.replacement_s(engine)))


def _compare(engine: StackEngine, stack: DrawnStack) -> tuple[int, set[str]] | None:
    """Return the number of facts and the listed differences, or None unless the two agree."""
    if not _cache_path(stack).exists() or (ours := _attempt(engine, stack)) is None:
        return None
    theirs: Facts = json.loads(_cache_path(stack).read_text())
    listed, lines = set(), []
    for subject in (each for each in theirs | ours if theirs.get(each) != ours.get(each)):
        values = theirs.get(subject), ours.get(subject)
        if difference := differences.explain(stack, subject, *values):
            listed.add(difference)
        else:
            lines.append(f"\n  {subject}: Swarm has {values[0]}, Holdfast has {values[1]}")
    print(f"{stack.name} {'differs' if lines else 'agrees'}{''.join(lines)}\n", end="", flush=True)
    return None if lines else (len(theirs), listed)


def _run(drawn: Sequence[DrawnStack], options: argparse.Namespace) -> int:
    # Each container takes a dozen short Go programs, which spend a third of their time collecting.
    os.environ["GOGC"] = "800"
    _record_swarm(drawn, options)
    if options.record:
        return int(not all(_cache_path(each).exists() for each in drawn))
    with engines.holdfast() as engine, ThreadPoolExecutor(options.jobs) as pool:
        agreed = [*filter(None, pool.map(partial(_compare, engine), drawn))]
        ours_s = runs.replacement_s(engine)
    theirs_s = json.loads(_cache_path(stacks.spread_everywhere()).read_text())
    for difference, count in Counter(d for _, listed in agreed for d in listed).most_common():
        print(f"listed, in {count} stacks: {difference}")
    print(
        f"from a lost node to its replaced replica: Swarm {theirs_s:.1f} s, Holdfast {ours_s:.1f} s"
    )
    facts = sum(count for count, _ in agreed)
    print(f"{len(agreed)} of {len(drawn)} stacks agree with Swarm; {facts} facts compared")
    return int(len(agreed) < len(drawn))


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser("python -m tests.swarm", description=__doc__)
    parser.add_argument("--seeds", type=seed_ranges.parse, default="1..20", help="as in 1..5,9")
    parser.add_argument("--sample", type=int, help="run only this many of the seeds")
    parser.add_argument("--seed", type=int, default=0, help="decides which seeds the sample has")
    parser.add_argument("--jobs", type=int, default=4, help="stacks that run at a time")
    parser.add_argument("--show", action="store_true", help="only print the stacks")
    parser.add_argument("--record", action="store_true", help="only cache Swarm's facts")
    parser.add_argument("--fresh", action="store_true", help="replace Swarm's cached facts")
    options = parser.parse_args()
    seeds = options.seeds
    if options.sample:
        seeds = random.Random(options.seed).sample(seeds, min(options.sample, len(seeds)))
    drawn = [*map(stacks.draw, seeds)]
    if not options.show:
        return _run(drawn, options)
    for stack in drawn:
        print(f"{stack.name}\n{stack.document(1)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

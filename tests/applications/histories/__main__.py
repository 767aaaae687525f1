"""Run generated histories, print the violations and the counts, and exit with 1 after one."""

# ruff: noqa: T201

from __future__ import annotations

import argparse
import asyncio
import gc
import multiprocessing
import os
import pickle
import sys
import traceback
from collections import Counter
from collections.abc import Coroutine
from itertools import groupby

from tests.applications.histories.histories import FAMILY, History

_Results = tuple[Counter[str], dict[int, str]]
"""How often each thing has happened, and the violations by seed."""


def _violation(work: Coroutine[None, None, None]) -> str:
    try:
        asyncio.run(work)
    except AssertionError as error:
        return str(error) or traceback.format_exc(-1)
    except Exception:
        return traceback.format_exc(-2)
    return ""


def _end_in_child(history: History, seed: int) -> tuple[Counter[str], str]:
    """Run a seed's last round in a copy of this process."""
    read_end, write_end = os.pipe()
    if not (child := os.fork()):
        try:
            history.counts.clear()
            violation = _violation(history.end(seed))
            os.write(write_end, pickle.dumps((history.counts, violation)))
        finally:
            os._exit(0)
    os.close(write_end)
    with os.fdopen(read_end, "rb") as pipe:
        data = pipe.read()
    os.waitpid(child, 0)
    return pickle.loads(data)


def _run_family(seeds: list[int]) -> _Results:
    gc.collect()
    history = History(seeds[0] // FAMILY)
    if violation := _violation(history.begin()):
        return Counter(), dict.fromkeys(seeds, violation)
    ends = {seed: _end_in_child(history, seed) for seed in seeds[:-1]}
    # The last one runs here, so that later children need not import and compile what it uses.
    ends[seeds[-1]] = history.counts, _violation(history.end(seeds[-1]))
    counts = sum((found for found, _ in ends.values()), Counter[str]())
    return counts, {seed: violation for seed, (_, violation) in ends.items() if violation}


def _run(seeds: range, workers: int, until: str) -> int:
    # A history leaves little garbage, and one collection between two costs less than many in them.
    gc.freeze()
    gc.disable()
    families = [[*members] for _, members in groupby(seeds, lambda seed: seed // FAMILY)]
    counts, failures = Counter[str](), 0
    with multiprocessing.get_context("fork").Pool(workers) as pool:
        for found, violations in pool.imap(_run_family, families):
            counts, failures = counts + found, failures + len(violations)
            for text, seed in {text: seed for seed, text in violations.items()}.items():
                print(f"seed {seed}: {text[:500]}", flush=True)
                if until and until in text:
                    return 1
    print(*(f"{event}: {count}" for event, count in sorted(counts.items())), sep=", ")
    print(f"{len(seeds) - failures} of {len(seeds)} seeds pass")
    return 1 if failures else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", default="0..199", metavar="A..B")
    parser.add_argument("--workers", type=int, default=len(os.sched_getaffinity(0)))
    parser.add_argument("--trace", action="store_true", help="print the commands and results")
    parser.add_argument("--until", default="", metavar="TEXT", help="stop at such a violation")
    options = parser.parse_args()
    first, _, last = options.seeds.partition("..")
    seeds = range(int(first), int(last or first) + 1)
    if not options.trace:
        return _run(seeds, options.workers, options.until)
    for seed in seeds:
        history = History(seed // FAMILY, print)
        asyncio.run(history.begin())
        asyncio.run(history.end(seed))
    return 0


sys.exit(main())

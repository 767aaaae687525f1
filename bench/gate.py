"""Fail if an operation takes more instructions than in a commit: `python -m bench.gate COMMIT`.

The release gate runs this against the last release. It needs root and valgrind.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from bench import against, instructions
from bench.results import Measurement
from holdfast.system.packages import installed_programs

NOISE = 0.01
"""The share by which two counts of the same code may differ. bench/README.md has measurements."""


def changes(theirs: Iterable[Measurement], ours: Iterable[Measurement]) -> dict[str, float]:
    """Return the share by which each median has risen, for the operations that both trees have."""
    before, after = _medians(theirs), _medians(ours)
    return {name: count / before[name] - 1 for name, count in after.items() if name in before}


def _medians(measurements: Iterable[Measurement]) -> dict[str, float]:
    counts: dict[str, list[float]] = {}
    for name, count, _ in measurements:
        if count > 0:  # Otherwise callgrind was not counting.
            counts.setdefault(name.removeprefix("instructions."), []).append(count)
    return {name: statistics.median(values) for name, values in counts.items()}


def failures(shares: Mapping[str, float], parts: Iterable[str] = instructions.PARTS) -> list[str]:
    """Return a sentence for each operation that has risen beyond its noise, or has no count."""
    sentences = []
    for name in parts:
        if name not in shares:
            sentences.append(f"{name} was not counted in both trees")
        elif shares[name] > NOISE:
            sentences.append(f"{name} rose by {shares[name]:.2%}, and its limit is {NOISE:.1%}")
    return sentences


def summary(shares: Mapping[str, float]) -> str:
    """Return the line for the page of test results."""
    return ", ".join(
        f"{name} {abs(share) * 100:.1f} % {'more' if share > 0 else 'fewer'}"
        for name, share in shares.items()
    )


def main() -> int:
    """Return 1 if a count has risen or a benchmark has failed, and otherwise 0."""
    parser = argparse.ArgumentParser("python -m bench.gate", description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=1, metavar="N", help="runs in each tree")
    parser.add_argument("--only", nargs="+", choices=instructions.PARTS, default=instructions.PARTS)
    options = parser.parse_args()
    arguments = [f"--only={part}" for part in options.only]
    # Both trees must run the same HAProxy, and only this one's environment has the included copy.
    haproxy = Path(installed_programs.find_haproxy())
    os.environ["PATH"] = os.pathsep.join([str(haproxy.parent), *os.get_exec_path()])
    try:
        commit = against.resolve(options.commit)
        theirs, ours, has_failed = against.measure(
            commit, "instructions", arguments, options.rounds
        )
    except against.UsageError as error:
        parser.error(str(error))
    shares = changes(theirs, ours)
    sentences = failures(shares, options.only)
    print(against.report(commit[:7], theirs, ours), *sentences, summary(shares), sep="\n")
    return int(has_failed or bool(sentences))


if __name__ == "__main__":
    sys.exit(main())

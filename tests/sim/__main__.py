"""Run seeds of the deterministic simulation and report invariant violations. This is `bin/sim`.

    bin/sim --seeds 1..500            whole control nodes on a virtual clock
    bin/sim --core --seeds 1..5000    only the Raft core and the store's state machine
    bin/sim --mixed --seeds 1..500    the same, but some members run the core of a release
    bin/sim --nodes --seeds 1..200    workloads on nodes that crash or are partitioned
    bin/sim --federation              Placements in clusters that are partitioned or take over
    bin/sim --rewinds                 control nodes that are restored from old disks
    bin/sim --mutants [NUMBER…]       planted bugs, each of which its checker must find

The first six lines select the tier, which is the part of the system that is simulated.

A seed replays its run exactly, and `--trace` prints the steps. The exit status is 1 if an invariant
was violated, a required event never occurred, or a seed was inconclusive (`void`) because its run
did too little to test the invariants. Each checker is named by a letter (see `checkers/`).
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from tests.sim.campaign import WORKERS, Summary, Tier, reports
from tests.sim.report import Report
from tests.sim.tiers import tier_named

PRINTED_MAX = 8
"""The most violations printed per seed, because one bug often causes many."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    options = _parser().parse_args(arguments)
    if options.mutants is not None:
        from tests.sim.mutants.hunt import hunt

        return hunt(options.mutants, options.workers)
    tier = tier_named(options.tier)
    seeds = _range(options.seeds)
    if options.digests:
        return _digests(tier, seeds, options.workers)
    if options.expect:
        return _expect(tier, seeds, options)
    return _campaign(tier, seeds, options)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="bin/sim", description="Run the seeded simulation.")
    parser.add_argument("--seeds", default="1..100", metavar="A..B", help="which seeds to run")
    for tier in ("core", "mixed", "nodes", "federation", "rewinds"):
        help_text = f"run the {tier} tier"
        parser.add_argument(
            f"--{tier}", dest="tier", action="store_const", const=tier, help=help_text
        )
    parser.set_defaults(tier="whole")
    parser.add_argument("--workers", type=int, default=WORKERS, help="number of worker processes")
    parser.add_argument("--quiet", action="store_true", help="print only failures")
    parser.add_argument("--trace", action="store_true", help="print the last steps of failed seeds")
    parser.add_argument("--digests", action="store_true", help="print only each seed's trace hash")
    parser.add_argument(
        "--expect",
        metavar="LETTERS",
        help="stop at the first seed that fails one of these checkers",
    )
    parser.add_argument(
        "--mutants",
        nargs="*",
        metavar="NUMBER",
        help="check that the checkers detect these planted bugs (default: all)",
    )
    return parser


def _range(text: str) -> range:
    first, _, last = text.partition("..")
    return range(int(first), int(last or first) + 1)


def _print(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def _campaign(tier: Tier, seeds: range, options: argparse.Namespace) -> int:
    summary = Summary(tier)
    for report in reports(tier, seeds, options.workers):
        summary.add(report)
        _print_report(report, options.trace)
    for line in () if options.quiet else summary.table():
        _print(line)
    return 0 if summary.passed else 1


def _print_report(report: Report, trace: bool) -> None:
    if trace and (report.violations or report.void):
        for line in report.lines:
            _print(f"    {line}")
    for checker, message in report.violations[:PRINTED_MAX]:
        _print(f"seed {report.seed}: {checker}: {message}")
    if (omitted := len(report.violations) - PRINTED_MAX) > 0:
        _print(f"seed {report.seed}: and {omitted} more")
    if report.void:
        _print(f"seed {report.seed} is inconclusive: {report.void}")


def _digests(tier: Tier, seeds: range, workers: int) -> int:
    for report in reports(tier, seeds, workers):
        _print(f"{report.seed} {report.digest}")
    return 0


def _expect(tier: Tier, seeds: range, options: argparse.Namespace) -> int:
    """Return 0 if an expected checker fails on some seed, and 1 otherwise."""
    unexpected_count = 0
    for report in reports(tier, seeds, options.workers):
        for checker, message in report.violations:
            if checker in options.expect:
                _print(f"seed {report.seed}: {checker}: {message}")
                return 0
            unexpected_count += 1
            if unexpected_count <= 3:
                _print(f"(seed {report.seed}: {checker}: {message})")
    _print(f"checkers {options.expect} found no violation in seeds {seeds.start}..{seeds.stop - 1}")
    return 1


if __name__ == "__main__":
    sys.exit(main())

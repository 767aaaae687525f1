"""Grow a cluster with generated projects to three booted machines, and cut the power of each.

The projects (sites.py) start on one machine (lab.py), and customers keep ordering (customers.py).
Each machine loses power before `app replicate`, and again after it (rounds.py). checks.py compares
the visits and the running containers (containers.py) with what `app status` had predicted, and the
stored orders with the confirmed ones. It needs root.
"""

from __future__ import annotations

import argparse
import contextlib
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.shapes.power_cuts import lab, rounds, sites
from tests.shapes.power_cuts.rounds import say
from tests.support import seed_ranges


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("python -m tests.shapes.power_cuts", description=__doc__)
    parser.add_argument("--seeds", type=seed_ranges.parse, default="1..10", help="as in 1..3,7")
    parser.add_argument("--no-laravel", action="store_true", help="deploy only the drawn projects")
    for stage in ("before", "after"):
        parser.add_argument(
            f"--{stage}",
            nargs="*",
            choices=lab.MACHINES,
            default=lab.MACHINES,
            help=f"the machines that lose power {stage} `app replicate`; by default all",
        )
    parser.add_argument("--reports", type=Path, default="shapes-report/power-cuts")
    return parser.parse_args()


def _deploy(
    cluster: lab.GrowingCluster, options: argparse.Namespace, stack: contextlib.ExitStack
) -> list[sites.DeployedSite]:
    wanted = [] if options.no_laravel else [sites.laravel(cluster)]
    wanted += (sites.drawn(cluster, seed) for seed in options.seeds)
    say(f"{len(wanted)} projects are deployed on one machine")
    with ThreadPoolExecutor(rounds.TEAMS_AT_ONCE) as pool:
        deployed = [*pool.map(stack.enter_context, wanted)]
    for site in deployed:
        stack.enter_context(site.customers.load())
    return deployed


def main() -> int:
    """Run the command line."""
    options = _options()
    shutil.rmtree(options.reports, ignore_errors=True)
    with lab.booted() as cluster, contextlib.ExitStack() as stack:
        deployed = _deploy(cluster, options, stack)
        run = rounds.PowerCutRun(cluster, deployed)
        try:
            run.grow()
            for machine in options.before:
                run.cut(machine, "before `app replicate`")
            run.replicate()
            for machine in options.after:
                run.cut(machine, "after `app replicate`")
        finally:
            say(f"the timelines and the machines' journals are in {options.reports}")
            cluster.machines.save_journals(options.reports)
            for site in deployed:
                site.write_report(options.reports / site.name, run.violations[site.name])
    failed = [name for name, found in run.violations.items() if found]
    orders = sum(len(site.customers.orders) for site in deployed)
    say(f"{len(deployed) - len(failed)} of {len(deployed)} projects pass, with {orders} orders")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())

"""Deploy generated projects of many shapes on real containers, and release changes under load.

A seed draws a project and its releases (projects.py), whose files (files.py) a user without special
rights deploys with only `--host` (teams.py). Visitors (visitors.py) and the project's own programs
(tracker.py) record what happens, and checks.py evaluates only these outcomes. It needs root.
"""

# ruff: noqa: T201

from __future__ import annotations

import argparse
import functools
import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.shapes import files, projects, teams
from tests.support import seed_ranges


def _passes(shared: teams.SharedCluster, reports: Path, seed: int) -> bool:
    report, began_at = reports / f"seed-{seed}", time.monotonic()
    try:
        found = teams.run_seed(shared, seed, report)
    except Exception:
        print(f"seed {seed} breaks off: {traceback.format_exc(-3)}\n", end="", flush=True)
        return False
    outcome = "fails" if found else "passes"
    line = f"seed {seed} {outcome} ({time.monotonic() - began_at:.0f} s) "
    line += projects.describe(*projects.draw(seed))
    details = [*found, f"see {report}"] if found else []
    print("\n  ".join((line, *details)) + "\n", end="", flush=True)
    return not found


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser("python -m tests.shapes", description=__doc__)
    parser.add_argument("--seeds", type=seed_ranges.parse, default="1..212", help="as in 1..20,35")
    parser.add_argument("--workers", type=int, default=6, help="projects that run at a time")
    parser.add_argument("--reports", type=Path, default="shapes-report", help="for failed seeds")
    parser.add_argument("--show", action="store_true", help="only print the projects")
    options = parser.parse_args()
    if options.show:
        for seed in options.seeds:
            shape, releases = projects.draw(seed)
            print(f"# seed {seed}: {projects.describe(shape, releases)}")
            print(files.project_files(shape, releases[0], "TRACKER")["compose.yaml"])
        return 0
    # Each container takes a dozen short Go programs, which spend a third of their time collecting.
    os.environ["GOGC"] = "800"
    with teams.shared_cluster() as shared:
        pool = ThreadPoolExecutor(options.workers)
        try:
            check = functools.partial(_passes, shared, options.reports)
            outcomes = dict(zip(options.seeds, pool.map(check, options.seeds), strict=True))
        finally:
            pool.shutdown(cancel_futures=True)
    failed = [str(seed) for seed, has_passed in outcomes.items() if not has_passed]
    print(f"{len(outcomes) - len(failed)} of {len(outcomes)} seeds pass")
    if failed:
        print(f"to repeat the others: python -m tests.shapes --seeds {','.join(failed)}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())

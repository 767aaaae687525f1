"""Inject faults into the machines of a test cluster under load, and check its invariants.

    bin/chaos --inventory FILE [--minutes 10] [--seed 1] [--report DIRECTORY] [--plan]

Use it only on a cluster that you can afford to lose. Every machine in the Ansible inventory must
have `chaos_allowed: true`. The run checks the invariants in docs/ARCHITECTURE.md, which this
package calls promises. The exit code is 0 if all held, 1 if one was broken, and 2 if the run was
incomplete. A run that stops early still reports on its finished rounds.
"""

from __future__ import annotations

import asyncio
import logging
import signal
import sys
from pathlib import Path

import click
import structlog
import uvloop

from holdfast.api.errors import ApiError
from tests.chaos import inventory
from tests.chaos.checkers.check_results import State
from tests.chaos.evaluation import check_promises
from tests.chaos.evidence import Evidence
from tests.chaos.load.workload import SERVICE
from tests.chaos.plan import clock, lines, plan
from tests.chaos.remote import RemoteError
from tests.chaos.report.page import page, shortened
from tests.chaos.run import Run, UnfitError

BROKEN, INCOMPLETE = 1, 2  # exit codes
MINUTES = click.FloatRange(min=1, max=24 * 60)
PATIENCE = click.FloatRange(min=1, max=20)


@click.command("chaos", help=(__doc__ or "").partition("\n\n")[0])
@click.option(
    "--inventory",
    "file",
    type=click.Path(path_type=Path),
    required=True,
    help="Ansible inventory. Every machine must set chaos_allowed: true.",
)
@click.option(
    "--minutes", type=MINUTES, default=10.0, show_default=True, help="How long to inject faults."
)
@click.option(
    "--seed",
    type=int,
    default=1,
    show_default=True,
    help="The same seed gives the same plan on the same machines.",
)
@click.option(
    "--report",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    default=Path("chaos-report"),
    show_default=True,
    help="Output directory for report.html and the checked history.",
)
@click.option(
    "--patience",
    type=PATIENCE,
    default=1.0,
    show_default=True,
    help="Multiplier for time limits. Raise it for slow or shared machines.",
)
@click.option("--plan", "only_plan", is_flag=True, help="Print the plan without running it.")
def main(
    file: Path, minutes: float, seed: int, directory: Path, patience: float, only_plan: bool
) -> None:
    """Plan the faults, then either print the plan or run it and write the report."""
    evidence, reason = None, ""
    try:
        site = inventory.read(file)
        rounds = plan(seed, minutes, site.machines)
        if only_plan:
            for line in lines(rounds):
                click.echo(line)
            return
        directory.mkdir(parents=True, exist_ok=True)
        evidence = Evidence(seed, minutes, site.machines, rounds, patience=patience)
        uvloop.run(_run(Run(site, evidence, directory, click.echo)))
    except (inventory.InventoryError, ApiError, RemoteError, UnfitError, OSError) as error:
        reason = str(error) or "the cluster timed out"
    except asyncio.CancelledError:
        reason = "it was interrupted, and every fault was undone"
    if not reason:
        sys.exit(_conclude(evidence, directory))
    has_begun = evidence and evidence.object_changes
    # The report comes first, because the terminal may be gone.
    code = _conclude(evidence.interrupted(reason), directory) if has_begun else 0
    click.echo(f"chaos: {reason}", err=True)
    sys.exit(code or INCOMPLETE)


async def _run(run: Run) -> None:
    """Await the run. The first termination signal cancels it, so that it undoes its faults."""
    task = asyncio.ensure_future(run.go())
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(signal_number, lambda: task.cancelling() or task.cancel())
    try:
        await task
    except BaseExceptionGroup as group:
        raise _first(group) from None


def _first(error: BaseException) -> BaseException:
    """Return the first exception in a nested exception group."""
    return _first(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def _conclude(evidence: Evidence, directory: Path) -> int:
    """Check the promises, write and print the report, and return the exit code."""
    results = check_promises(evidence, SERVICE)
    report = directory / "report.html"
    report.write_text(page(evidence, results))
    for result in results:
        click.echo(f"{result.promise}  {result.state:11}  {result.title}: {result.seen}")
        for violation in shortened(result.violations):
            timestamp = "" if violation.at_s is None else clock(violation.at_s)
            click.echo(f"    {timestamp:>5}  {violation.sentence}")
    click.echo(f"report: {report}")
    return BROKEN if any(result.state == State.BROKEN for result in results) else 0


if __name__ == "__main__":
    # Watches break all the time under chaos, so log only errors.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    main(prog_name="bin/chaos")

"""A year in an hour: run real applications of two teams through every pair of operations.

This is the long suite `year`. It exits with 1 if a step fails.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from pathlib import Path

import click

from tests.year import driver, installed, plan
from tests.year.operations import OPERATIONS
from tests.year.plan import YearStep


def _on_machines() -> bool:
    return click.get_current_context().params["machines"]


def _parse_steps(_: click.Context, __: click.Parameter, words: Sequence[str]) -> list[YearStep]:
    known = {
        str(step): step
        for team in plan.TEAMS
        for operation, variants in (installed.OPERATIONS if _on_machines() else OPERATIONS).items()
        for step in (YearStep(team, operation, variant) for variant in variants)
    }
    for word in words:
        if word not in known:
            raise click.BadParameter(f"{word!r} is not a step; --plan prints some")
    return [known[word] for word in words]


@click.command(help=(__doc__ or "").partition("\n\n")[0])
@click.argument("steps", nargs=-1, metavar="[TEAM:OPERATION:VARIANT]...", callback=_parse_steps)
@click.option(
    "--seed",
    "seeds",
    type=click.IntRange(1),
    multiple=True,
    help="Seed of a run. Repeat the option for several runs. Defaults to 1, 2 and 3.",
)
@click.option(
    "--machines",
    is_flag=True,
    is_eager=True,
    help="Run on booted machines, with upgrades, reboots and joins between the other operations.",
)
@click.option("--max-steps", type=click.IntRange(1), help="End each run after this many steps.")
@click.option("--plan", "only_plan", is_flag=True, help="Print the steps, and run nothing.")
@click.option(
    "--shrink-trials",
    type=click.IntRange(0),
    default=30,
    show_default=True,
    help="How many clusters to start, at most, to shorten a sequence that fails.",
)
@click.option(
    "--report",
    "directory",
    type=click.Path(path_type=Path, file_okay=False, resolve_path=True),
    default=Path("year-report"),
    show_default=True,
    help="Output directory for the logs and objects of a cluster in which a step fails.",
)
def main(
    steps: list[YearStep],
    seeds: Sequence[int],
    machines: bool,
    max_steps: int | None,
    only_plan: bool,
    shrink_trials: int,
    directory: Path,
) -> None:
    slow = installed.MACHINE_OPERATIONS
    runs = {"steps": steps} if steps else {}
    for seed in seeds or (() if steps else range(1, plan.SEEDS_PER_YEAR + 1)):
        runs[f"seed-{seed}"] = (
            plan.alternating_steps(seed, slow, installed.OPERATIONS)
            if machines
            else plan.steps_of(seed, OPERATIONS)
        )
    runs = {name: sequence[:max_steps] for name, sequence in runs.items()}
    if only_plan:
        for name, sequence in runs.items():
            click.echo(f"{name}: {_words(sequence)}")
        return
    passed = [name for name in runs if _passes(runs[name], directory / name, shrink_trials)]
    pairs = {frozenset(pair) for name in passed for pair in plan.pairs_of(runs[name])}
    possible = len(OPERATIONS) * (len(OPERATIONS) + 1) // 2
    if machines:
        pairs = {pair for pair in pairs if len(pair) == 2 and len(pair & slow.keys()) == 1}
        possible = len(slow) * len(installed.OTHER_OPERATIONS)
    click.echo(f"{len(pairs)} of {possible} pairs of operations are covered")
    click.echo(f"{len(passed)} passed, {len(runs) - len(passed)} failed")
    sys.exit(len(passed) < len(runs))


def _passes(steps: Sequence[YearStep], evidence: Path, shrink_trials: int) -> bool:
    def report(text: str) -> None:
        click.echo(f"{time.strftime('%H:%M:%S')} {evidence.name}: {text}")

    try:
        driver.run(steps, evidence, report, on_machines=_on_machines())
    except driver.StepFailedError as failure:
        report(f"FAILED at step {failure.count}, {failure}\nThe cluster's state is in {evidence}")
        if failure.count:
            shortest = _shrink(steps[: failure.count], failure.check, evidence, shrink_trials)
            suite = "year-installed" if _on_machines() else "year"
            report(f"to repeat it, run: bin/test --long {suite} -- {_words(shortest)}")
        return False
    return True


def _shrink(steps: Sequence[YearStep], check: str, evidence: Path, trials: int) -> list[YearStep]:
    """Return the shortest sequence that was seen to fail the same check at the same step."""
    remaining = iter(range(trials))

    def fails(candidate: Sequence[YearStep]) -> bool:
        if next(remaining, None) is None:
            return False
        click.echo(f"trying {_words(candidate)}")
        try:
            driver.run(
                candidate, evidence / "last-trial", lambda _: None, on_machines=_on_machines()
            )
        except driver.StepFailedError as failure:
            return (failure.count, failure.check) == (len(candidate), check)
        return False

    return plan.shrink(steps, fails)


def _words(steps: Sequence[YearStep]) -> str:
    return " ".join(map(str, steps))


if __name__ == "__main__":
    main()

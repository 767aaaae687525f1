"""Run PostgreSQL on a replicated volume through seeded faults of three booted machines.

After each fault, every acknowledged row must exist, no replaced server may have acknowledged one,
pg_amcheck must pass, and the pool must become healthy. The first failure ends the run.
"""

from __future__ import annotations

import contextlib
import itertools
import random
import time
from collections.abc import Sequence
from pathlib import Path

import click

from tests.machines import sets
from tests.storage_faults import faults
from tests.storage_faults.lab import StorageLab

TOLERATION_S = 5
_DIRECTORY = click.Path(path_type=Path, file_okay=False, resolve_path=True)


@click.command(help=__doc__, context_settings={"show_default": True})
@click.argument("names", nargs=-1, type=click.Choice(list(faults.FAULTS)))
@click.option("--seed", default=1, help="Seed of the faults' order, victims and durations.")
@click.option("--faults", "count", type=click.IntRange(0), default=200, help="Number of faults.")
@click.option("--first", type=click.IntRange(1), default=1, help="Skip the faults before this one.")
@click.option(
    "--default-toleration", is_flag=True, help=f"Omit PostgreSQL's toleration of {TOLERATION_S} s."
)
@click.option("--dir", "kept", type=_DIRECTORY, help="Keep the machines here, and reuse them.")
@click.option(
    "--report",
    type=_DIRECTORY,
    default="storage-faults-report",
    help="Output directory for the journals of a failed run.",
)
def main(
    names: Sequence[str],
    seed: int,
    count: int,
    first: int,
    default_toleration: bool,
    kept: Path | None,
    report: Path,
) -> None:
    with contextlib.ExitStack() as stack:
        if kept is None:
            machines = stack.enter_context(sets.booted(3, same=True, installed=True, storage=True))
        elif (kept / "set.json").exists():
            machines = sets.Machines(kept)
        else:
            system = sets.MachineSystem(installed=True, storage=True)
            machines = sets.up(kept, 3, colocated=True, system=system)
        lab = StorageLab(machines, None if default_toleration else TOLERATION_S)
        steps = list(enumerate(names or faults.plan(seed, count), 1))[first - 1 :]
        try:
            lab.set_up()
            with lab.writers.running():
                lab.check()
                for number, name in steps:
                    click.echo(f"{time.strftime('%T')} {number:3} {name}: ", nl=False)
                    click.echo(_inject(lab, name, random.Random(f"{seed}/{number}")))
        except Exception:
            click.echo(f"FAILED; the journals are in {report}")
            lab.save_evidence(report)
            raise
    commits = lab.writers.commits
    click.echo(f"{len({c.server for c in commits})} servers acknowledged {len(commits)} rows")
    click.echo(f"{len(steps)} passed")


def _inject(lab: StorageLab, name: str, rng: random.Random) -> str:
    """Inject a fault, check the cluster, and return the line for the log."""
    began_at, commits, seen = time.monotonic(), lab.writers.commits, len(lab.writers.commits)
    outcome = faults.FAULTS[name][0](lab, rng)
    lab.check()
    times = sorted(commit.acknowledged_at for commit in commits[seen - 1 :])
    gap_s = max(later - earlier for earlier, later in itertools.pairwise(times))
    took_s = time.monotonic() - began_at
    return f"{outcome}; longest gap {gap_s:.1f} s, healthy at {took_s:.0f} s, {len(commits)} rows"


if __name__ == "__main__":
    main()

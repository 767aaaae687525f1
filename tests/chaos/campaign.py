"""Install a cluster on test machines with Ansible, and run several chaos seeds against it.

This is the long suite `chaos`. The exit code is the highest of `bin/chaos` over all seeds.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import click

from tests.chaos.__main__ import INCOMPLETE, MINUTES, PATIENCE
from tests.integration.ansible.playbooks import ROOT, bundle, run_playbook
from tests.machines import sets
from tests.machines.lans import NETWORKS_MAX
from tests.support.interrupts import deferred_interrupt


@click.command(help=(__doc__ or "").partition("\n\n")[0])
@click.option(
    "--seed",
    "seeds",
    type=int,
    multiple=True,
    default=(1, 2, 3),
    show_default=True,
    help="Seed of a run. Repeat the option for several runs.",
)
@click.option(
    "--minutes", type=MINUTES, default=10.0, show_default=True, help="Duration of each run."
)
@click.option(
    "--nodes",
    type=click.IntRange(1, 20),
    default=3,
    show_default=True,
    help="Machines that run pods, in addition to three control nodes.",
)
@click.option(
    "--networks",
    type=click.IntRange(1, NETWORKS_MAX),
    default=1,
    show_default=True,
    help="With 2, the machines alternate between two routed networks, so pods need the tunnel.",
)
@click.option(
    "--patience",
    type=PATIENCE,
    default=2.0,
    show_default=True,
    help="Multiplier for time limits, as in bin/chaos. All machines share this host's CPUs.",
)
@click.option(
    "--report",
    "directory",
    type=click.Path(path_type=Path, file_okay=False, resolve_path=True),
    default=Path("chaos-report"),
    show_default=True,
    help="Output directory for each seed's results and each machine's journal.",
)
def main(
    seeds: tuple[int, ...],
    minutes: float,
    nodes: int,
    networks: int,
    patience: float,
    directory: Path,
) -> None:
    """Run the command."""
    directory.mkdir(parents=True, exist_ok=True)
    click.echo(f"installing a cluster on {3 + nodes} machines")
    bundle()
    codes = []
    with sets.booted(control=3, nodes=nodes, networks=networks) as machines:
        try:
            installation = run_playbook(machines, "site")
            if installation.broken:
                click.echo(f"{installation.output}\nchaos: the installation failed", err=True)
                sys.exit(INCOMPLETE)
            for seed in seeds:
                click.echo(f"seed {seed}")
                command = [
                    *(ROOT / "bin/chaos", "--inventory", machines.inventory),
                    *(f"--seed={seed}", f"--minutes={minutes}", f"--patience={patience}"),
                    f"--report={directory}/seed-{seed}",
                ]
                with deferred_interrupt():
                    run = subprocess.run([*machines.prioritize(), *command])
                codes.append(abs(run.returncode))
        finally:
            machines.save_journals(directory)
    for seed, code in zip(seeds, codes, strict=True):
        result = {0: "no violation", 1: "invariant violated"}.get(code, "the run did not finish")
        click.echo(f"seed {seed}: {result}")
    click.echo(f"{codes.count(0)} of {len(codes)} seeds passed")
    sys.exit(max(codes))


if __name__ == "__main__":
    main(prog_name="bin/test --long chaos --")

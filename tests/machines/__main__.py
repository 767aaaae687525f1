"""The command line that boots and controls test machines. See the package's docstring."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

import click

from tests.machines import sets
from tests.machines.lans import NETWORKS_MAX

_directory = click.option(
    "--dir",
    "directory",
    required=True,
    type=click.Path(path_type=Path),
    help="Directory that holds the machines' state.",
)
_control = click.option(
    "--control", default=0, type=click.IntRange(0), help="Number of control nodes."
)
_nodes = click.option("--nodes", default=0, type=click.IntRange(0), help="Number of nodes.")
_same = click.option("--same", is_flag=True, help="Also run pods on the control nodes.")
_names = click.argument("names", metavar="NAME…", nargs=-1, required=True)
_passthrough_settings = {"ignore_unknown_options": True, "allow_interspersed_args": False}


@click.group()
def main() -> None:
    """Boot and control test machines on this host."""


@main.command()
@_directory
@_control
@_nodes
@_same
@click.option("--suite", default="bookworm", help="Distribution release to boot.")
@click.option(
    "--networks",
    default=1,
    type=click.IntRange(1, NETWORKS_MAX),
    help="Number of subnets. With 2, the machines alternate between two routed networks.",
)
@click.option("--prepared", is_flag=True, help="Preinstall the dependencies of Holdfast's package.")
@click.option("--storage", is_flag=True, help="Add loop devices and, with --prepared, Ceph.")
def up(directory: Path, control: int, nodes: int, same: bool, networks: int, **system: Any) -> None:
    """Boot new machines and write DIR/inventory.yaml. DIR must be new or empty."""
    machines = sets.up(directory, control, nodes, same, networks, sets.MachineSystem(**system))
    click.echo(machines.inventory)


@main.command()
@_directory
@_control
@_nodes
@_same
def add(directory: Path, control: int, nodes: int, same: bool) -> None:
    """Boot more machines and print their names."""
    click.echo("\n".join(sets.Machines(directory).add(control, nodes, same)))


@main.command()
@_directory
def down(directory: Path) -> None:
    """Stop all machines and remove DIR."""
    if directory.exists():
        sets.Machines(directory).down()


@main.command()
@_directory
@_names
def power_off(directory: Path, names: tuple[str, ...]) -> None:
    """Cut the power of machines. Unsynced writes are lost."""
    sets.Machines(directory).power_off(*names)


@main.command()
@_directory
@_names
def power_on(directory: Path, names: tuple[str, ...]) -> None:
    """Boot powered-off machines from their existing disks."""
    sets.Machines(directory).power_on(*names)


@main.command(hidden=True)
@_directory
@click.argument("name")
def replug(directory: Path, name: str) -> None:
    """Recreate a machine's network. Its supervisor calls this on a reboot."""
    sets.Machines(directory).replug(name)


@main.command()
@_directory
@_names
def pause(directory: Path, names: tuple[str, ...]) -> None:
    """Freeze all processes of machines."""
    sets.Machines(directory).pause(*names)


@main.command()
@_directory
@_names
def resume(directory: Path, names: tuple[str, ...]) -> None:
    """Resume paused machines."""
    sets.Machines(directory).resume(*names)


@main.command()
@_directory
@click.option("--one-way", is_flag=True, help="Drop only traffic from SPEAKER to HEARER.")
@click.argument("speaker")
@click.argument("hearer")
def cut(directory: Path, one_way: bool, speaker: str, hearer: str) -> None:
    """Cut the network between the machines SPEAKER and HEARER, by default in both directions."""
    sets.Machines(directory).cut(speaker, hearer, one_way)


@main.command()
@_directory
def heal(directory: Path) -> None:
    """Undo all network cuts."""
    sets.Machines(directory).heal()


@main.command(context_settings=_passthrough_settings)
@_directory
@click.option("--on", "name", default="", metavar="NAME", help="Run as root on machine NAME.")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def enter(directory: Path, name: str, command: tuple[str, ...]) -> None:
    """Run COMMAND on the machines' network, or on one of the machines."""
    argv = [*sets.Machines(directory).entering(name), *command]
    os.execvp(argv[0], argv)


try:
    main(prog_name="python -m tests.machines")
except RuntimeError as error:
    sys.exit(f"error: {error}")

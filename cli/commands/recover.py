"""`holdfast recover --force-new-cluster`: create a cluster from one surviving control node's data.

After confirmation, the command executes the control plane's recovery program.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import NoReturn

import click

from holdfast.cli import confirmation, programs

WARNING = """\
This creates a new cluster of one control node from the data in {place}.
 - Do it only when a majority of the control nodes is permanently lost. The others must never be
   started again with their old data, or there will be two clusters.
 - Writes that were acknowledged are lost if this control node had not received them yet. Choose
   the one with the newest data; make a copy of its directory first.
 - The cluster gets a new ID, and clients relist everything. Nodes and pods keep running.
 - Alerts are paused until you run `holdfast alerts resume`.
 - Afterwards start it, and let new control nodes join (`holdfast member add`)."""


@click.command("recover")
@click.option(
    "--force-new-cluster",
    "force",
    is_flag=True,
    help="Confirm that all other control nodes are abandoned. Required.",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    required=True,
    help="Data directory of a stopped control node, or of `holdfast up`.",
)
@confirmation.yes_flag
def command(force: bool, data_dir: Path, yes: bool) -> NoReturn:
    """Recover a cluster that has lost the majority of its control nodes."""
    if not force:
        raise click.UsageError("add --force-new-cluster: recovery always creates a new cluster")
    click.echo(WARNING.format(place=data_dir), err=True)
    confirmation.confirm("Continue?", yes=yes, action="recover the cluster")
    flags = (
        "--data-dir",
        str(data_dir.absolute()),
        "--cluster-id",
        programs.successor_cluster_id(),
    )
    sys.stdout.flush()
    os.execv(sys.executable, programs.module_argv("holdfast.control.recover", flags))

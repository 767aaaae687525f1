"""Turn one control node's data into a new single-member cluster, after quorum has been lost.

`holdfast recover` warns the user and then runs this module as a program. No control node may be
running on the data. The CA and all certificates remain valid.
"""

from __future__ import annotations

import sys
from pathlib import Path

import click
import structlog
import uvloop

from holdfast.control.store import directory
from holdfast.control.store.engine import StoreError
from holdfast.control.store.replicated.recovery import force_new_cluster

CONTROL = "control"
"""The subdirectory in which `holdfast up` keeps a control node's data."""


@click.command("recover")
@click.option("--data-dir", type=click.Path(path_type=Path), required=True)
@click.option("--cluster-id", required=True, help="The new cluster's id.")
def command(data_dir: Path, cluster_id: str) -> None:
    """Turn a stopped control node's data into a single-member cluster."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(40))
    store_dir = data_dir
    if (data_dir / CONTROL).is_dir() and not (data_dir / directory.FILE).exists():
        store_dir = data_dir / CONTROL
    try:
        if not directory.has_store(store_dir):
            raise StoreError(f"{store_dir} holds no data of a control node")
        result = uvloop.run(force_new_cluster(store_dir, cluster_id))
    except StoreError as error:
        click.echo(f"error: {error}", err=True)
        sys.exit(1)
    click.echo(f"recovered {result.objects} objects from {store_dir}, revision {result.revision}")
    if result.unconfirmed_entries:
        click.echo(
            f"{result.unconfirmed_entries} log entries were kept that may not have been "
            "acknowledged"
        )
    click.echo(f"this is now cluster {cluster_id}, of one control node")


if __name__ == "__main__":
    command(prog_name="holdfast recover")

"""`holdfast support-bundle`: write one archive to attach to a bug report."""

from __future__ import annotations

import io
import tarfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import BinaryIO

import click

from holdfast.api.errors import ApiError
from holdfast.cli import session
from holdfast.cli.cluster import settings
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import duration_option
from holdfast.system.files import atomic_files


@click.command("support-bundle")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path), required=False)
@session.flags
@settings.data_dir_flag
@duration_option("--since", default="24h", help="How far back to read the systemd journal.")
def command(target: ClusterTarget, file: Path | None, data_dir: Path, since: float) -> None:
    """Collect the state of the cluster and of this machine into FILE, a .tar.gz archive.

    Run it as root on a machine that has the problem. It also works while the cluster is down, and
    sends nothing anywhere. Secrets, ConfigMaps' data, environment values, arguments, annotations'
    values and pods' logs are left out. Names, labels and addresses are included.
    """
    from holdfast.cli.features.support.collection import SupportCollector

    if target.impersonation:
        raise click.UsageError("support-bundle does not take --as: use that user's --kubeconfig")
    if (target.server, target.token) != (None, None):
        raise click.UsageError("support-bundle takes --kubeconfig instead of --server and --token")
    folder = time.strftime("holdfast-support-%Y%m%d-%H%M%S", time.gmtime())
    path, collector = file or Path(f"{folder}.tar.gz"), SupportCollector(target, data_dir)
    try:
        if path.exists():
            raise click.ClickException(f"{path} exists already: choose another FILE")
        with atomic_files.replacing(path, atomic_files.Durability.NONE, exclusive=True) as output:
            try:
                collector.collect_cluster()
            except ApiError as error:
                collector.gaps.append(f"the cluster: {error.message}")
                session.warn(f"the bundle lacks the cluster's state: {error.message}")
            collector.collect_machine(since)
            _write_archive(output, folder, collector.files())
    except OSError as error:
        raise click.ClickException(f"cannot write {path}: {error.strerror}") from None
    click.echo(f"Wrote {path}. It has names and addresses, so look through it before you share it.")


def _write_archive(output: BinaryIO, folder: str, files: Iterable[tuple[str, str]]) -> None:
    with tarfile.open(fileobj=output, mode="w:gz") as archive:
        for name, text in files:
            entry, data = tarfile.TarInfo(f"{folder}/{name}"), text.encode(errors="replace")
            entry.size, entry.mode, entry.mtime = len(data), 0o600, int(time.time())
            archive.addfile(entry, io.BytesIO(data))

"""Restore a backup into the data directory of a new cluster.

`holdfast backup restore` runs this module as a program while no control node is running. The
restore is atomic: it fills a staging directory and renames it once the backup has been verified and
the data is on disk. The next restore removes what an interrupted one left behind.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, NamedTuple

import click

from holdfast.api.backup.reader import BackupReader, CorruptBackupError
from holdfast.api.errors import ApiError
from holdfast.api.tls import keys
from holdfast.control.access import trust
from holdfast.control.access.ca import has_keys, save_ca
from holdfast.control.cluster import marker
from holdfast.control.store import directory
from holdfast.control.store.backup.restore import create_store
from holdfast.control.store.commands import Key, StoreRow
from holdfast.control.store.engine import StoreError
from holdfast.control.store.replicated.loader import InitialState
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from holdfast.api.backup.v1 import backup_pb2

CONTROL = "control"
"""The subdirectory in which `holdfast up` keeps a control node's data."""
_STAGING = "control.restoring"


class RestoreError(Exception):
    """Nothing was restored. The message gives the reason in one sentence."""


class RestoreResult(NamedTuple):
    """The result of a restore."""

    objects: int
    """The number of objects restored."""
    old_id: str
    """The ID of the cluster that was backed up."""
    old_revision: int
    """The revision of the backup."""
    revision: int
    """The revision of the new cluster."""


@click.command("restore")
@click.argument("file", type=click.Path(path_type=Path))
@click.option("--data-dir", type=click.Path(path_type=Path), required=True)
@click.option("--cluster-id", required=True, help="The new cluster's id.")
@click.option("--member", type=int, required=True, help="The id of its only member.")
@click.option(
    "--key",
    type=click.Path(path_type=Path),
    help="The CA key file, if the backup does not include it.",
)
def command(file: Path, data_dir: Path, cluster_id: str, member: int, key: Path | None) -> None:
    """Create a single-member cluster from a backup."""
    try:
        result = restore(file, data_dir, InitialState(cluster_id, member, (member,)), key)
    except (RestoreError, StoreError) as error:
        click.echo(f"error: {error}", err=True)
        sys.exit(1)
    click.echo(f"restored {result.objects} objects at revision {result.old_revision} from {file}")
    click.echo(f"cluster {result.old_id} became {cluster_id}, revision {result.revision}")
    click.echo(f"start it: holdfast up --data-dir {data_dir}")


def restore(
    file: Path, data_dir: Path, initial: InitialState, key: Path | None = None
) -> RestoreResult:
    """Create `data_dir`/control from a backup file. This function blocks.

    `initial` gives the IDs of the new cluster and of its only Raft member. `key` is the file with
    the CA key, for a backup that was saved without it. Raises RestoreError or StoreError, and then
    leaves nothing behind.
    """
    control = data_dir / CONTROL
    _check_free(control)
    _check_no_other_members(data_dir)
    try:
        with file.open("rb") as opened, _staging_directory(data_dir) as data_path:
            result = _fill(data_path, opened, initial, lambda ca: _ca_key(file, key, ca))
            atomic_files.sync(data_path)
            _check_free(control)
            data_path.rename(control)
            atomic_files.sync(data_dir)
    except CorruptBackupError as error:
        raise RestoreError(f"{file} {error}") from error
    except OSError as error:
        name = error.filename or data_dir
        raise RestoreError(f"{name}: {error.strerror}: nothing was restored") from error
    return result


def _fill(
    data_path: Path,
    opened: BinaryIO,
    initial: InitialState,
    get_ca_key: Callable[[backup_pb2.Authority], bytes],
) -> RestoreResult:
    """Read the backup into the staging directory in one pass, and verify its final checksum.

    `get_ca_key` returns the CA's private key as PEM, given the CA in the backup's header.
    """
    reader = BackupReader(opened)
    header = reader.header()
    save_ca(data_path, header.authority.certificate_pem, get_ca_key(header.authority))
    count, revision = create_store(data_path, initial, header.revision, _rows(reader))
    return RestoreResult(count, header.cluster_id, header.revision, revision)


def _ca_key(file: Path, path: Path | None, ca: backup_pb2.Authority) -> bytes:
    """Return the CA key from the backup or from `path`. Raises RestoreError or OSError."""
    if ca.key_pem:
        return ca.key_pem
    if path is None:
        raise RestoreError(
            f"{file} was saved without the key of the cluster's CA: name its file with "
            "--key (or authority/ca.key of a control node)"
        )
    pem = path.read_bytes()
    try:
        keyring = keys.all_from_pem(pem, str(path))
        bundle = trust.decode(ca.certificate_pem)
    except ApiError as error:
        raise RestoreError(str(error)) from None
    if not has_keys(bundle, keyring):
        raise RestoreError(f"{path} is not the CA key of the cluster in {file}")
    return pem


def _rows(reader: BackupReader) -> Iterator[list[StoreRow]]:
    for frame in reader.frames():
        resource = frame.resource
        yield [
            StoreRow(Key(resource, row.namespace, row.name), row.value, row.revision, row.created)
            for row in frame.objects
        ]


def _check_free(control: Path) -> None:
    """Raise RestoreError if `control` exists, unless it is an empty directory."""
    if control.is_dir() and not any(control.iterdir()):
        return
    if control.exists():
        raise RestoreError(
            f"{control} exists already: a backup is restored into a new data directory"
        )


def _check_no_other_members(data_dir: Path) -> None:
    """Raise RestoreError if other control nodes of the old cluster still have data here.

    `holdfast up --control 3` would start them next to the restored one, and both clusters would
    accept writes.
    """
    others = [
        str(data_path)
        for data_path in sorted(data_dir.glob(f"{CONTROL}-[0-9]"))
        if (data_path / directory.FILE).exists() or (data_path / marker.FILE).exists()
    ]
    if others:
        raise RestoreError(
            f"other control nodes of the old cluster still have data in {', '.join(others)}: run "
            f"`holdfast down`, move that data out of {data_dir} and restore again; `holdfast up` "
            "then joins new control nodes to the restored cluster"
        )


@contextlib.contextmanager
def _staging_directory(data_dir: Path) -> Iterator[Path]:
    """Yield the locked staging directory.

    On failure, remove it and any directory created for it.
    """
    data_path = data_dir / _STAGING
    created_data_dir = not data_dir.exists()
    data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    lock = directory.acquire_lock(data_path)
    try:
        _clear(data_path, lock)
        yield data_path
    except BaseException:
        shutil.rmtree(data_path, ignore_errors=True)
        if created_data_dir:
            with contextlib.suppress(OSError):
                data_dir.rmdir()  # fails if something else has been put into it
        raise
    finally:
        directory.release(lock)


def _clear(data_path: Path, lock: int) -> None:
    """Remove what an interrupted restore left, except the lock file whose descriptor is `lock`."""
    lock_stat = os.fstat(lock)
    for path in data_path.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        elif not os.path.samestat(path.lstat(), lock_stat):
            path.unlink()


if __name__ == "__main__":
    command(prog_name="holdfast backup restore")

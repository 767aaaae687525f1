"""The file `store.json`, which marks the data directory of a control node that uses etcd.

Such a directory holds the cluster CA and this file, and possibly the Raft store that was left
behind by a migration. A directory that uses the Raft store has no marker. The marker keeps either
backend from starting on the other's directory: a cluster that resumed from old state would not
recognize newer pods.
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

import orjson

from holdfast.api.tls.credentials import write_private
from holdfast.control.store import directory
from holdfast.control.store.engine import StoreError

FILE = "store.json"


class StoreMarker(NamedTuple):
    """The identity of a control node that uses etcd."""

    cluster_id: str
    """Empty until the first start has succeeded."""
    member: int = 0
    """The member ID, or 0 if none has been generated yet."""
    name: str = ""


def read(data_dir: Path) -> StoreMarker | None:
    """Return the directory's marker, or None if it has none. Raises StoreError."""
    path = data_dir / FILE
    try:
        tree = orjson.loads(path.read_bytes())
        return StoreMarker(str(tree["cluster_id"]), int(tree["member"]), str(tree["name"]))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise StoreError(f"{path} cannot be read: {error}") from None


def write(data_dir: Path, marker: StoreMarker) -> None:
    """Mark the directory as using etcd. Raises OSError."""
    write_private(data_dir / FILE, orjson.dumps({"store": "etcd", **marker._asdict()}))


def remove(data_dir: Path) -> None:
    """Mark the directory as using the Raft store. Raises OSError."""
    (data_dir / FILE).unlink(missing_ok=True)


def check_raft_store(data_dir: Path) -> None:
    """Raise StoreError if the directory uses etcd.

    A marker without a cluster ID, which a failed first start with etcd leaves behind, is removed.
    """
    marker = read(data_dir)
    if marker and marker.cluster_id:
        raise StoreError(
            f"{data_dir} belongs to a control node that uses etcd: start it with --store "
            "etcd://…, or move the cluster back with `holdfast store migrate`"
        )
    if marker:
        remove(data_dir)


def read_for_etcd(data_dir: Path) -> StoreMarker | None:
    """Return the directory's marker, if any. Raises StoreError if it uses the Raft store."""
    marker = read(data_dir)
    if (marker is None or not marker.cluster_id) and directory.has_store(data_dir):
        raise StoreError(
            f"{data_dir} holds a store of its own: move it with `holdfast store migrate --from "
            f"{data_dir} --to etcd://…`, or choose another --data-dir"
        )
    return marker

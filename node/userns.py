"""Allocate host UID/GID ranges to pods with their own user namespace (`hostUsers: false`).

The range is stored in the pod's directory, so it survives agent restarts and is released with that
directory. As in a kubelet without a configured range, each range starts at a multiple of its
length, and the range that starts at 0 is left to the host.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.node.directories import PRIVATE_MODE
from holdfast.runtime.interface import USERNS_LENGTH
from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import ORDINARY_MODE, Durability

if TYPE_CHECKING:
    from collections.abc import Collection
    from pathlib import Path

    from holdfast.api.core.v1 import core_pb2 as core

FILE = "users"
"""The file in a pod's directory that stores the first host ID of the pod's range."""


def first_free_range(used_ids: Collection[int]) -> int:
    """Return the first ID of the lowest free range, given the first IDs of the ranges in use."""
    return next(
        first
        for first in range(USERNS_LENGTH, 2**32 - USERNS_LENGTH, USERNS_LENGTH)
        if first not in used_ids
    )


def first_host_id(pod: core.Pod, pods: Path) -> int:
    """Return the first host ID of a pod's range, and allocate the range if it has none yet.

    Return 0 if the pod uses host users. `pods` is the directory of all pods. Call this from one
    thread only. Raises OSError.
    """
    if pod.spec.hostUsers or not pod.spec.HasField("hostUsers"):
        return 0
    file = pods / pod.metadata.uid / FILE
    if not (first := _read(file)):
        first = first_free_range(set(map(_read, pods.glob(f"*/{FILE}"))))
        file.parent.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
        atomic_files.write(file, b"%d" % first, Durability.NONE, ORDINARY_MODE)
    return first


def _read(file: Path) -> int:
    """Return the ID in a file, or 0 if the file is missing or damaged."""
    try:
        first = int(file.read_text())
    except (FileNotFoundError, ValueError):
        return 0
    return 0 if first % USERNS_LENGTH else first

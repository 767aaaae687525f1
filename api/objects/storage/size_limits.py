"""Whether a node keeps a built-in volume within its size, and how it reports that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/size-limit"
"""The PersistentVolume annotation that holds the `SizeLimitState`. The volume's node writes it."""
NOMINAL_SIZE = "holdfast.dev/nominal-size"
"""On a claim, a request that stands for no size, so that only another request is a limit.

The binder copies it to a built-in volume, unless the namespace has a quota on storage.
"""


class SizeLimitState(StrEnum):
    """The state of a volume's project quota."""

    ENFORCED = "Enforced"
    OVER_SIZE = "OverSize"
    """The volume already holds more than its size, so a limit would make all writes fail."""
    NO_PROJECT = "NoProject"
    """The directory is older than the file system's project quotas, or has another's project."""
    NOMINAL = "Nominal"
    """The volume has no limit, because its size is `NOMINAL_SIZE`."""
    UNSUPPORTED = "Unsupported"
    """The file system enforces no project quotas. No annotation means the same."""


_EXPLANATIONS = {
    SizeLimitState.ENFORCED: "enforced",
    SizeLimitState.OVER_SIZE: "not enforced, because the volume already holds more than that",
    SizeLimitState.NO_PROJECT: "not enforced, because the volume was created without a quota",
    SizeLimitState.NOMINAL: "not enforced, because no size was named for it",
    SizeLimitState.UNSUPPORTED: "not enforced, because the node's disk has no project quotas",
}


def state(volume: core.PersistentVolume) -> SizeLimitState:
    """Return what the node of a built-in volume has reported."""
    text = volume.metadata.annotations.get(ANNOTATION, "")
    return SizeLimitState(text) if text in _EXPLANATIONS else SizeLimitState.UNSUPPORTED


def is_nominal(volume: core.PersistentVolume) -> bool:
    """Return whether a built-in volume may hold more than its capacity says."""
    size = volume.spec.capacity.get("storage")
    return size is not None and volume.metadata.annotations.get(NOMINAL_SIZE) == size.string


def explanation(volume: core.PersistentVolume) -> str:
    """Return the words that follow "its size is"."""
    return _EXPLANATIONS[state(volume)]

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


class SizeLimitState(StrEnum):
    """The state of a volume's project quota."""

    ENFORCED = "Enforced"
    OVER_SIZE = "OverSize"
    """The volume already holds more than its size, so a limit would make all writes fail."""
    NO_PROJECT = "NoProject"
    """The directory is older than the file system's project quotas, or has another's project."""
    UNSUPPORTED = "Unsupported"
    """The file system enforces no project quotas. No annotation means the same."""


_EXPLANATIONS = {
    SizeLimitState.ENFORCED: "enforced",
    SizeLimitState.OVER_SIZE: "not enforced, because the volume already holds more than that",
    SizeLimitState.NO_PROJECT: "not enforced, because the volume was created without a quota",
    SizeLimitState.UNSUPPORTED: "not enforced, because the node's disk has no project quotas",
}


def state(volume: core.PersistentVolume) -> SizeLimitState:
    """Return what the node of a built-in volume has reported."""
    text = volume.metadata.annotations.get(ANNOTATION, "")
    return SizeLimitState(text) if text in _EXPLANATIONS else SizeLimitState.UNSUPPORTED


def explanation(volume: core.PersistentVolume) -> str:
    """Return the words that follow "its size is"."""
    return _EXPLANATIONS[state(volume)]

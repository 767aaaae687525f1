"""The marks by which other features recognize a release, and a workload that it is changing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject, ObjectView

RECORD_TYPE = "holdfast.dev/release"
"""The type of a release's Secret."""
APPLICATION = "holdfast.dev/release-of"
"""A label of a release's Secret: the application's name."""
RELEASE = "holdfast.dev/release"
"""On a workload: the name of the release that last changed it.

On a Service: that of the release that created it before a release command.
"""
UNFINISHED = "holdfast.dev/release-unfinished"
"""A label of a release's Secret, which only the release controller removes."""


def is_being_released(view: ObjectView, workload: ApiObject) -> bool:
    """Return whether an unfinished release has written the workload.

    A release writes its objects together, so there is no need to wait for the rest of them.
    """
    name = workload.metadata.annotations.get(RELEASE)
    entry = view.get("secrets", workload.metadata.namespace, name) if name else None
    return entry is not None and UNFINISHED in entry.message.metadata.labels

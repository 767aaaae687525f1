"""The request for a release, and the name of the Application that a first one creates.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationReleaseSpec,
        ApplicationValues,
    )
    from holdfast.applications.model.layouts import ApplicationLayout


class ReleaseRequest(NamedTuple):
    """A release that has yet to be submitted."""

    spec: ApplicationReleaseSpec
    """`ApplicationClient.submit` fills in `application` and `valueSecrets`."""
    values: ApplicationValues | None = None


def choose_object_name(layout: ApplicationLayout, taken: Container[str]) -> str:
    """Return the name of a new Application, given those of the others in its namespace."""
    name, suffix = layout.name, layout.kind.lower()
    for candidate in (layout.object_name(name), f"{names.object_name(name)}.{suffix}"):
        if candidate not in taken:
            return candidate
    return f"{names.object_name(name, names.digest(name))}.{suffix}"

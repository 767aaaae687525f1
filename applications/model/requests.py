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


class ReleaseRequest(NamedTuple):
    """A release that has yet to be submitted."""

    spec: ApplicationReleaseSpec
    """`ApplicationClient.submit` fills in `application` and `valueSecrets`."""
    values: ApplicationValues | None = None


def choose_object_name(name: str, taken: Container[str], *, is_site: bool) -> str:
    """Return the name of a new Application, given those of the others in its namespace."""
    nearest, suffix = name if is_site else names.object_name(name), "site" if is_site else "project"
    for candidate in (nearest, f"{names.object_name(name)}.{suffix}"):
        if candidate not in taken:
            return candidate
    return f"{names.object_name(name, names.digest(name))}.{suffix}"

"""`holdfast app wait`: follow a release that was requested earlier."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.commands.releases.release_flags import ChangeOptions
from holdfast.cli.output import reports

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.applications.operations.client import ApplicationClient


@click.command("wait")
@click.argument("release", default="", metavar="[RELEASE]", shell_complete=completers.releases)
@release_flags.timeout
@reports.flag
@with_application
async def wait(
    application: ApplicationClient, release: str, timeout: float, *, as_json: bool
) -> None:
    """Wait until a release has ended, and exit with 1 unless it has succeeded.

    RELEASE is the number or the name that --detach has printed, and defaults to the last one that
    was requested. Ctrl-C leaves the release as it is.
    """
    from holdfast.applications.commands.releases import following

    if (found := choose(await application.releases(), release)) is None:
        problem = f"the {application.title} has no release {release}".rstrip()
        raise ApiError(Reason.NOT_FOUND, f"{problem}: holdfast app releases {application.flags}")
    await following.wait_for(application, found, ChangeOptions(timeout, as_json=as_json))


def choose(releases: Sequence[ApplicationRelease], named: str) -> ApplicationRelease | None:
    """Return the release with a number or a name, or for "" the last one that was requested."""
    if named:
        found = (r for r in releases if named in (r.metadata.name, str(r.status.number or "")))
        return next(found, None)
    return max(
        releases,
        key=lambda each: (each.metadata.creationTimestamp.seconds, each.status.number or math.inf),
        default=None,
    )

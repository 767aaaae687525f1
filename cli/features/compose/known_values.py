"""Read a Compose project with the values that the cluster has for it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.compose import loader
from holdfast.api.features.compose.known_values import KnownValues

if TYPE_CHECKING:
    from holdfast.api.features.applications.client import ApplicationClient
    from holdfast.api.features.compose.projects import ComposeProject


async def load_project(
    application: ApplicationClient,
    options: loader.LoadOptions,
    files: loader.ProjectFiles,
    warn: Callable[[str], None],
    *,
    is_deploy: bool,
    keeps_values: bool = False,
) -> ComposeProject:
    """Return the project of an application. Raises ApiError.

    The last release fills in what is missing, unless only `compose up` is at work. With
    `keeps_values`, it also takes precedence over the shell and the env files.
    """
    from holdfast.api.features.applications import variables

    is_deployed = application.stored is not None and application.stored.status.deployed
    known = None
    with tolerating(Reason.FORBIDDEN):  # Whoever may not read the values cannot release either.
        stored = await variables.read_stored(application)
        known = KnownValues(
            stored.values,
            stored.previous,
            reuses=is_deploy or is_deployed,
            prefers_previous=keeps_values,
            advice=f"holdfast app set {application.flags}",
        )
    return loader.load(replace(options, name=application.name, known=known), files, warn)

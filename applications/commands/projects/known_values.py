"""Read a Compose project with the values that the cluster has for it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.errors import Reason, tolerating
from holdfast.applications.compose import loader
from holdfast.applications.compose.known_values import KnownValues

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.operations.client import ApplicationClient


async def load_project(
    application: ApplicationClient,
    options: loader.LoadOptions,
    files: loader.ProjectFiles,
    warn: Callable[[str], None],
    *,
    is_deploy: bool,
    keeps_values: bool = False,
) -> ComposeProject:
    """Return the project of an application, for reading it. Raises ApiError.

    The rule of a deploy decides its values, unless only `compose up` has made it. With
    `keeps_values`, the shell and the env files that Git does not track do not count.
    """
    from holdfast.applications.operations import variables

    known = None
    with tolerating(Reason.FORBIDDEN):  # Whoever may not read the values cannot release either.
        stored = await variables.read_stored(application)
        is_deployed = stored.previous is not None and (
            stored.previous.compared
            or bool(application.stored and application.stored.status.deployed)
        )
        known = KnownValues(
            stored.values,
            stored.previous,
            is_deploy=is_deploy or is_deployed or bool(options.target),
            is_first=not is_deployed,
            reads_machine=not keeps_values,
            advice=f"holdfast app set {application.flags}",
        )
    return loader.load(replace(options, name=application.name, known=known), files, warn)


async def load_for_release(
    application: ApplicationClient,
    options: loader.LoadOptions,
    files: loader.ProjectFiles,
    warn: Callable[[str], None],
    *,
    is_deploy: bool,
    keeps_values: bool = False,
) -> ComposeProject:
    """Like `load_project`, but get an answer if this machine and the cluster disagree."""
    from holdfast.applications.commands.projects import value_flags

    project = await load_project(
        application, options, files, warn, is_deploy=is_deploy, keeps_values=keeps_values
    )
    while (ledger := project.remarks.values).disagreements:
        known = ledger.answered(value_flags.answer(ledger.disagreements))
        project = loader.load(replace(options, name=application.name, known=known), files, warn)
    return project

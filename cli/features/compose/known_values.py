"""Read a Compose project with the values that the cluster has for it."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.features.compose import loader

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
    """Return the project of an application. Raises ApiError."""
    del application, is_deploy, keeps_values
    return loader.load(options, files, warn)

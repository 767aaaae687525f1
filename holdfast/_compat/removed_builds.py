"""How earlier releases built the image of a Compose service.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path
from typing import NamedTuple

from holdfast.api.features.compose import names
from holdfast.api.features.compose.errors import located
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.cli.features.compose import builds
from holdfast.cli.features.images import builders, publisher


class BuildCommand(NamedTuple):
    """The arguments of a builder, and the variables to add to its environment."""

    arguments: list[str]
    environment: dict[str, str]


class BuiltImage(NamedTuple):
    """The result of a build."""

    name: str
    archive: Path


def build_command(builder: str, project: ComposeProject, name: str, scratch: Path) -> BuildCommand:
    """Return the command that builds a service, and writes the image's ID to `scratch`/id."""
    request = builds.request_of(builder, project, name, "")
    arguments = [*builders.build_arguments(builder, scratch), *request.flags]
    arguments += [f"--iidfile={scratch / 'id'}"] if builder == "docker" else []
    arguments += [f"--platform={request.platform}"] if request.platform else []
    arguments += [f"--file={scratch / 'Dockerfile'}"] if request.dockerfile_text else []
    return BuildCommand([*arguments, "--", request.context], dict(request.environment))


async def build_image(
    builder: str, project: ComposeProject, name: str, scratch: Path
) -> BuiltImage:
    """Build a service's image, and save it in the new directory `scratch`. Raises ApiError."""
    builds.check_context(project, name)
    request = builds.request_of(builder, project, name, "")
    repository = names.BUILT_IMAGE_PREFIX + names.object_name(project.name, name)
    await asyncio.to_thread(scratch.mkdir)
    with located(f"services.{name}.build"):
        async with publisher.build(builder, request, repository, for_import=True) as built:
            await asyncio.to_thread(shutil.move, built.path, scratch / "image.tar")
            return BuiltImage(built.image, scratch / "image.tar")

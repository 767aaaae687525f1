"""Build the images of a project with buildah, podman or docker, and save them as archives.

A built image is named after its ID, so a workload changes exactly when its image does, and an
import never replaces an image that other pods use. Values of build arguments and secrets reach the
builder in its environment, because any user can read a process's arguments.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.cli.features.compose import containers, names
from holdfast.cli.features.compose.errors import invalid, located
from holdfast.cli.features.compose.projects import ComposeProject
from holdfast.cli.features.images import builders

BUILDERS = builders.BUILDERS
_BUILDER_VARIABLE = re.compile(
    r"PATH|HOME|USER|TMPDIR|GODEBUG|(LD|XDG|DOCKER|BUILDAH|BUILDKIT|BUILDX|_?CONTAINERS?|PODMAN"
    r"|REGISTRY_AUTH|REGISTRIES|STORAGE|SSH_AUTH|SSL_CERT)_.*"
)
"""The variables that configure the builder itself, which a build argument must not overwrite."""


class BuildCommand(NamedTuple):
    """The arguments of a builder, and the variables to add to its environment."""

    arguments: list[str]
    environment: dict[str, str]


class BuiltImage(NamedTuple):
    """The result of a build."""

    name: str
    archive: Path


def find_builder(preferred: str | None, services: Sequence[str]) -> str:
    """Return the builder to use. Raises ApiError, naming the services, if none is installed."""
    return builders.find(preferred, ", ".join(services), "--no-build")


def build_command(builder: str, project: ComposeProject, name: str, scratch: Path) -> BuildCommand:
    """Return the command that builds a service, and writes the image's ID to `scratch`/id."""
    build: dict[str, Any] = project.services[name]["build"]
    arguments = builders.build_arguments(builder, scratch)
    if "dockerfile_inline" in build:
        arguments.append(f"--file={scratch / 'Dockerfile'}")
    elif build["context"].startswith("/"):
        arguments.append(f"--file={Path(build['context'], build['dockerfile'])}")
    else:
        arguments.append(f"--file={build['dockerfile']}")
    values = {
        "tag": [containers.image_name(project, name), *build.get("tags", ())],
        "label": [f"{key}={value}" for key, value in build.get("labels", {}).items()],
        "build-context": [f"{k}={v}" for k, v in build.get("additional_contexts", {}).items()],
        "add-host": [entry.replace("=", ":", 1) for entry in build.get("extra_hosts", ())],
        "ssh": build.get("ssh", ()),
        "target": [build.get("target")],
        "network": [build.get("network")],
        "shm-size": [build.get("shm_size")],
        "platform": [project.services[name].get("platform")],
    }
    arguments += [f"--{flag}={value}" for flag in values for value in values[flag] if value]
    arguments += ["--no-cache"] if build.get("no_cache") else []
    if build.get("pull"):
        arguments.append("--pull" if builder == "docker" else "--pull-always")
    environment = {}
    for key, value in build.get("args", {}).items():
        if _BUILDER_VARIABLE.fullmatch(key):
            arguments.append(f"--build-arg={key}={value}")
        else:
            arguments.append(f"--build-arg={key}")
            environment[key] = value
    for index, secret in enumerate(build.get("secrets", ())):
        declared, variable = project.model["secrets"][secret["source"]], f"COMPOSE_SECRET_{index}"
        if "file" in declared:
            source = f"src={declared['file']}"
        elif declared.get("environment") in project.environment:
            source, environment[variable] = (
                f"env={variable}",
                project.environment[declared["environment"]],
            )
        else:
            raise invalid(f"secrets.{secret['source']}", "a build needs a file or a set variable")
        arguments.append(f"--secret=id={secret.get('target', secret['source'])},{source}")
    return BuildCommand([*arguments, "--", build["context"]], environment)


async def build_image(
    builder: str, project: ComposeProject, name: str, scratch: Path
) -> BuiltImage:
    """Build a service's image, and save it in the new directory `scratch`. Raises ApiError."""
    key, build = f"services.{name}.build", project.services[name]["build"]
    await asyncio.to_thread(_prepare, key, build, scratch)
    command = build_command(builder, project, name, scratch)
    repository = names.BUILT_IMAGE_PREFIX + names.object_name(project.name, name)
    with located(key):
        await builders.run(*command)
        return BuiltImage(*await builders.save(builder, scratch, repository))


def _prepare(key: str, build: dict[str, Any], scratch: Path) -> None:
    if build["context"].startswith("/") and not Path(build["context"]).is_dir():
        raise invalid(f"{key}.context", f"{build['context']} is not a directory")
    scratch.mkdir()
    if "dockerfile_inline" in build:
        (scratch / "Dockerfile").write_text(build["dockerfile_inline"], encoding="utf-8")

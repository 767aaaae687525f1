"""Decide which services of a project keep their built images, and how to build the others.

Values of build arguments and secrets reach the builder in its environment, because any user can
read a process's arguments.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from holdfast.api.features.applications import names
from holdfast.api.features.compose import processes
from holdfast.api.features.compose.description import BuiltImage
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.cli.features.images import builders
from holdfast.cli.features.images.publisher import BuildRequest

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec

BUILDERS = builders.BUILDERS
_BUILDER_VARIABLE = re.compile(
    r"PATH|HOME|USER|TMPDIR|GODEBUG|(LD|XDG|DOCKER|BUILDAH|BUILDKIT|BUILDX|_?CONTAINERS?|PODMAN"
    r"|REGISTRY_AUTH|REGISTRIES|STORAGE|SSH_AUTH|SSL_CERT)_.*"
)
"""The variables that configure the builder itself, which a build argument must not overwrite."""


def deployed(project: ComposeProject, running: ApplicationSpec) -> dict[str, BuiltImage]:
    """Return the built image that each service with a `build` runs, if it does."""
    return {
        service.name: BuiltImage(service.image, service.build.name, service.build.architecture)
        for service in running.services
        if "build" in project.services.get(service.name, ())
        if service.image.startswith((names.BUILT_IMAGE_PREFIX, names.PUSHED_IMAGE_PREFIX))
    }


def promoted(
    project: ComposeProject, source: ApplicationSpec, own_images: Container[str]
) -> dict[str, BuiltImage]:
    """Return the images that another environment has built, for the services that would get them.

    The services in `own_images` name another `image` here than there.
    """
    services = project.services
    found = {
        each.name: BuiltImage(each.image, each.build.name, each.build.architecture)
        for each in source.services
        if each.HasField("build") and each.name in services
        if "build" in services[each.name] or each.name not in own_images
    }
    # A service that runs only here, such as a scheduled task, often has the build of another.
    twins = {
        name: built._replace(name=processes.image_name(project, name))
        for name in sorted(services.keys() - found.keys())
        for other, built in found.items()
        if "build" in services[name]
        if all(services[name].get(k) == services[other].get(k) for k in ("build", "platform"))
    }
    return found | twins


def is_current(project: ComposeProject, name: str, build: BuiltImage, *, no_build: bool) -> bool:
    """Return whether a deployed build still stands for a service's `image` and `platform`."""
    service = project.services[name]
    if no_build and "image" in service:
        return build.name == str(service["image"]) and service.get("pull_policy") != "always"
    return no_build or (
        build.name in ("", processes.image_name(project, name))
        and processes.architecture_of(service) in ("", build.architecture)
    )


def choose_platform(platforms: Sequence[str], previous: BuiltImage | None) -> str:
    """Return the nodes' first platform, or that of the last build, where its volumes may be."""
    before = f"linux/{previous.architecture}" if previous else ""
    return before if before in platforms else next(iter(platforms), "")


def find_builder(preferred: str | None, services: Sequence[str]) -> str:
    """Return the builder to use. Raises ApiError, naming the services, if none is installed."""
    return builders.find(preferred, ", ".join(services), "--no-build")


def pass_arguments(arguments: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
    """Return the flags and the environment that give build arguments to a builder."""
    hidden = {k: v for k, v in arguments.items() if not _BUILDER_VARIABLE.fullmatch(k)}
    words = (key if key in hidden else f"{key}={value}" for key, value in arguments.items())
    return [f"--build-arg={word}" for word in words], hidden


def request_of(
    builder: str,
    project: ComposeProject,
    name: str,
    platform: str,
    private: Sequence[Path] = (),
    *,
    build_args: Mapping[str, str] | None = None,
    no_cache: bool = False,
) -> BuildRequest:
    """Return how to build a service, for `platform` unless it has its own. Raises ApiError.

    The `private` files stay out of the image, and so do those of the project's secrets. The
    `build_args` win over those of the file.
    """
    build: dict[str, Any] = project.services[name]["build"]
    folder = build["context"] if build["context"].startswith("/") else ""
    is_inline = "dockerfile_inline" in build
    dockerfile = build["dockerfile_inline"] if is_inline else Path(folder, build["dockerfile"])
    values = {
        "tag": [processes.image_name(project, name), *build.get("tags", ())],
        "label": [f"{key}={value}" for key, value in build.get("labels", {}).items()],
        "build-context": [f"{k}={v}" for k, v in build.get("additional_contexts", {}).items()],
        "add-host": [entry.replace("=", ":", 1) for entry in build.get("extra_hosts", ())],
        "ssh": build.get("ssh", ()),
        "target": [build.get("target")],
        "network": [build.get("network")],
        "shm-size": [build.get("shm_size")],
    }
    arguments = [f"--{flag}={value}" for flag in values for value in values[flag] if value]
    arguments += ["--no-cache"] if no_cache or build.get("no_cache") else []
    if build.get("pull"):
        arguments.append("--pull" if builder == "docker" else "--pull-always")
    flags, environment = pass_arguments({**build.get("args", {}), **(build_args or {})})
    arguments += flags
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
    platform = project.services[name].get("platform") or platform
    declared_files = (each.get("file") for each in project.model.get("secrets", {}).values())
    private = [*private, *map(Path, filter(None, declared_files))]
    return BuildRequest(build["context"], dockerfile, arguments, platform, environment, private)


def check_context(project: ComposeProject, name: str) -> None:
    """Raise ApiError if the folder of a service's build is missing."""
    context = project.services[name]["build"]["context"]
    if context.startswith("/") and not Path(context).is_dir():
        raise invalid(f"services.{name}.build.context", f"{context} is not a directory")

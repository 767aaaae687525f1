"""Decide which services of a project keep their built images, and how to build the others.

A built image is named after its ID, so a workload changes exactly when its image does, and an
import never replaces an image that other pods use. Values of build arguments and secrets reach the
builder in its environment, because any user can read a process's arguments.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from holdfast.api.features.compose import containers, names, serving, shared_pods
from holdfast.api.features.compose.context import ServiceBuild
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.cli.features.compose.inventory import ProjectObject
from holdfast.cli.features.images import builders
from holdfast.cli.features.images.publisher import BuildRequest, FinishedBuild

BUILDERS = builders.BUILDERS
_BUILDER_VARIABLE = re.compile(
    r"PATH|HOME|USER|TMPDIR|GODEBUG|(LD|XDG|DOCKER|BUILDAH|BUILDKIT|BUILDX|_?CONTAINERS?|PODMAN"
    r"|REGISTRY_AUTH|REGISTRIES|STORAGE|SSH_AUTH|SSL_CERT)_.*"
)
"""The variables that configure the builder itself, which a build argument must not overwrite."""


def deployed(project: ComposeProject, live: Sequence[ProjectObject]) -> dict[str, ServiceBuild]:
    """Return the built image that each service with a `build` runs, if it does."""
    found = {}
    for item in (item for item in live if item.is_workload):
        template = item.template
        entries = item.message.metadata.annotations.get(names.BUILT_AS_ANNOTATION, "").split(",")
        built_as = dict(entry.partition("=")[::2] for entry in entries)
        architecture = template.spec.nodeSelector.get(containers.ARCHITECTURE_LABEL, "")
        for service, container in shared_pods.containers_of(template).items():
            if container.image.startswith((names.BUILT_IMAGE_PREFIX, names.PUSHED_IMAGE_PREFIX)):
                found[service] = ServiceBuild(
                    container.image, built_as.get(service, ""), architecture
                )
    return {
        name: found[names.label_value(name)]
        for name, service in project.services.items()
        if "build" in service and names.label_value(name) in found
    }


def is_current(project: ComposeProject, name: str, build: ServiceBuild, *, no_build: bool) -> bool:
    """Return whether a deployed build still stands for a service's `image` and `platform`."""
    service = project.services[name]
    if no_build and "image" in service:
        return build.built_as == str(service["image"]) and service.get("pull_policy") != "always"
    return no_build or (
        build.built_as in ("", containers.image_name(project, name))
        and containers.architecture_of(service) in ("", build.architecture)
    )


def choose_platform(platforms: Sequence[str], previous: ServiceBuild | None) -> str:
    """Return the nodes' first platform, or that of the last build, where its volumes may be."""
    before = f"linux/{previous.architecture}" if previous else ""
    return before if before in platforms else next(iter(platforms), "")


def find_builder(preferred: str | None, services: Sequence[str]) -> str:
    """Return the builder to use. Raises ApiError, naming the services, if none is installed."""
    return builders.find(preferred, ", ".join(services), "--no-build")


def request_of(
    builder: str, project: ComposeProject, name: str, platform: str, private: Sequence[Path] = ()
) -> BuildRequest:
    """Return how to build a service, for `platform` unless it has its own. Raises ApiError.

    The `private` files stay out of the image, and so do those of the project's secrets.
    """
    build: dict[str, Any] = project.services[name]["build"]
    folder = build["context"] if build["context"].startswith("/") else ""
    is_inline = "dockerfile_inline" in build
    dockerfile = build["dockerfile_inline"] if is_inline else Path(folder, build["dockerfile"])
    values = {
        "tag": [containers.image_name(project, name), *build.get("tags", ())],
        "label": [f"{key}={value}" for key, value in build.get("labels", {}).items()],
        "build-context": [f"{k}={v}" for k, v in build.get("additional_contexts", {}).items()],
        "add-host": [entry.replace("=", ":", 1) for entry in build.get("extra_hosts", ())],
        "ssh": build.get("ssh", ()),
        "target": [build.get("target")],
        "network": [build.get("network")],
        "shm-size": [build.get("shm_size")],
    }
    arguments = [f"--{flag}={value}" for flag in values for value in values[flag] if value]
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
    platform = project.services[name].get("platform") or platform
    declared_files = (each.get("file") for each in project.model.get("secrets", {}).values())
    private = [*private, *map(Path, filter(None, declared_files))]
    return BuildRequest(build["context"], dockerfile, arguments, platform, environment, private)


def result_of(built: FinishedBuild, built_as: str, architecture: str) -> ServiceBuild:
    """Return what the generator needs to know about an image that has just been built."""
    config = built.archive.images[0].config
    port, volumes = serving.exposed_port(config), serving.declared_volumes(config)
    return ServiceBuild(built.image, built_as, architecture, port, volumes)


def check_context(project: ComposeProject, name: str) -> None:
    """Raise ApiError if the folder of a service's build is missing."""
    context = project.services[name]["build"]["context"]
    if context.startswith("/") and not Path(context).is_dir():
        raise invalid(f"services.{name}.build.context", f"{context} is not a directory")

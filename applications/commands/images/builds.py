"""Decide which services of a project keep their built images, and how to build the others.

Values of build arguments and secrets reach the builder in its environment, because any user can
read a process's arguments.
"""

from __future__ import annotations

import graphlib
import re
from collections.abc import Container, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from holdfast.applications.compose import processes
from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.projects import ComposeProject
from holdfast.applications.compose.variables import InterpolatedText
from holdfast.applications.model import build_arguments, names
from holdfast.cli.features.images import builders

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.compose.description import BuiltImage
    from holdfast.cli.features.images.publisher import BuildRequest

BUILDERS = builders.BUILDERS
_SERVICE = "service:"
_BUILDER_VARIABLE = re.compile(
    r"PATH|HOME|USER|TMPDIR|GODEBUG|(LD|XDG|DOCKER|BUILDAH|BUILDKIT|BUILDX|_?CONTAINERS?|PODMAN"
    r"|REGISTRY_AUTH|REGISTRIES|STORAGE|SSH_AUTH|SSL_CERT)_.*"
)
"""The variables that configure the builder itself, which a build argument must not overwrite."""


def deployed(project: ComposeProject, running: ApplicationSpec) -> dict[str, BuiltImage]:
    """Return the built image that each service with a `build` runs, if it does."""
    from holdfast.applications.compose.description import BuiltImage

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
    from holdfast.applications.compose.description import BuiltImage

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


def with_bases(project: ComposeProject, services: Sequence[str]) -> list[str]:
    """Return services after those that are their contexts. Raises ApiError."""
    graph, pending = dict[str, list[str]](), [*reversed(services)]
    while pending:
        if (name := pending.pop()) not in graph:
            graph[name] = [*_bases_of(project, name).values()]
            pending += graph[name]
    try:
        return [*graphlib.TopologicalSorter(graph).static_order()]
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        reason = f"the builds need each other: {' -> '.join(cycle)}"
        raise invalid(f"services.{cycle[0]}.build.additional_contexts", reason) from None


def arguments_of(
    project: ComposeProject, name: str, flags: Mapping[str, str]
) -> build_arguments.BuildArguments:
    """Return the values that go into a service's image. `flags` are those of --build-arg.

    They include other keys of `build` that have variables, as in "build.target", and the values of
    the services that are its contexts, as in "base.VERSION". Raises ApiError.
    """
    described: dict[str, str] = {}
    for each in with_bases(project, [name]):
        build, prefix = project.services[each]["build"], "" if each == name else f"{each}."
        given = {f"build.{k}": v for k, v in build.items() if isinstance(v, InterpolatedText)}
        given |= {
            key: str(value) for key, value in build.get("args", {}).items() if key not in flags
        }
        described |= {prefix + key: value for key, value in given.items()}
    return build_arguments.digests_of(described, flags)


def choose_platforms(
    project: ComposeProject,
    services: Sequence[str],
    platforms: Sequence[str],
    previous: Mapping[str, BuiltImage],
) -> dict[str, str]:
    """Return the platform of each build, in the order of `with_bases`. Raises ApiError.

    It is the nodes' first one, or that of the last build, where its volumes may be. A service that
    is a context follows the build that needs it.
    """
    order, chosen, needed = with_bases(project, services), {}, dict[str, str]()
    for name in reversed(order):
        service, before = project.services[name], previous.get(name)
        listed = service["build"].get("platforms", ())
        allowed = {processes.architecture_of({"platform": each}) for each in listed}
        if own := service.get("platform"):
            offered = [own]
        else:
            preferred = needed.get(name) or (before and f"linux/{before.architecture}")
            offered = sorted(platforms, key=lambda each: each != preferred) or [*listed, ""]
        usable = (
            each
            for each in offered
            if not listed or processes.architecture_of({"platform": each}) in allowed
        )
        if (platform := next(usable, None)) is None:
            whose = "the service's platform" if own else "a platform of the nodes"
            raise invalid(f"services.{name}.build.platforms", f"must include {whose}, {offered[0]}")
        chosen[name] = platform
        needed |= dict.fromkeys(_bases_of(project, name).values(), platform)
    return {name: chosen[name] for name in order}


def tags_of(project: ComposeProject, name: str) -> list[str]:
    """Return the names that the builder gives to a service's image."""
    return [processes.image_name(project, name), *project.services[name]["build"].get("tags", ())]


def has_code(project: ComposeProject, name: str) -> bool:
    """Return whether a service's context and its Dockerfile are on this machine."""
    build = project.services[name]["build"]
    path = Path(build["context"], build.get("dockerfile", ""))
    return build["context"].startswith("/") and path.exists()


def _bases_of(project: ComposeProject, name: str) -> dict[str, str]:
    """Return the services that are contexts of a build, by the names of those contexts."""
    contexts = project.services[name]["build"].get("additional_contexts", {})
    bases = {k: v.removeprefix(_SERVICE) for k, v in contexts.items() if v.startswith(_SERVICE)}
    for key, base in bases.items():
        if "build" not in project.services.get(base, ()):
            location = f"services.{name}.build.additional_contexts.{key}"
            raise invalid(location, f'there is no service "{base}" that has a build')
    return bases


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
    """Return how to build a service. Raises ApiError.

    The `private` files stay out of the image, and so do those of the project's secrets. The
    `build_args` win over those of the file.
    """
    from holdfast.cli.features.images.publisher import BuildRequest

    build: dict[str, Any] = project.services[name]["build"]
    folder = build["context"] if build["context"].startswith("/") else ""
    is_inline = "dockerfile_inline" in build
    dockerfile = build["dockerfile_inline"] if is_inline else Path(folder, build["dockerfile"])
    entitlements = [*build.get("entitlements", ())]
    entitlements += ["security.insecure"] if build.get("privileged") else []
    values = {
        "label": [f"{key}={value}" for key, value in build.get("labels", {}).items()],
        "add-host": [entry.replace("=", ":", 1) for entry in build.get("extra_hosts", ())],
        "ssh": build.get("ssh", ()),
        "target": [build.get("target")],
        "network": [build.get("network")],
        "shm-size": [build.get("shm_size")],
        "ulimit": [f"{key}={_limits(value)}" for key, value in build.get("ulimits", {}).items()],
        # The others need no permission for what they can do.
        "allow": entitlements if builder == "docker" else (),
    }
    arguments = [f"--{flag}={value}" for flag in values for value in values[flag] if value]
    # Only BuildKit can leave the cache out for single stages.
    if no_cache or build.get("no_cache") or build.get("no_cache_filter"):
        arguments.append("--no-cache")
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
    declared_files = (each.get("file") for each in project.model.get("secrets", {}).values())
    private = [*private, *map(Path, filter(None, declared_files))]
    bases = _bases_of(project, name)
    return BuildRequest(
        build["context"],
        dockerfile,
        arguments,
        platform,
        environment,
        private,
        tags=tags_of(project, name),
        contexts={k: v for k, v in build.get("additional_contexts", {}).items() if k not in bases},
        built_contexts={key: processes.image_name(project, base) for key, base in bases.items()},
        pulls=build.get("pull", False),
    )


def _limits(ulimit: int | Mapping[str, int]) -> str:
    if isinstance(ulimit, Mapping):
        return f"{ulimit.get('soft', 0)}:{ulimit.get('hard', 0)}"
    return f"{ulimit}:{ulimit}"


def check_context(project: ComposeProject, name: str) -> None:
    """Raise ApiError if the folder of a service's build is missing."""
    context = project.services[name]["build"]["context"]
    if context.startswith("/") and not Path(context).is_dir():
        raise invalid(f"services.{name}.build.context", f"{context} is not a directory")

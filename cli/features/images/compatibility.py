"""Makes Buildah and Podman build what Docker would, and refuses what a builder cannot build.

All functions raise ApiError.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable

from holdfast.api.errors import ApiError, Reason
from holdfast.api.values import names
from holdfast.cli.features.images import builders, dockerfiles
from holdfast.system.text.escapes import printable

NAMED_CONTEXTS = "additional_contexts"
_BUILDAH_MIN = {
    "COPY --chmod": (0, 0),
    "ADD --chmod": (0, 0),
    "RUN --mount": (0, 0),
    NAMED_CONTEXTS: (1, 27),
    "RUN --network": (1, 29),
    "RUN --security": (1, 29),
    "ADD --checksum": (1, 29),
    dockerfiles.HEREDOC: (1, 33),
    "COPY --exclude": (1, 38),
    "ADD --exclude": (1, 38),
    "COPY --parents": (1, 40),
    "COPY --link": (1, 41),
    "ADD --link": (1, 41),
}
"""What Docker has only with BuildKit, and a version before which Buildah certainly lacks it.

A later one that lacks it too fails by itself. Only `# syntax=` would be ignored in silence.
"""
_DOCKER_ONLY = re.compile(r'(?i:healthcheck)|\bSHELL\s+\[|\bONBUILD\s|"Shell"')
"""In a Dockerfile or an image's description, the settings for which OCI's format has no place."""


async def check(builder: str, features: Collection[str]) -> None:
    """Refuse a build that needs more than the builder has. See `dockerfiles.features_of`."""
    needed = sorted(each for each in features if each in _BUILDAH_MIN or each.startswith("#"))
    if not needed:
        return
    if builder == "docker":
        if await _has_buildkit():
            return
        subject, advice = "Docker without BuildKit", "install its plugin buildx"
    else:
        version = await _buildah_version(builder)
        needed = [each for each in needed if each.startswith("#") or version < _BUILDAH_MIN[each]]
        subject = f"{'Podman with ' * (builder == 'podman')}Buildah {version[0]}.{version[1]}"
        advice = "pass --builder docker"
        advice += "" if needed and needed[0].startswith("#") else f", or upgrade {builder}"
    if needed:
        listed = printable(" or ".join(needed))
        raise ApiError(Reason.BAD_REQUEST, f"{subject} cannot build with {listed}: {advice}")


async def registries_of(builder: str, images: Iterable[str]) -> dict[str, str]:
    """Return where Docker would find each short name: among its own builds, or on Docker Hub.

    The others follow their own list of registries and aliases, which may be empty.
    """
    if builder == "docker":
        return {}
    return {
        image: "localhost" if await _inspect(builder, f"localhost/{image}") else names.HUB
        for image in images
        if dockerfiles.is_short(image)
    }


async def may_stay_oci(builder: str, tag: str, dockerfile: str, bases: Iterable[str]) -> bool:
    """Return whether the last build of a tag has OCI's format, and loses nothing by it.

    That format ignores SHELL and drops HEALTHCHECK, also those of a base image. But a change of the
    format empties the cache, and so would replace the pods of an unchanged service.
    """
    if _DOCKER_ONLY.search(dockerfile.upper()) or "vnd.oci.image" not in await _inspect(
        builder, tag
    ):
        return False
    described = [await _inspect(builder, base) for base in bases]
    return all(text and not _DOCKER_ONLY.search(text) for text in described)


async def _inspect(builder: str, image: str) -> str:
    return await builders.ask([builder, "inspect", "--type=image", "--", image])


async def _has_buildkit() -> bool:
    if setting := os.environ.get("DOCKER_BUILDKIT"):
        return setting.lower() in ("1", "t", "true")
    return bool(await builders.ask(["docker", "buildx", "version"]))


async def _buildah_version(builder: str) -> tuple[int, int]:
    question = ["--version"] if builder == "buildah" else ["info", "-f={{.Host.BuildahVersion}}"]
    if not (match := re.search(r"(\d+)\.(\d+)", await builders.ask([builder, *question]))):
        raise ApiError(Reason.BAD_REQUEST, f"`{builder} {question[0]}` failed")
    return int(match[1]), int(match[2])

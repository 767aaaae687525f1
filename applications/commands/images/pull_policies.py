"""Decide whether a service that has a `build` is built, or runs its published `image`.

Compose pulls first, and builds only if that fails. In production, that would give a developer's own
`image: myapp` whatever a registry or a node has under that name. So there the code wins if it is
present, unless `pull_policy` says otherwise.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

NODE_POLICIES = {"always": "Always", "never": "Never"}
"""The `imagePullPolicy` for each `pull_policy` that does not mean IfNotPresent."""


class ImageStep(StrEnum):
    """How a service gets its image."""

    KEEP = "Keep"
    """It keeps an earlier build."""
    BUILD = "Build"
    PULL = "Pull"
    """The release has the nodes pull it."""
    TRY_PULL = "TryPull"
    """The nodes pull it now, and it is built if they cannot."""


class BuildableService(NamedTuple):
    """What is known about a service that has a `build`."""

    policy: str = ""
    """Its `pull_policy`, as the flags leave it. `--build` makes it "build"."""
    has_image: bool = True
    has_code: bool = True
    """Whether its Dockerfile is on this machine."""
    is_remote: bool = False
    """Whether its context is a URL."""
    was_built: bool = False
    """Whether it runs a build."""
    has_current_build: bool = False
    """Whether there is a build for its present `image` and `platform`."""
    was_pulled: bool = False
    """Whether it runs its published `image`."""


def choose(service: BuildableService, *, is_deploy: bool, is_production: bool) -> ImageStep:
    """Return a service's step. `is_production` also holds for `up` in a deployed project."""
    if service.policy == "build":
        return ImageStep.BUILD
    if service.policy != "always" or not service.has_image:
        if service.has_current_build and not is_deploy:
            return ImageStep.KEEP
        is_own = service.was_built or (service.has_code and service.policy in ("", "never"))
        if not service.has_image or (is_production and is_own):
            return ImageStep.BUILD
        if service.was_pulled:
            return ImageStep.PULL
    return ImageStep.TRY_PULL if service.has_code or service.is_remote else ImageStep.PULL

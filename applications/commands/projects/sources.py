"""Decide whether a bare `holdfast deploy` means the folder's Dockerfile or its Compose file."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.model import layouts, names

if TYPE_CHECKING:
    from holdfast.api.client import Client

DOCKERFILES = ("Dockerfile", "Containerfile")


class DeployedForms(NamedTuple):
    """What the cluster has of the applications that a folder could stand for."""

    site_runs: bool = False
    has_site: bool = False
    """Whether it has the site, or has kept its data."""
    has_project: bool = False


def dockerfile_in(folder: Path) -> Path | None:
    """Return the file from which a folder is built."""
    return next((folder / name for name in DOCKERFILES if (folder / name).is_file()), None)


def compose_file_in(folder: Path) -> Path | None:
    """Return a folder's own Compose file."""
    from holdfast.applications.compose import loader

    return next((folder / name for name in loader.FILE_NAMES if (folder / name).is_file()), None)


def site_name(source: Path) -> str:
    """Return the name that a site gets from its folder, or from its image's repository."""
    return "-".join(re.findall("[a-z0-9]+", source.name.lower()))


async def observe_site(client: Client, namespace: str, name: str) -> DeployedForms:
    """Return what a namespace has of a site, as far as the user may see."""
    from holdfast.applications.operations import client as applications

    with tolerating(Reason.FORBIDDEN):
        site = await applications.locate(client, namespace, layouts.site(name))
        return DeployedForms(bool(await site.objects(names.WORKLOADS)), site.stored is not None)
    return DeployedForms()


def means_project(deployed: DeployedForms, compose_file: str, *, has_dockerfile: bool) -> bool:
    """Return whether to deploy the Compose file. Raises ApiError if only the user can know."""
    if deployed.site_runs:
        return False
    if deployed.has_project or not has_dockerfile:
        return True
    if deployed.has_site:
        return False
    raise ApiError(
        Reason.BAD_REQUEST,
        f"this folder has a Dockerfile and {compose_file}. Choose once, with `holdfast deploy .`"
        f" for the Dockerfile, or `holdfast deploy -f {compose_file}`",
    )

"""Remember what `compose build` and `compose pull` have made ready for the next `compose up`.

In Docker, those commands move a tag. A release names its exact images, so here they leave a record
in a ConfigMap without the project's label. An entry counts only while its service runs what it ran
then, so that it never replaces a later release.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.core.v1.core_pb2 import ConfigMap
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.images import images
from holdfast.applications.model import names
from holdfast.applications.operations import operations

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient

REMOVED = "removed"
"""Stands for the build of a service that `compose down --rmi` has discarded."""


class PreparedImage(NamedTuple):
    """A newer image for a service."""

    name: str
    """The name that the project gives to it."""
    replaces: str
    """The result of `running_image` when it was prepared."""
    built: str = ""
    """Its name in the cluster's store, `REMOVED`, or "" if it was pulled or is to be."""
    architecture: str = ""
    arguments: str = ""
    """The names of its build arguments, separated by spaces. The role view reads the record, so it
    has no digests of their values."""


async def running_spec(application: ApplicationClient) -> ApplicationSpec:
    """Return the spec that the next release follows. Raises ApiError."""
    previous = await operations.latest_description(application)
    return previous.spec if previous else ApplicationSpec()


def running_image(running: ApplicationSpec, service: str) -> str:
    """Return what identifies the image of a service, or "" if that is not deployed."""
    found = (each for each in running.services if each.name == service)
    return next((f"{each.image} {each.resolvedImage.digest}" for each in found), "")


async def read(application: ApplicationClient) -> dict[str, PreparedImage]:
    """Return the entries by service, except for builds that have expired. Raises ApiError."""
    client, namespace, found = application.client, application.namespace, {}
    with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
        record = await client.get("configmaps", _record_name(application), namespace)
        for service, text in record.data.items():
            with contextlib.suppress(ValueError, TypeError), tolerating(Reason.NOT_FOUND):
                entry = PreparedImage(*map(str, json.loads(text)))
                if entry.built.startswith(names.PUSHED_IMAGE_PREFIX):
                    await client.get(images.RESOURCE, images.object_name(entry.built), namespace)
                found[service] = entry
    return found


async def write(
    application: ApplicationClient, entries: Mapping[str, PreparedImage | None]
) -> None:
    """Replace the entries of some services, or remove them for None. Raises ApiError."""
    client, namespace, name = application.client, application.namespace, _record_name(application)
    if is_added := any(entries.values()):
        record = ConfigMap()
        record.metadata.name = name
        with tolerating(Reason.ALREADY_EXISTS):
            await client.create("configmaps", record, namespace)
    patch = {"data": {service: entry and json.dumps(entry) for service, entry in entries.items()}}
    with tolerating(*() if is_added else (Reason.NOT_FOUND, Reason.FORBIDDEN)):
        await client.patch("configmaps", name, namespace, "merge", json.dumps(patch).encode())


def _record_name(application: ApplicationClient) -> str:
    return f"compose-images-{names.object_name(application.name)}"

"""Finds the images that objects name, which must then be neither collected nor deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.kinds.table import declarations
from holdfast.api.objects.release_marks import RELEASES

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import PodSpec
    from holdfast.control.cache import CacheEntry

_REVISIONS = "controllerrevisions.apps"
_TEMPLATES = {
    "podtemplates": lambda message: message.template,
    **{kind.resource: kind.pod_template for kind in declarations() if kind.pod_template},
}
_IMAGE_FIELD = re.compile(rb'(?:[iI]mage|[iI]mageName|"reference)"\s*:\s*"([\w./:@-]{1,512})"')
"""Finds the images in JSON whose schema is not known."""
RESOURCES = (*_TEMPLATES, _REVISIONS, RELEASES, "pods")
"""The built-in resources that name images."""


def images_of(entry: CacheEntry) -> list[str]:
    """Return the images that an object of `RESOURCES` or a custom resource needs, and maybe ""."""
    resource, message = entry.key.resource, entry.message
    if resource == "pods":
        has_finished = message.status.phase in ("Succeeded", "Failed")
        return [] if has_finished else images_in(message.spec)
    if resource == RELEASES:
        return _images_of_release(message)
    if resource in _TEMPLATES:
        return images_in(_TEMPLATES[resource](message).spec)
    text = message.data.raw if resource == _REVISIONS else message.json
    return [image.decode() for image in _IMAGE_FIELD.findall(text)]


def _images_of_release(release: ApplicationRelease) -> list[str]:
    """An undo needs all images of a kept release, and a queued one will need those it names."""
    spec = release.status.spec if release.status.HasField("spec") else release.spec.description
    return [
        *(each.resolvedImage.reference or each.image for each in spec.services),
        *(mount.source.image.reference for each in spec.services for mount in each.mounts),
        *(volume.seed for volume in spec.volumes),
    ]


def images_in(spec: PodSpec) -> list[str]:
    """Return the images of a pod's containers and volumes, and "" for other volumes."""
    return [
        *(item.ephemeralContainerCommon.image for item in spec.ephemeralContainers),
        *(container.image for container in (*spec.initContainers, *spec.containers)),
        *(volume.volumeSource.image.reference for volume in spec.volumes),
    ]

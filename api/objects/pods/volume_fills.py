"""What a node puts into a container's new volumes, before any container of the pod mounts them.

The requests are the value of the annotation `runtime_options.FILL_VOLUMES`, such as
"/data=image,/uploads=owner:1000:50,/config=seed:files". Each names one of the container's mounts
by its path, in which a character other than a letter, a digit or one of "/_.-~" is percent-encoded.
"/public=assets:new:KEPT:OLDER" ends with two lists of such encoded image names, joined by "+".

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, unquote

from holdfast.api.objects.pods.volume_options import ID_MAX

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

FEATURE = "VolumeFills"
"""The `status.declaredFeatures` entry of nodes that fill volumes. Others would ignore a request."""
SEEDED_PATH = "files"
"""The file or directory that a seed has, and that its volume gets."""
ASSETS_KEPT = "AssetsKept"
"""The reason of the Event that names the assets in whose place a program's files stay."""
EARLIER_IMAGES_MAX = 16
"""The most images that a request for assets names besides its source."""
_ENTRY = re.compile(
    r"([^=]+)=(?:image|owner:([0-9]{1,10}):([0-9]{1,10})|seed:(.+)|assets:([^:]+):([^:]*):([^:]*))"
)


class AssetSource(NamedTuple):
    """The images for an update of assets. Earlier ones count only if the node has them."""

    volume: str
    """The image volume whose files at the mount's path the mount gets."""
    kept: tuple[str, ...] = ()
    """The earlier images whose files stay."""
    older: tuple[str, ...] = ()
    """Further ones that may have filled the volume."""

    def __str__(self) -> str:
        lists = ("+".join(map(quote, images)) for images in (self.kept, self.older))
        return ":".join(("assets", self.volume, *lists))


class VolumeFill(NamedTuple):
    """One request. With only a path, an empty mount gets what the image has there."""

    path: str
    """The `mountPath`."""
    owner: tuple[int, int] | None = None
    """The user and group who get the mount, if it is empty and belongs to root."""
    seed: str = ""
    """The image volume whose `SEEDED_PATH` is copied into the mount's volume, if that has none."""
    assets: AssetSource | None = None
    """What replaces the files that earlier images have put into the mount."""

    def __str__(self) -> str:
        source = f"seed:{self.seed}" if self.seed else str(self.assets or "image")
        if self.owner:
            source = "owner:{}:{}".format(*self.owner)
        return f"{quote(self.path)}={source}"


def format_all(fills: Iterable[VolumeFill]) -> str:
    """Return the annotation's value."""
    return ",".join(map(str, fills))


def mount_of(container: core.Container, fill: VolumeFill) -> core.VolumeMount | None:
    """Return the mount that a request names."""
    return next((each for each in container.volumeMounts if each.mountPath == fill.path), None)


def parse(spec: core.PodSpec, container: core.Container, text: str) -> list[VolumeFill]:
    """Return a container's requests, in the order in which they apply. Raises ValueError."""
    if not text:
        return []
    fills = []
    for entry in text.split(","):
        if not (match := _ENTRY.fullmatch(entry)):
            raise ValueError(
                f'"{entry}" must be PATH=image, PATH=owner:UID:GID, PATH=seed:VOLUME or'
                " PATH=assets:VOLUME:KEPT:OLDER"
            )
        owner = (int(match[2]), int(match[3])) if match[2] else None
        assets = AssetSource(match[5], _images(match[6]), _images(match[7])) if match[5] else None
        fills.append(VolumeFill(unquote(match[1]), owner, match[4] or "", assets))
        if reason := _error(spec, container, fills[-1]):
            raise ValueError(f"{fills[-1].path}: {reason}")
    return fills


def _images(text: str) -> tuple[str, ...]:
    return tuple(unquote(name) for name in text.split("+") if name)


def _error(spec: core.PodSpec, container: core.Container, fill: VolumeFill) -> str:
    sources = {volume.name: volume.volumeSource for volume in spec.volumes}
    if (mount := mount_of(container, fill)) is None or mount.name not in sources:
        return "the container mounts no volume there"
    if mount.subPathExpr:
        return "its mount must not have a subPathExpr"
    source = sources[mount.name]
    claim = source.persistentVolumeClaim
    is_on_disk = source.HasField("emptyDir") and not source.emptyDir.medium
    if not (is_on_disk or (claim.claimName and not claim.readOnly)):
        return "its volume must be a claim that is not read-only, or an emptyDir on disk"
    image = fill.assets.volume if fill.assets else fill.seed
    if image and not (image in sources and sources[image].HasField("image")):
        return f'the pod has no image volume "{image}"'
    if fill.assets and len(fill.assets.kept + fill.assets.older) > EARLIER_IMAGES_MAX:
        return f"it must name at most {EARLIER_IMAGES_MAX} earlier images"
    if fill.owner and max(fill.owner) > ID_MAX:
        return f"an ID must be at most {ID_MAX}"
    return ""

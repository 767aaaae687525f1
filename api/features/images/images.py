"""The names and limits of the images that the cluster keeps.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING

from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.images.v1.images_pb2 import StoredImage

RESOURCE = "storedimages.holdfast.dev"
SERVICE = "holdfast.api.rpc.v1.ImageStore"
IMPORTS_NAMESPACE = "kube-system"
BY_NAME = "image"
"""The index of StoredImages by "NAMESPACE NAME", for each of `names_of`."""
STORE_UNUSABLE = "cannot keep images in "
"""Begins the message of a control node that cannot open its store, whose images may be intact."""

QUOTA = "holdfast.dev/image-quota"
QUOTA_DEFAULT = "20Gi"
RETENTION = "holdfast.dev/image-retention"
RETENTION_DEFAULT = "168h"
DELETE_IN_USE = "holdfast.dev/delete-in-use"
SOURCE_NAMESPACE = "holdfast.dev/source-namespace"
"""On a restored copy, the namespace whose backups have its layers."""

CHUNK_BYTES = 1 << 20
BLOBS_MAX = 512
IMAGES_MAX = 2000
"""The limit for each namespace."""
NAME_CHARACTERS_MAX = 255
TRANSFER_S = 900.0
"""How long control nodes may take to copy an image to each other."""

DIGEST = re.compile(r"sha256:[0-9a-f]{64}")
_COMPONENT = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_NAME = re.compile(rf"[\w.:-]+(?:/{_COMPONENT})+(?::\w[\w.-]{{0,127}}|@{DIGEST.pattern})", re.ASCII)


def name_problem(image: str) -> str:
    """Return why a text is not the full name of an image, or ""."""
    if len(image) <= NAME_CHARACTERS_MAX and _NAME.fullmatch(image):
        return ""
    return "must be a lowercase name with a tag or a SHA-256 digest"


def object_name(image: str) -> str:
    """Return the name of the StoredImage that has this full name."""
    words = re.findall("[a-z0-9]+", image.removeprefix(names.STORED_IMAGES).lower())
    return f"{'-'.join(words)[:40]}-{hashlib.sha256(image.encode()).hexdigest()[:10]}"


def home_of(namespace: str, image: str) -> str:
    """Return the namespace that would keep an image which a pod in `namespace` names."""
    return namespace if image.startswith(names.STORED_IMAGES) else IMPORTS_NAMESPACE


def names_of(stored: StoredImage) -> list[str]:
    """Return all full names under which pods can get an image."""
    repository = names.image_repository(stored.spec.image)
    digests = (f"{repository}@{blob.digest}" for blob in stored.spec.blobs if blob.mediaType)
    return list(dict.fromkeys((stored.spec.image, *digests)))

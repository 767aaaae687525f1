"""Test the health rule of StoredImages."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from holdfast.api.features.images import images
from holdfast.api.images.v1.images_pb2 import StoredImage
from holdfast.control.features.images.health import diagnose


@pytest.mark.parametrize(
    ("message", "reason", "may_erase"),
    [
        ("it is missing on control-1", "ImageLost", True),
        (f"{images.STORE_UNUSABLE}/images: Permission denied", "ImageStoreUnusable", False),
        (f"control-2: {images.STORE_UNUSABLE}/images: I/O error", "ImageStoreUnusable", False),
    ],
)
def test_only_a_lost_image_may_be_given_up(message: str, reason: str, may_erase: bool) -> None:
    stored = StoredImage(spec={"image": "web:1"}, status={"message": message})
    entry = SimpleNamespace(message=stored, key=(images.RESOURCE, "default", "web"))
    (problem,) = diagnose(None, entry, ()).problems
    assert (problem.reason, any(step.erases for step in problem.steps)) == (reason, may_erase)

"""The declaration of StoredImage.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.kinds.declaration import BuiltinKind, CacheIndexes, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column

if TYPE_CHECKING:
    from holdfast.api.images.v1.images_pb2 import StoredImage
    from holdfast.api.objects.field_errors import FieldErrors


def _validate(stored: StoredImage, errors: FieldErrors) -> None:
    from holdfast.api.features.images import images, oci

    spec, namespace = stored.spec, stored.metadata.namespace
    errors.name("spec.image", spec.image, images.name_problem(spec.image))
    if images.home_of(namespace, spec.image) != namespace:
        errors.invalid("spec.image", spec.image, "must begin with holdfast.internal/")
    errors.one_of(
        "spec.blobs[0].mediaType", spec.blobs[0].mediaType if spec.blobs else "", oci.MANIFEST_TYPES
    )
    if len(spec.blobs) > images.BLOBS_MAX:
        errors.too_many("spec.blobs", len(spec.blobs), images.BLOBS_MAX)
    for index, blob in enumerate(spec.blobs[: images.BLOBS_MAX]):
        errors.not_negative(f"spec.blobs[{index}].size", blob.size)
        if not images.DIGEST.fullmatch(blob.digest):
            errors.invalid(f"spec.blobs[{index}].digest", blob.digest, "must be sha256:HEX")
        if index and blob.mediaType:
            errors.among(f"spec.blobs[{index}].mediaType", blob.mediaType, oci.MANIFEST_TYPES)


def _indexes() -> CacheIndexes:
    from holdfast.api.features.images import images

    def values(stored: StoredImage) -> list[str]:
        return [f"{stored.metadata.namespace} {name}" for name in images.names_of(stored)]

    return CacheIndexes(multi={images.BY_NAME: values})


def _size(stored: StoredImage, _now: float) -> str:
    from holdfast.system.text.phrases import size_text

    return size_text(sum(blob.size for blob in stored.spec.blobs))


KINDS = (
    BuiltinKind(
        group="holdfast.dev",
        version="v1",
        kind="StoredImage",
        plural="storedimages",
        module="images.v1.images_pb2",
        subresources=("status",),
        columns=(
            NAME,
            field_column("Image", "spec.image"),
            Column("Size", "string", 0, _size),
            Column("Copies", "integer", 0, lambda stored, _: str(len(stored.status.copies))),
            AGE,
        ),
        rules=lambda: KindRules(validate=_validate),
        indexes=_indexes,
        read_role="edit",
        write_role="edit",
        status_ignores_metadata=True,
        held_data=lambda _: "it holds an image",
        built=True,
    ),
)


def register(declarations: list[BuiltinKind]) -> None:
    """Add the kind."""
    declarations.extend(KINDS)

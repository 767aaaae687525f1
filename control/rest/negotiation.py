"""Content negotiation: the format of a response (Accept) and of a request body (Content-Type).

An Accept header lists media types with parameters, in order of preference:

    application/json;as=Table;v=v1;g=meta.k8s.io,application/json

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.system.structures.sized_caches import sized_cache

PROTOBUF = "application/vnd.kubernetes.protobuf"
_META = "meta.k8s.io"
_CONVERSION_VERSIONS = {
    ("Table", _META): ("v1", "v1beta1"),
    ("PartialObjectMetadata", _META): ("v1", "v1beta1"),
    ("PartialObjectMetadataList", _META): ("v1", "v1beta1"),
    ("APIGroupDiscoveryList", "apidiscovery.k8s.io"): ("v2", "v2beta1"),
}
"""The kinds and groups that `as=` and `g=` can ask for, with their supported versions."""
_PROTOBUF_FORMS = ("", "PartialObjectMetadata", "PartialObjectMetadataList")


class MediaEncoding(StrEnum):
    """The encoding of a document. The values are media types."""

    JSON = "application/json"
    YAML = "application/yaml"
    PROTOBUF = PROTOBUF


class ResponseFormat(NamedTuple):
    """The negotiated format of a response."""

    encoding: MediaEncoding = MediaEncoding.JSON
    as_: str = ""
    """The kind to convert to, such as "Table", or empty for the objects themselves."""
    version: str = ""
    """The API version of that kind."""


@sized_cache(256)  # clients send few distinct headers
def negotiate(
    accept: str, offered_kinds: tuple[str, ...] = ("",), *, protobuf: bool = False
) -> ResponseFormat:
    """Return the first format in an Accept header that the server can produce.

    `offered_kinds` lists the kinds that this response can be converted to, where "" is no
    conversion. `protobuf` says whether it has a protobuf form. Raises ApiError NotAcceptable.
    """
    for media_type, parameters in _parse_accept(accept or "*/*"):
        form = _response_format(media_type, parameters)
        if form is None or form.as_ not in offered_kinds:
            continue
        if form.encoding is not MediaEncoding.PROTOBUF or (
            protobuf and form.as_ in _PROTOBUF_FORMS
        ):
            return form
    names = [name for name in MediaEncoding if protobuf or name is not MediaEncoding.PROTOBUF]
    message = f"only the following media types are accepted: {', '.join(names)}"
    raise ApiError(Reason.NOT_ACCEPTABLE, message)


@sized_cache(32)
def body_encoding(content_type: str) -> MediaEncoding:
    """Return the encoding of a request body. Raises ApiError UnsupportedMediaType."""
    media_type = content_type.partition(";")[0].strip().lower()
    if media_type in ("", "*/*"):
        return MediaEncoding.JSON
    if media_type in ("text/yaml", "application/x-yaml"):
        return MediaEncoding.YAML
    if media_type not in list(MediaEncoding):
        raise unsupported_media_type(tuple(MediaEncoding))
    return MediaEncoding(media_type)


def unsupported_media_type(accepted: tuple[str, ...]) -> ApiError:
    """Return the UnsupportedMediaType error, with the message that clients match on."""
    message = (
        "the body of the request was in an unknown format - accepted media types include: "
        f"{', '.join(accepted)}"
    )
    return ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, message)


def _parse_accept(accept: str) -> Iterator[tuple[str, Mapping[str, str]]]:
    for item in accept.split(","):
        media_type, *rest = (part.strip() for part in item.split(";"))
        pairs = (part.partition("=") for part in rest)
        yield media_type.lower(), {key.strip(): value.strip() for key, _, value in pairs}


def _response_format(media_type: str, parameters: Mapping[str, str]) -> ResponseFormat | None:
    if media_type in ("*/*", "application/*"):
        encoding = MediaEncoding.JSON
    elif media_type in list(MediaEncoding):
        encoding = MediaEncoding(media_type)
    else:
        return None
    as_ = parameters.get("as", "")
    if not as_:
        return ResponseFormat(encoding)
    version = parameters.get("v", "")
    if version not in _CONVERSION_VERSIONS.get((as_, parameters.get("g", "")), ()):
        return None
    return ResponseFormat(encoding, as_, version)

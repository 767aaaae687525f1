"""Which form an answer is to have (Accept), and which one a body has (Content-Type).

An Accept is a list of media types with parameters, the one liked best first:

    application/json;as=Table;v=v1;g=meta.k8s.io,application/json

Pure module.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from holdfast.api.errors import ApiError, Reason

PROTOBUF = "application/vnd.kubernetes.protobuf"
_META = "meta.k8s.io"
_AS = {
    ("Table", _META): ("v1", "v1beta1"),
    ("PartialObjectMetadata", _META): ("v1", "v1beta1"),
    ("PartialObjectMetadataList", _META): ("v1", "v1beta1"),
    ("APIGroupDiscoveryList", "apidiscovery.k8s.io"): ("v2", "v2beta1"),
}
"""What an answer may be made into, by the group that defines it, with the versions we write."""


class Encoding(StrEnum):
    """How a document is written; the values are media types."""

    JSON = "application/json"
    YAML = "application/yaml"
    PROTOBUF = PROTOBUF


class Form(NamedTuple):
    """as_: "" = the objects themselves, or a name of _AS; version: of that one's group."""

    encoding: Encoding = Encoding.JSON
    as_: str = ""
    version: str = ""


@lru_cache(maxsize=256)  # clients send few different ones
def wanted(accept: str, offered: tuple[str, ...] = ("",), *, protobuf: bool = False) -> Form:
    """The form to answer in: the first that we can write.

    offered: what this answer can be made into, "" = itself. protobuf: whether it has that form.
    Raises ApiError NotAcceptable.
    """
    for media_type, parameters in _listed(accept or "*/*"):
        form = _form(media_type, parameters)
        if form is None or form.as_ not in offered:
            continue
        if form.encoding is not Encoding.PROTOBUF or (protobuf and not form.as_):
            return form
    names = [Encoding.JSON, Encoding.YAML, *([Encoding.PROTOBUF] if protobuf else [])]
    message = f"only the following media types are accepted: {', '.join(names)}"
    raise ApiError(Reason.NOT_ACCEPTABLE, message)


@lru_cache(maxsize=32)
def sent(content_type: str) -> Encoding:
    """The form of a body. Raises ApiError UnsupportedMediaType."""
    media_type = content_type.partition(";")[0].strip().lower()
    if media_type in ("", "*/*"):
        return Encoding.JSON
    if media_type in ("text/yaml", "application/x-yaml"):
        return Encoding.YAML
    if media_type not in list(Encoding):
        raise unsupported(tuple(Encoding))
    return Encoding(media_type)


def unsupported(accepted: tuple[str, ...]) -> ApiError:
    """The refusal of a body's media type, in the words that clients look for."""
    message = (
        "the body of the request was in an unknown format - accepted media types include: "
        f"{', '.join(accepted)}"
    )
    return ApiError(Reason.UNSUPPORTED_MEDIA_TYPE, message)


def _listed(accept: str) -> Iterator[tuple[str, Mapping[str, str]]]:
    for item in accept.split(","):
        media_type, *rest = (part.strip() for part in item.split(";"))
        pairs = (part.partition("=") for part in rest)
        yield media_type.lower(), {key.strip(): value.strip() for key, _, value in pairs}


def _form(media_type: str, parameters: Mapping[str, str]) -> Form | None:
    if media_type in ("*/*", "application/*"):
        encoding = Encoding.JSON
    elif media_type in list(Encoding):
        encoding = Encoding(media_type)
    else:
        return None
    as_ = parameters.get("as", "")
    if not as_:
        return Form(encoding)
    version = parameters.get("v", "")
    if version not in _AS.get((as_, parameters.get("g", "")), ()):
        return None
    return Form(encoding, as_, version)

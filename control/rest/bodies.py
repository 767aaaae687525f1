"""Decode a request body in JSON, YAML or Kubernetes protobuf into the bytes of one message.

kubectl and Helm send protobuf for the kinds that they have compiled in, and do not fall back to
JSON. Such a body is a magic prefix followed by an `Unknown` envelope with the apiVersion, the kind
and the object's bytes. Holdfast's messages have Kubernetes' field numbers, so those bytes are used
unchanged.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from itertools import islice
from typing import Any, NamedTuple

from google.protobuf.message import DecodeError, Message

from holdfast.api import codec
from holdfast.api.codec.objects import name_in
from holdfast.api.codec.protowire import encode_varint, tag
from holdfast.api.crd.kind import CustomKind
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.meta.v1 import meta_pb2
from holdfast.control.rest import negotiation
from holdfast.control.rest.negotiation import MediaEncoding

MAGIC = b"k8s\0"
"""The prefix of every Kubernetes protobuf document."""
KEPT_BYTES_MAX = 100_000
"""A larger write may have to queue, and its message would take too much memory meanwhile."""
_RAW = tag(meta_pb2.Unknown, "raw")


class FieldValidation(StrEnum):
    """How unknown and duplicate fields are handled: the fieldValidation parameter."""

    IGNORE = "Ignore"
    WARN = "Warn"
    STRICT = "Strict"


class DecodedBody(NamedTuple):
    """A decoded request body."""

    data: bytes
    """The serialized message."""
    warnings: tuple[str, ...] = ()
    """One warning for each field that was ignored."""
    message: Any = None
    """The message that was serialized, or None if the body is protobuf or large."""


def decode_body(
    body: bytes,
    content_type: str,
    message_type: type[Message] | CustomKind,
    kind: tuple[str, str],
    validation: FieldValidation = FieldValidation.WARN,
) -> DecodedBody:
    """Decode a request body.

    For a custom resource, `message_type` is its `CustomKind`, which has the schema. `kind` is the
    required (apiVersion, kind), where an empty apiVersion accepts any. Raises ApiError
    UnsupportedMediaType, or BadRequest that names the problem.
    """
    encoding = negotiation.body_encoding(content_type)
    if encoding is MediaEncoding.PROTOBUF:
        if isinstance(message_type, CustomKind):
            raise negotiation.unsupported_media_type((MediaEncoding.JSON, MediaEncoding.YAML))
        return DecodedBody(_unwrap_protobuf(body, kind))
    duplicates: list[str] = []
    tree = load(body, encoding, duplicates)
    if not isinstance(tree, dict):
        raise ApiError(Reason.BAD_REQUEST, f"the body is not an object, but a {kind[1]} is needed")
    _check_kind((tree.get("apiVersion") or "", tree.get("kind") or ""), kind)
    if isinstance(message_type, CustomKind):
        message, causes = codec.decode_as(message_type, tree)
    else:
        message, causes = codec.from_json(message_type, tree)
    kept = message if len(body) <= KEPT_BYTES_MAX else None
    if not causes and not duplicates:
        return DecodedBody(message.SerializeToString(), (), kept)
    errors = [cause for cause in causes if not codec.is_unknown(cause)]
    if errors:
        raise codec.refusal(errors, kind[1], name_in(tree))
    causes += [Cause(CauseReason.INVALID, path, f'duplicate field "{path}"') for path in duplicates]
    problems = tuple(cause.message for cause in causes)
    if validation is FieldValidation.STRICT:
        text = f"strict decoding error: {', '.join(problems)}"
        raise ApiError(Reason.BAD_REQUEST, text, kind[1], name_in(tree), tuple(causes))
    warnings = problems if validation is FieldValidation.WARN else ()
    return DecodedBody(message.SerializeToString(), warnings, kept)


def load(body: bytes, encoding: MediaEncoding, duplicates: list[str] | None = None) -> Any:
    """Parse a JSON or YAML body. Raises ApiError BadRequest.

    The paths of duplicate JSON fields are appended to `duplicates`.
    """
    if encoding is MediaEncoding.JSON:
        return codec.load_json(body, duplicates)
    documents = list(islice(codec.iter_yaml(body), 3))  # do not parse the rest of an invalid body
    if len(documents) != 1:
        count_text = "more than 2" if len(documents) > 2 else len(documents) or "no"
        raise ApiError(Reason.BAD_REQUEST, f"the body holds {count_text} documents, not one")
    return documents[0].tree


def wrap_protobuf(data: bytes, api_version: str, kind: str) -> bytes:
    """Wrap a serialized message in Kubernetes' protobuf envelope."""
    return envelope_prefix(len(data), api_version, kind) + data


def envelope_prefix(size: int, api_version: str, kind: str) -> bytes:
    """Return the part of the protobuf envelope that precedes a message of `size` bytes."""
    unknown = meta_pb2.Unknown()
    unknown.typeMeta.apiVersion, unknown.typeMeta.kind = api_version, kind
    return MAGIC + unknown.SerializeToString() + _RAW + encode_varint(size)


def _unwrap_protobuf(body: bytes, kind: tuple[str, str]) -> bytes:
    if not body.startswith(MAGIC):
        raise ApiError(Reason.BAD_REQUEST, "the body lacks the Kubernetes protobuf prefix")
    try:
        unknown = meta_pb2.Unknown.FromString(body[len(MAGIC) :])
    except DecodeError:
        raise ApiError(Reason.BAD_REQUEST, "the body is not valid protobuf") from None
    _check_kind((unknown.typeMeta.apiVersion, unknown.typeMeta.kind), kind)
    return unknown.raw


def _check_kind(actual: tuple[Any, Any], expected: tuple[str, str]) -> None:
    if actual in (expected, ("", "")):
        return
    for field, sent, wanted in zip(("apiVersion", "kind"), actual, expected, strict=True):
        if sent and wanted and sent != wanted:
            message = (
                f'the {field} in the data ("{sent}") does not match the request path ("{wanted}")'
            )
            raise ApiError(Reason.BAD_REQUEST, message, expected[1])

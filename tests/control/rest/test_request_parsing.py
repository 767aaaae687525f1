"""Tests for parsing REST paths, Accept headers and request bodies, both valid and invalid."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest import bodies, negotiation, paths
from holdfast.control.rest.bodies import FieldValidation
from holdfast.control.rest.negotiation import MediaEncoding, ResponseFormat

KIND = ("v1", "ConfigMap")
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/api/v1/pods", ("pods", "", "", "")),
        ("/api/v1/namespaces/a/pods/b/log", ("pods", "a", "b", "log")),
        ("/api/v1/namespaces/a", ("namespaces", "", "a", "")),
        ("/api/v1/namespaces/a/finalize", ("namespaces", "", "a", "finalize")),
        ("/apis/apps/v1/namespaces/a/deployments/", ("deployments.apps", "a", "", "")),
    ],
)
def test_paths(path: str, expected: tuple[str, str, str, str]) -> None:
    parsed = paths.split_group_version(path)
    assert parsed is not None
    target = paths.resolve_target(*parsed)
    assert target is not None
    assert (target.kind.resource, *target[1:]) == expected


@pytest.mark.parametrize(
    "path",
    [
        "/api/v1/nothing", "/api/v2/pods", "/apis/apps/v1/pods", "/api/v1/pods/a",
        "/api/v1/namespaces/a/nodes/b", "/api/v1/namespaces/a/pods/b/log/c",
        "/api/v1/namespaces//pods",
    ],
)  # fmt: skip
def test_unknown_paths(path: str) -> None:
    parsed = paths.split_group_version(path)
    assert parsed is not None
    assert paths.resolve_target(*parsed) is None


def test_unsupported_kind() -> None:
    with pytest.raises(ApiError, match="is not supported yet") as excinfo:
        paths.resolve_target("", "v1", ["bindings"])
    assert excinfo.value.reason is Reason.NOT_FOUND


@pytest.mark.parametrize(
    ("accept", "expected_format"),
    [
        ("", ResponseFormat()),
        ("*/*", ResponseFormat()),
        ("text/html, application/yaml;q=0.9", ResponseFormat(MediaEncoding.YAML)),
        (TABLE, ResponseFormat(MediaEncoding.JSON, "Table", "v1")),
        ("application/json;as=Table;v=v9;g=meta.k8s.io,application/json", ResponseFormat()),
        (
            "application/vnd.kubernetes.protobuf,application/json",
            ResponseFormat(MediaEncoding.PROTOBUF),
        ),
    ],
)
def test_content_negotiation(accept: str, expected_format: ResponseFormat) -> None:
    assert negotiation.negotiate(accept, ("", "Table"), protobuf=True) == expected_format


def test_unacceptable_media_type_gets_406() -> None:
    with pytest.raises(ApiError, match="only the following media types are accepted") as excinfo:
        negotiation.negotiate("image/png")
    assert excinfo.value.code == 406


def test_one_object_in_every_encoding() -> None:
    wanted = core.ConfigMap(data={"a": "1"})
    wanted.metadata.name = "c"
    data = wanted.SerializeToString()
    text = b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c"},"data":{"a":"1"}}'
    yaml = b"metadata: {name: c}\ndata: {a: '1'}\n"
    for body, content_type in (
        (text, "application/json; charset=utf-8"),
        (text, ""),
        (yaml, "application/yaml"),
        (bodies.wrap_protobuf(data, *KIND), MediaEncoding.PROTOBUF),
    ):
        decoded = bodies.decode_body(body, content_type, core.ConfigMap, KIND)
        assert core.ConfigMap.FromString(decoded.data) == wanted


@pytest.mark.parametrize(
    ("body", "content_type", "why"),
    [
        (b"[]", "", "is not an object"),
        (b'{"kind":"Secret"}', "", 'the kind in the data ("Secret")'),
        (b'{"data":{"a":1}}', "", "data[a]: expected string"),
        (b"{", "", "not JSON"),
        (b"a: 1\n---\nb: 2", "application/yaml", "2 documents"),
        (b"a=1", "application/x-www-form-urlencoded", "unknown format"),
        (b"{}", MediaEncoding.PROTOBUF, "lacks the Kubernetes protobuf prefix"),
        (b"k8s\0\xff", MediaEncoding.PROTOBUF, "not valid protobuf"),
    ],
)
def test_bodies_that_are_refused(body: bytes, content_type: str, why: str) -> None:
    with pytest.raises(ApiError) as excinfo:
        bodies.decode_body(body, content_type, core.ConfigMap, KIND)
    assert why in excinfo.value.message


def test_duplicate_keys() -> None:
    """The last value wins, unless field validation is strict."""
    body = b'{"metadata":{"name":"a"},"dota":{},"data":{"a":"1","a":"2"}}'
    warned = bodies.decode_body(body, "", core.ConfigMap, KIND, FieldValidation.WARN)
    assert core.ConfigMap.FromString(warned.data).data == {"a": "2"}
    assert warned.warnings[1] == 'duplicate field "data.a"'
    with pytest.raises(ApiError, match=r'unknown field "dota".*, duplicate field "data.a"'):
        bodies.decode_body(body, "", core.ConfigMap, KIND, FieldValidation.STRICT)


def test_unknown_field() -> None:
    body = b'{"dota":{}}'
    warned = bodies.decode_body(body, "", core.ConfigMap, KIND, FieldValidation.WARN)
    assert warned.warnings == ('unknown field "dota", did you mean "data"?',)
    assert not bodies.decode_body(body, "", core.ConfigMap, KIND, FieldValidation.IGNORE).warnings
    with pytest.raises(ApiError, match='strict decoding error: unknown field "dota"'):
        bodies.decode_body(body, "", core.ConfigMap, KIND, FieldValidation.STRICT)

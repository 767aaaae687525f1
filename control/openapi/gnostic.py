"""Protobuf encoding of the OpenAPI v2 document, for Go clients such as kubectl before 1.27.

The field numbers are those of gnostic's OpenAPIv2.proto. Only the fields that our documents use are
encoded.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import orjson

from holdfast.api.codec.protowire import LENGTH, encode_varint

Tree = dict[str, Any]
_METHODS = {"get": 2, "put": 3, "post": 4, "delete": 5, "patch": 8}
"""The field number of each HTTP method in a PathItem."""
_LOCATIONS = {"query": 3, "path": 4}
"""The field number of each parameter location in a NonBodyParameter."""


def encode_document(document: Tree) -> bytes:
    """Encode an OpenAPI v2 document."""
    paths = (_encode_pair(url_path, _path(path)) for url_path, path in document["paths"].items())
    definitions = (
        _encode_pair(name, _schema(schema)) for name, schema in document["definitions"].items()
    )
    info = _texts(document["info"], {"title": 1, "version": 2})
    return b"".join(
        (
            _text(1, document["swagger"]),
            _field(2, info),
            _field(8, _fields(2, paths)),
            _field(9, _fields(1, definitions)),
        )
    )


def _path(path: Tree) -> bytes:
    parts = [_field(number, _operation(path[m])) for m, number in _METHODS.items() if m in path]
    return b"".join(parts) + _fields(9, map(_parameter, path["parameters"]))


def _operation(operation: Tree) -> bytes:
    responses = (
        _encode_pair(code, _field(1, _response(response)))
        for code, response in operation["responses"].items()
    )
    return b"".join(
        (
            _texts(operation, {"tags": 1, "description": 3, "operationId": 5}),
            _texts(operation, {"produces": 6, "consumes": 7}),
            _fields(8, map(_parameter, operation.get("parameters", ()))),
            _field(9, _fields(1, responses)),
            _extensions(13, operation),
        )
    )


def _response(response: Tree) -> bytes:
    schema = response.get("schema")
    encoded = _text(1, response["description"])
    return encoded if schema is None else encoded + _field(2, _field(1, _schema(schema)))


def _parameter(parameter: Tree) -> bytes:
    """Encode a body, query or path parameter."""
    if parameter["in"] == "body":
        encoded = _texts(parameter, {"description": 1, "name": 2, "in": 3})
        encoded += _bool_field(4, parameter.get("required"))
        encoded += _field(5, _schema(parameter["schema"]))
        return _field(1, _field(1, encoded))
    location = _LOCATIONS[parameter["in"]]
    type_field_number = 6 if location == _LOCATIONS["query"] else 5
    numbers = {
        "in": 2,
        "description": 3,
        "name": 4,
        "type": type_field_number,
        "format": type_field_number + 1,
    }
    encoded = _bool_field(1, parameter.get("required")) + _texts(parameter, numbers)
    # `uniqueItems` is field 20 of a query parameter and field 19 of a path parameter.
    encoded += _bool_field(type_field_number + 14, parameter.get("uniqueItems"))
    return _field(1, _field(2, _field(location, encoded)))


def _schema(schema: Tree) -> bytes:
    encoded = _texts(schema, {"$ref": 1, "format": 2, "description": 4, "required": 19})
    if "additionalProperties" in schema:
        additional = schema["additionalProperties"]
        if isinstance(additional, bool):
            encoded += _field(21, _bool_field(2, additional))
        else:
            encoded += _field(21, _field(1, _schema(additional)))
    if "type" in schema:
        encoded += _field(22, _text(1, schema["type"]))
    if "items" in schema:
        encoded += _field(23, _field(1, _schema(schema["items"])))
    if "properties" in schema:
        inner = (
            _encode_pair(name, _schema(subschema))
            for name, subschema in schema["properties"].items()
        )
        encoded += _field(25, _fields(1, inner))
    return encoded + _extensions(31, schema)


def _extensions(number: int, tree: Tree) -> bytes:
    """Encode the x- extensions. Their values must be YAML, of which JSON is a subset."""
    extensions = ((key, orjson.dumps(value)) for key, value in tree.items() if key.startswith("x-"))
    return _fields(number, (_encode_pair(key, _field(2, text)) for key, text in extensions))


def _encode_pair(name: str, value: bytes) -> bytes:
    """Encode a name and value pair, which is how gnostic represents a map entry."""
    return _text(1, name) + _field(2, value)


def _texts(tree: Tree, numbers: dict[str, int]) -> bytes:
    """Encode the tree's string and string list values. `numbers` maps keys to field numbers."""
    encoded = []
    for key, number in numbers.items():
        value = tree.get(key, ())
        encoded += [_text(number, text) for text in ([value] if isinstance(value, str) else value)]
    return b"".join(encoded)


def _text(number: int, text: str) -> bytes:
    return _field(number, text.encode())


def _bool_field(number: int, value: bool | None) -> bytes:
    return encode_varint(number << 3) + b"\1" if value else b""


def _fields(number: int, values: Iterable[bytes]) -> bytes:
    return b"".join(_field(number, value) for value in values)


def _field(number: int, data: bytes) -> bytes:
    """Encode a length-delimited protobuf field."""
    return encode_varint(number << 3 | LENGTH) + encode_varint(len(data)) + data

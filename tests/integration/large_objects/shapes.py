"""Objects that are as large as the API allows, in the shapes that cost the most."""

from __future__ import annotations

import base64
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from holdfast.api import codec, kinds
from tests.support.objects import workload_spec

BLOBS = "blobs.large.example"
_WORDS = {"type": "array", "items": {"type": "string"}}
_NOTE = {"type": "object", "properties": {"text": {"type": "string", "default": "x" * 2000}}}
_DECLARED = {
    "groups": {
        "type": "object",
        "additionalProperties": {"type": "object", "properties": {"words": _WORDS}},
    },
    "notes": {"type": "array", "items": _NOTE},
}
_SCHEMA = {
    "openAPIV3Schema": {
        "type": "object",
        "properties": _DECLARED,
        "x-kubernetes-preserve-unknown-fields": True,
    }
}
CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": BLOBS},
    "spec": {
        "group": "large.example",
        "scope": "Namespaced",
        "names": {"kind": "Blob", "plural": "blobs"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": _SCHEMA}],
    },
}
_TYPES = {
    "secrets": ("v1", "Secret"),
    "configmaps": ("v1", "ConfigMap"),
    "deployments.apps": ("apps/v1", "Deployment"),
    BLOBS: ("large.example/v1", "Blob"),
}


class ObjectShape(NamedTuple):
    resource: str
    fields: Callable[[Random, int], dict[str, Any]]
    """Returns the fields of an object with this many parts."""
    parts: int
    """About the most parts that can be stored."""
    applied_parts: int
    """The same with managedFields, which name each key again."""

    @property
    def path(self) -> str:
        api_version = _TYPES[self.resource][0]
        root = "apis" if "/" in api_version else "api"
        return f"/{root}/{api_version}/namespaces/default/{self.resource.partition('.')[0]}"

    def tree(self, name: str, rng: Random, parts: int = 0) -> dict[str, Any]:
        api_version, kind = _TYPES[self.resource]
        metadata = {"name": name, "namespace": "default", "labels": {"large": "yes"}}
        head = {"apiVersion": api_version, "kind": kind, "metadata": metadata}
        return head | self.fields(rng, parts or self.parts)

    def message(self, name: str, rng: Random) -> Any:
        return codec.from_json(kinds.message_of(self.resource), self.tree(name, rng))[0]


def _string(rng: Random, size: int) -> dict[str, Any]:
    return {"data": {"release": base64.b64encode(rng.randbytes(size)).decode()}}


def _keys(rng: Random, count: int) -> dict[str, str]:
    return {f"k{number:05x}": value for number, value in enumerate(rng.choices("ab", k=count))}


def _nested(rng: Random, count: int) -> dict[str, Any]:
    tower: Any = rng.randrange(10)
    for _ in range(90):
        tower = {"a": tower}
    return {"spec": dict.fromkeys(_keys(rng, count), tower)}


def _environment(rng: Random, count: int) -> dict[str, Any]:
    env = [{"name": name, "value": value} for name, value in _keys(rng, count).items()]
    pod = {"containers": [{"name": "main", "image": "large", "env": env}]}
    return {"spec": workload_spec("large", pod, replicas=0)}


SHAPES = {
    "one-string": ObjectShape("secrets", _string, 1_048_000, 1_048_000),
    "many-keys": ObjectShape("configmaps", lambda *args: {"data": _keys(*args)}, 115_000, 55_000),
    "many-custom-keys": ObjectShape(BLOBS, lambda *args: {"spec": _keys(*args)}, 115_000, 55_000),
    "long-list": ObjectShape(
        BLOBS, lambda rng, n: {"spec": [{"a": rng.randrange(10)}] * n}, 190_000, 190_000
    ),
    "long-keyed-list": ObjectShape("deployments.apps", _environment, 90_000, 20_000),
    "deep-nesting": ObjectShape(BLOBS, _nested, 2700, 750),
}

_LONG_KEY = "k" * 500_000
REJECTED_SHAPES = {
    "errors-below-a-long-key": ObjectShape(
        BLOBS, lambda _, n: {"groups": {_LONG_KEY: {"words": [0] * n}}}, 500_000, 500_000
    ),
    "unknown-below-a-long-key": ObjectShape(
        BLOBS, lambda *args: {"groups": {_LONG_KEY: _keys(*args)}}, 70_000, 70_000
    ),
    "many-defaults": ObjectShape(BLOBS, lambda _, n: {"notes": [{}] * n}, 500_000, 500_000),
    "empty-containers": ObjectShape(
        "deployments.apps",
        lambda _, n: {"spec": {"template": {"spec": {"containers": [{}] * n}}}},
        500_000,
        500_000,
    ),
}
"""Objects whose errors or defaults, if written out in full, would take gigabytes."""

"""Tests that a create has the same intent whether or not its caller passes the decoded message."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import orjson
import pytest

from holdfast.api import kinds
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.control.rest import bodies
from holdfast.control.verbs import requests
from tests.support.registry import registry_lab

CONTAINER = {"name": "c", "image": "", "ports": [{}], "resources": {"limits": {"cpu": "0"}}}


@pytest.mark.parametrize(
    ("resource", "fields"),
    [
        ("configmaps", {"data": {"a": "", "b": "\0"}, "immutable": False, "unknown": 1}),
        ("pods", {"spec": {"containers": [CONTAINER], "securityContext": {}}, "status": {}}),
        ("deployments.apps", {"spec": {"replicas": 0, "template": {"metadata": {}}}}),
    ],
)
async def test_decoded_message_gives_the_same_intent(
    tmp_path: Path, resource: str, fields: dict[str, Any]
) -> None:
    kind = kinds.by_resource(resource)
    text = orjson.dumps({"metadata": {"name": "a", "labels": {}}, **fields})
    body = bodies.decode_body(text, "", kind.message, (kind.api_version, kind.kind))
    request = wire.CreateRequest(resource=resource, object=body.data)
    async with registry_lab(tmp_path) as env:
        intent = requests.create_intent(request, env.cache, body.message)
        assert intent.message is body.message
        assert intent == requests.create_intent(request, env.cache)


def is_recursive(descriptor: Any, parents: tuple[Any, ...] = ()) -> bool:
    children = {field.message_type for field in descriptor.fields} - {None}
    return descriptor in parents or any(
        is_recursive(child, (*parents, descriptor)) for child in children
    )


def test_only_crds_can_be_too_deep_to_parse() -> None:
    """`create_intent` parses these even if it is given their message."""
    stored = (kind for kind in kinds.all_kinds() if kind.built and "get" in kind.verbs)
    recursive = [kind.resource for kind in stored if is_recursive(kind.message.DESCRIPTOR)]
    assert recursive == [CRD_RESOURCE]

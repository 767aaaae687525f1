"""What the FlowSchemas are told of a request."""

from __future__ import annotations

import pytest
from multidict import CIMultiDict

from holdfast.control.access.proof import Proof
from holdfast.control.access.request import Request as Access
from holdfast.control.rest import paths
from holdfast.control.rest.messages import Request


@pytest.mark.parametrize(
    ("method", "address", "asked"),
    [
        ("GET", "/apis/apps/v1", Access("get", "", path="/apis/apps/v1")),
        ("GET", "/api/v1/pods", Access("list", "pods")),
        ("GET", "/api/v1/pods?watch", Access("watch", "pods")),
        ("POST", "/api/v1/namespaces", Access("create", "namespaces")),
        ("PUT", "/api/v1/namespaces/a/status", Access("update", "namespaces", "a", "a", "status")),
        (
            "DELETE",
            "/apis/a.io/v1/namespaces/a/cats",
            Access("deletecollection", "cats.a.io", "a", group="a.io"),
        ),
        ("GET", "/api/v1/namespaces/a/pods/b/proxy/c", Access("get", "pods", "a", "b", "proxy")),
    ],
)
def test_what_a_request_over_rest_asks_for(method: str, address: str, asked: Access) -> None:
    path, _, flag = address.partition("?")
    request = Request(method, path, {flag: ["true"]}, CIMultiDict(), Proof(None, None, ""), b"")
    assert paths.about(request) == asked

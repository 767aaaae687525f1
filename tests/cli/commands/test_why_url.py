"""Test `why URL`, and what `describe` and `plan` show of an Ingress.

`web` is the shared test cluster, with the Deployment and the Service "web". It runs no gateway.
"""

from __future__ import annotations

import json

from tests.support.hollow_cluster import HollowCluster
from tests.support.ingress_world import backend, ingress, path


def test_an_ingress_is_planned_described_and_explained(web: HollowCluster) -> None:
    tree = ingress("explained", path("/cart"), path("/old", to=backend("gone")), host="why.example")
    del tree["metadata"]["namespace"]
    manifest = json.dumps({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", **tree})
    planned = web.run("plan", "-f", "-", stdin=manifest)
    assert "Routes:\n  why.example/cart (prefix) would go to service/web:80" in planned
    web.run("create", "-f", "-", stdin=manifest)
    try:
        described = web.run("describe", "ingress/explained")
        assert "why.example   /cart   Prefix   web:80 (" in described
        assert 'gone:80 (<error: services "gone" not found>)' in described
        arguments = ("why", "http://why.example/cart", "-X", "POST", "-H", "Accept: */*")
        web.eventually("route: ingress/explained", *arguments)
    finally:
        web.run("delete", "ingress/explained")
    assert "Name: value" in web.refused("why", "http://why.example", "-H", "Accept")
    assert "need a URL" in web.attempt("why", "pod/web", "-X", "POST").err
